using System.Data.Common;
using System.Diagnostics;
using Npgsql;
using ShardForge.Testing;
using ShardForge.Tests.Processes;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Runs <see cref="LockWorkload"/> under pauses, kills, partitions and splits.</summary>
/// <remarks>
/// <c>SHARDFORGE_LONG=1</c> runs many faults, also on five nodes. <c>SHARDFORGE_ROUNDS</c> sets their number, and
/// <c>SHARDFORGE_SECONDS</c> the least time for which processes get them.
/// </remarks>
[Category("Slow")]
[Spread]
public sealed class LockChaosTests
{
    private static readonly bool s_isLong = TestSettings.Text("SHARDFORGE_LONG") == "1";
    private static readonly int s_rounds = TestSettings.Number("SHARDFORGE_ROUNDS", s_isLong ? 100 : 4);

    private static int[] NodeCounts => s_isLong ? [3, 5] : [3];

    [TestCaseSource(nameof(NodeCounts))]
    public async Task No_two_holders_of_a_lock_miss_each_other_in_a_test_cluster(int nodes)
    {
        int seed = ChooseSeed();
        Random random = new(seed);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = nodes,
            Seed = seed,
            ElectionTimeout = TimeSpan.FromMilliseconds(500),
            OperationTimeout = TimeSpan.FromSeconds(20),
            ReadyTimeout = TimeSpan.FromMinutes(2),
            Configure = LockWorkload.AtChosenLevel,
        });
        await using LockWorkload workload = new(nodes, async node => await cluster[node].Sql.OpenConnectionAsync(), seed);
        await workload.StartAsync();
        using CancellationTokenSource stop = new();
        Task keys = Task.WhenAll(Enumerable.Range(0, nodes).Select(node => HoldKeyAsync(cluster, node, stop.Token)));
        try
        {
            for (int round = 0; round < s_rounds; round++)
            {
                await workload.GoOnAsync();
                await StrikeAsync(cluster, random.Next(nodes), round == 0 ? 0 : random.Next(6), random);
            }

            await workload.GoOnAsync();
        }
        finally
        {
            await stop.CancelAsync();
        }

        await keys;
        await workload.CheckAsync();
        List<int> seen = await cluster[0].ScanAsync(KeyRange.Prefix("holder/"u8.ToArray()))
            .Select(static entry => BitConverter.ToInt32(entry.Value)).ToListAsync();
        Assert.That(seen, Is.Not.Empty.And.Unique, "holders of the key's lock");
    }

    [Category("Processes")]
    [Platform(Exclude = "Win")]
    [TestCaseSource(nameof(NodeCounts))]
    public async Task No_two_holders_of_a_lock_miss_each_other_when_processes_are_stopped_and_killed(int nodes)
    {
        int seed = ChooseSeed();
        Random random = new(seed);
        string root = Directory.CreateTempSubdirectory("shardforge-locks-").FullName;
        WriteRecord[] records = [.. Enumerable.Range(0, nodes).Select(static node => new WriteRecord($"n{node}"))];
        IEnumerable<WriteRecord> listeners = records.Select(static each => new WriteRecord($"sql-{each.NodeId}"));
        Dictionary<string, int> ports = KilledProcessTests.FindPorts([.. records, .. listeners], skipped: 16);
        NodeProcess[] processes = [.. Enumerable.Range(0, nodes).Select(Start)];
        int splits = 0, seconds = TestSettings.Number("SHARDFORGE_SECONDS", 0);
        Stopwatch clock = Stopwatch.StartNew();
        try
        {
            await Task.WhenAll(processes.Select(static process => process.WaitUntilReadyAsync()));
            await using LockWorkload workload = new(nodes, OpenAsync, seed);
            await workload.StartAsync();
            for (int round = 0; round < s_rounds || clock.Elapsed.TotalSeconds < seconds; round++)
            {
                await workload.GoOnAsync();
                await StrikeProcessAsync(random.Next(nodes), round < 4 ? round : random.Next(6), ChooseLength(round == 0, random));
            }

            await workload.GoOnAsync();
            await workload.CheckAsync();
        }
        finally
        {
            foreach (NodeProcess process in processes)
                await process.DisposeAsync();
            Directory.Delete(root, recursive: true);
        }

        NodeProcess Start(int node) => NodeProcess.Start(records[node], Path.Combine(root, $"n{node}"), $"n{node}", shardCount: 4,
            records.ToDictionary(static each => each.NodeId, each => ports[each.NodeId]), postgresPort: ports[$"sql-n{node}"],
            allowsPartitions: true);

        async Task StrikeProcessAsync(int node, int kind, TimeSpan length)
        {
            await TestContext.Progress.WriteLineAsync(
                $"{clock.Elapsed.TotalSeconds:0} s: fault {kind} of node {node} for {length.TotalSeconds} s");
            switch (kind)
            {
                case 1 when splits++ < 8:
                    await processes[node].RunAsync($"split {random.Next()}");
                    break;
                case 2:
                    await processes[node].DisposeAsync();
                    await Task.Delay(length);
                    await (processes[node] = Start(node)).WaitUntilReadyAsync();
                    break;
                case 3 or 4:
                    await processes[node].RunAsync($"partition {(int)length.TotalMilliseconds}");
                    break;
                default:
                    await processes[node].SignalAsync("STOP");
                    await Task.Delay(length);
                    await processes[node].SignalAsync("CONT");
                    break;
            }
        }

        async Task<DbConnection> OpenAsync(int node)
        {
            NpgsqlConnection session =
                new($"Host=127.0.0.1;Port={ports[$"sql-n{node}"]};Username=shardforge;Database=postgres;Pooling=false;Timeout=60");
            await session.OpenAsync();
            return session;
        }
    }

    private static int ChooseSeed()
    {
        int seed = TestSettings.Number("SHARDFORGE_SEED", Environment.TickCount & 0xFFFFFF);
        TestContext.Out.WriteLine($"again: SHARDFORGE_SEED={seed} SHARDFORGE_ROUNDS={s_rounds}");
        return seed;
    }

    // Row and table locks are given away after about 5 s, and advisory locks after about 16 s.
    private static TimeSpan ChooseLength(bool isFirst, Random random) =>
        TimeSpan.FromMilliseconds(isFirst ? 7_000 : random.Next(s_isLong && random.Next(5) == 0 ? 20_000 : 6_000));

    private static async Task StrikeAsync(ShardForgeTestCluster cluster, int node, int kind, Random random)
    {
        TimeSpan length = ChooseLength(kind == 0, random);
        TestContext.Out.WriteLine($"fault {kind} of node {node} for {length.TotalSeconds} s");
        switch (kind)
        {
            case 0 or 1:
                await cluster.PauseAsync(node);
                await Task.Delay(length);
                await cluster.ResumeAsync(node);
                break;
            case 2:
                await cluster.KillAsync(node);
                await Task.Delay(length);
                await cluster.RestartAsync(node);
                break;
            case 3 when cluster[node].GetStatus().Shards is { Count: < 12 } shards:
                await cluster[node].SplitShardAsync(shards[random.Next(shards.Count)].ShardId);
                break;
            default:
                if (kind == 4)
                    cluster.Partition([node]);
                else
                    cluster.BlockLink(node, (node + 1) % cluster.Count);
                await Task.Delay(length);
                cluster.Heal();
                break;
        }
    }

    // Each holder writes a key of its own, with the number of holders that it has seen.
    private static async Task HoldKeyAsync(ShardForgeTestCluster cluster, int node, CancellationToken stop)
    {
        for (int attempt = 0; !stop.IsCancellationRequested; attempt++)
        {
            try
            {
                await using ShardForgeTransaction holder = await cluster[node].BeginTransactionAsync(cancellationToken: stop);
                await holder.GetForUpdateAsync("mutex", stop);
                int seen = await holder.ScanAsync(KeyRange.Prefix("holder/"u8.ToArray()), cancellationToken: stop).CountAsync(stop);
                await holder.PutAsync(
                    System.Text.Encoding.UTF8.GetBytes($"holder/{node}/{attempt}"), BitConverter.GetBytes(seen), cancellationToken: stop);
                await Task.Delay(100, stop);
                await holder.CommitAsync(stop);
            }
            catch (Exception error) when (error is ShardForgeException or InvalidOperationException or OperationCanceledException)
            {
                await Task.Delay(50, CancellationToken.None);
            }
        }
    }
}
