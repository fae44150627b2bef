using BenchmarkDotNet.Running;
using ShardForge.Benchmarks;
using ShardForge.Benchmarks.Backup;
using ShardForge.Benchmarks.Replication;
using ShardForge.Benchmarks.Sql;
using ShardForge.Benchmarks.Startup;
using ShardForge.Benchmarks.Telemetry;
using ShardForge.Benchmarks.Transactions;
using ShardForge.Benchmarks.Versions;

// `startup`: time to the first durable write and of a test cluster's start and end. `replication`: three nodes under load, beside etcd.
// `transactions`: commits a second, beside etcd. `versions`: space and speed after old versions were collected.
// `backup`: backup and restore, `sql`: statements; both beside PostgreSQL and SQLite.
// `telemetry`: what a listener to the instruments costs.
// `pgbench`: its scripts through the listener, beside PostgreSQL.
// Anything else: BenchmarkDotNet, e.g. `--filter *SingleNode*`.
if (args is ["startup", ..])
    return await StartupBenchmark.RunAsync();
if (args is ["telemetry"])
    return await TelemetryBenchmark.RunAsync();
if (args is ["replication", .. string[] rest])
    return await ReplicationBenchmark.RunAsync(rest);
if (args is ["transactions", .. string[] transactionArgs])
    return await TransactionBenchmark.RunAsync(transactionArgs);
if (args is ["versions", .. string[] versionArgs])
    return await CollectionBenchmark.RunAsync(versionArgs);
if (args is ["backup", .. string[] backupArgs])
    return await BackupBenchmark.RunAsync(backupArgs);
if (args is ["sql", .. string[] sqlArgs])
    return await (OwnProgram.IsProfileChosen ? SqlBenchmark.RunAsync(sqlArgs) : OwnProgram.RunWithProfileAsync(args));
if (args is ["pgbench", .. string[] pgbenchArgs])
    return await PgbenchBenchmark.RunAsync(pgbenchArgs);
if (args is [FirstWriteProcess.Argument, string directory])
    return await FirstWriteProcess.RunAsync(directory);
BenchmarkSwitcher.FromAssembly(typeof(StartupBenchmark).Assembly).Run(args);
return 0;
