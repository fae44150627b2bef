using BenchmarkDotNet.Running;
using ShardForge.Benchmarks;
using ShardForge.Benchmarks.Backup;
using ShardForge.Benchmarks.Disks;
using ShardForge.Benchmarks.Replication;
using ShardForge.Benchmarks.Replication.CatchUp;
using ShardForge.Benchmarks.Sql;
using ShardForge.Benchmarks.Sql.Features;
using ShardForge.Benchmarks.Sql.Growth;
using ShardForge.Benchmarks.Sql.Mapper;
using ShardForge.Benchmarks.Sql.Oltp;
using ShardForge.Benchmarks.Sql.Overload;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Benchmarks.Sql.Space;
using ShardForge.Benchmarks.Sql.Tpch;
using ShardForge.Benchmarks.Sql.Vectors;
using ShardForge.Benchmarks.Startup;
using ShardForge.Benchmarks.Telemetry;
using ShardForge.Benchmarks.TiKv;
using ShardForge.Benchmarks.Transactions;
using ShardForge.Benchmarks.Versions;

// The first argument selects a benchmark of docs/reference/benchmarks.md. Any other arguments go to BenchmarkDotNet, for example `--filter
// *SingleNode*`.
if (args is ["features", .. string[] featureArgs])
    return await new FeatureBenchmark(featureArgs).RunAsync();
if (args is ["startup", ..])
    return await StartupBenchmark.RunAsync();
if (args is ["telemetry"])
    return await TelemetryBenchmark.RunAsync();
if (args is ["encryption", .. string[] encryptionArgs])
    return await EncryptionBenchmark.RunAsync(encryptionArgs);
if (args is ["scrub"])
    return await ScrubBenchmark.RunAsync();
if (args is ["replication", .. string[] rest])
    return await ReplicationBenchmark.RunAsync(rest);
if (args is ["catch-up", .. string[] catchUpArgs])
    return await new CatchUpBenchmark(catchUpArgs).RunAsync();
if (args is [CatchUpNode.Argument, .. string[] release])
    return await CatchUpNode.RunAsync(release.FirstOrDefault());
if (args is ["tikv", .. string[] tikvArgs])
    return await TiKvBenchmark.RunAsync(tikvArgs);
if (args is ["transactions", .. string[] transactionArgs])
    return await TransactionBenchmark.RunAsync(transactionArgs);
if (args is ["versions", .. string[] versionArgs])
    return await CollectionBenchmark.RunAsync(versionArgs);
if (args is ["backup", .. string[] backupArgs])
    return await BackupBenchmark.RunAsync(backupArgs);
if (args is ["bulk", .. string[] bulkArgs])
    return await BulkBenchmark.RunAsync(bulkArgs);
if (args is ["search", .. string[] searchArgs])
    return await SearchBenchmark.RunAsync(searchArgs);
if (args is ["vectors", .. string[] vectorArgs])
    return await new VectorBenchmark(vectorArgs).RunAsync();
if (args is ["documents", .. string[] documentArgs])
    return await DocumentBenchmark.RunAsync(documentArgs);
if (args is ["schema", .. string[] schemaArgs])
    return await SchemaBenchmark.RunAsync(schemaArgs);
if (args is ["client-nodes"])
    return await ClientNodeBenchmark.RunAsync();
if (args is ["consumer"])
    return await ConsumerBenchmark.RunAsync();
if (args is ["follow", .. string[] followArgs])
    return await new FollowBenchmark(followArgs).RunAsync();
if (args is ["tenants", .. string[] tenantArgs])
    return await TenantBenchmark.RunAsync(tenantArgs);
if (args is ["routines", .. string[] routineArgs])
    return await RoutineBenchmark.RunAsync(routineArgs);
if (args is ["oltp", .. string[] oltpArgs])
    return await new OltpBenchmark(oltpArgs).RunAsync();
if (args is ["overload", .. string[] overloadArgs])
    return await new OverloadBenchmark(overloadArgs).RunAsync();
if (args is [OverloadBenchmark.BusyArgument])
    return OverloadBenchmark.KeepBusy();
if (args is ["growth", .. string[] growthArgs])
    return await new GrowthBenchmark(growthArgs).RunAsync();
if (args is ["life", .. string[] lifeArgs])
    return await new LifeBenchmark(lifeArgs).RunAsync();
if (args is [NodeProcesses.Argument])
    return await NodeProcesses.ServeAsync();
if (args is ["mapper", .. string[] mapperArgs])
    return await new MapperBenchmark(mapperArgs).RunAsync();
if (args is ["large-values", .. string[] largeArgs])
    return await LargeValueBenchmark.RunAsync(largeArgs);
if (args is ["soak", .. string[] soakArgs])
    return await new SoakBenchmark(soakArgs).RunAsync();
if (args is ["tpch", .. string[] tpchArgs])
    return await new TpchBenchmark(tpchArgs).RunAsync();
if (args is [FirstWriteProcess.Argument, string directory])
    return await FirstWriteProcess.RunAsync(directory);
BenchmarkSwitcher.FromAssembly(typeof(StartupBenchmark).Assembly).Run(args);
return 0;
