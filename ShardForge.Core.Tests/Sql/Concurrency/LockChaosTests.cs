using System.Data.Common;
using System.Diagnostics;
using Npgsql;
using ShardForge.Tests.Processes;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Runs <see cref="LockWorkload"/> on real processes, under pauses, kills, partitions and splits.</summary>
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
        Dictionary<string, int> ports = ProcessPorts.Find([.. records, .. listeners], skipped: 16);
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
}
