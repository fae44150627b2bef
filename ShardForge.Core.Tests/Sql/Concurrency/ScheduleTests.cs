using System.Diagnostics;
using System.Globalization;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Databases;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.LargeTransactions;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Generated schedules of several sessions block, answer and end as they do on a real PostgreSQL.</summary>
/// <remarks>The environment variables for long runs and other servers are listed in <c>docs/internals/histories.md</c>.</remarks>
[Category("Seeded")]
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class ScheduleTests
{
    [Category("Slow")]
    [Spread(false)]
    [Test]
    public Task Schedules_on_one_node_run_as_on_PostgreSQL() => CompareClusterAsync(nodes: 1);

    [Category("Slow")]
    [Test]
    public Task Schedules_on_three_nodes_run_as_on_PostgreSQL() => CompareClusterAsync(nodes: 3);

    [Category("Slow")]
    [Test]
    public async Task Schedules_that_reuse_freed_keys_run_as_on_PostgreSQL([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes);
        await CompareAsync(_ => [cluster.ConnectionStrings()], 30, ReusedKeySchedules.Generate);
    }

    [Category("Slow")]
    [Test]
    public async Task Schedules_with_staged_writes_run_as_on_PostgreSQL()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        for (int node = 0; node < cluster.Count; node++)
            cluster[node].Staging().BufferBytes = 0;
        await CompareAsync(_ => [cluster.ConnectionStrings()], 60);
    }

    [Category("Slow")]
    [Spread(false)]
    [Test]
    public async Task Schedules_run_as_on_PostgreSQL_while_the_home_splits_and_its_leaders_move()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("alter database postgres colocation true");
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        Random random = new(cluster.Seed);
        Task shaking = Task.CompletedTask;
        await CompareAsync(_ => [cluster.ConnectionStrings()], 60, seed =>
        {
            if (seed % 6 == 0 && shaking.IsCompletedSuccessfully)
                shaking = cluster.ShakeHomeAsync(random);
            return ScheduleGenerator.Generate(seed, TestSettings.List("SHARDFORGE_WORKLOADS"));
        });
        await shaking;
    }

    /// <summary>A write may wait for the leases of the node that is cut off, so this run is slow.</summary>
    [Explicit]
    [Test]
    public async Task Schedules_beside_a_node_that_is_cut_off_run_as_on_PostgreSQL()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[2].RunAsync("create table leased (id int)");
        cluster.Partition([0, 1], [2]);
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync("drop table if exists leased").StateAsync() == "done", "leaders");
        await CompareAsync(_ => [cluster.ConnectionStrings()[..2]], 200);
    }

    /// <summary>For long runs, in which PostgreSQL then runs each schedule only once.</summary>
    [Explicit]
    [Test]
    public async Task Schedules_on_both_cluster_sizes_run_as_on_PostgreSQL()
    {
        await using ShardForgeTestCluster one = await TestSettings.StartHealthyClusterAsync(nodes: 1);
        await using ShardForgeTestCluster three = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await CompareAsync(_ => [one.ConnectionStrings(), three.ConnectionStrings()], 200);
    }

    [Test]
    public Task Schedules_on_external_servers_run_as_on_PostgreSQL()
    {
        if (TestSettings.ExternalServers.Length == 0)
            Assert.Ignore("SHARDFORGE_SERVERS names no servers.");
        return CompareAsync(static _ => [TestSettings.ExternalServers], 200);
    }

    /// <summary>A difference here is nondeterminism of PostgreSQL that the comparison does not know yet.</summary>
    [Category("Slow")]
    [Test]
    public Task PostgreSQL_does_not_differ_from_itself() => CompareAsync(static postgres => [[postgres.ConnectionString]], 30);

    private static async Task CompareClusterAsync(int nodes)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes);
        await CompareAsync(_ => [cluster.ConnectionStrings()], 200);
    }

    private static async Task CompareAsync(Func<PostgresServer, string[][]> clustersOf, int usualCount, Func<int, List<Step>>? make = null)
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        await using ScheduleServer reference = await ScheduleServer.ConnectAsync([postgres!.ConnectionString], deadlockTimeout: "1ms");
        List<Tally> tallies = [];
        try
        {
            foreach (string[] nodes in clustersOf(postgres))
                tallies.Add(new Tally(await ScheduleServer.ConnectAsync(nodes, deadlockTimeout: "5ms"), nodes.Length));
            await CompareAsync(reference, tallies, usualCount, make);
        }
        finally
        {
            foreach (Tally tally in tallies)
                await tally.Server.DisposeAsync();
        }
    }

    private static async Task CompareAsync(ScheduleServer reference, List<Tally> tallies, int usualCount, Func<int, List<Step>>? make)
    {
        string[] workloads = TestSettings.List("SHARDFORGE_WORKLOADS"), named = TestSettings.List("SHARDFORGE_SEED_LIST");
        int first = TestSettings.Number("SHARDFORGE_FIRST_SEED", 1), count = TestSettings.Number("SHARDFORGE_SCHEDULES", usualCount);
        int differencesMax = TestSettings.Number("SHARDFORGE_DIFFERENCES", 3), selectsLeftOut = 0;
        int[] seeds = named.Length > 0
            ? Array.ConvertAll(named, static seed => int.Parse(seed, CultureInfo.InvariantCulture)) : [.. Enumerable.Range(first, count)];
        HashSet<int> differing = [];
        long begun = Stopwatch.GetTimestamp();
        foreach (int seed in seeds.TakeWhile(_ => differing.Count < differencesMax))
        {
            if (seed % 500 == 0)
                Report($"-- At the seed {seed} after {Stopwatch.GetElapsedTime(begun).TotalSeconds:0} s.");
            List<Step> schedule = make?.Invoke(seed) ?? ScheduleGenerator.Generate(seed, workloads);
            ScheduleRecorder recorded = await ScheduleRecorder.RecordAsync(reference, schedule);
            if (recorded.InternalError is { } error)
            {
                Report($"-- The seed {seed} is left out, because PostgreSQL failed in {error.Step} {error}");
                continue;
            }

            selectsLeftOut += recorded.SelectsLeftOut;
            List<Round>[] replays = await Task.WhenAll(tallies.Select(tally => tally.Server.ReplayAsync(recorded.Rounds)));
            foreach ((Tally tally, List<Round> replay) in tallies.Zip(replays))
            {
                ScheduleComparison comparison = new(recorded.Rounds, replay);
                tally.Add(seed, comparison, recorded.Rounds);
                if (named.Length > 0 && comparison.Verdict is not (Verdict.Same or Verdict.Different))
                    Report($"-- The seed {seed} ends with {comparison.Verdict} on {tally.Nodes} node(s).\n{comparison}");
                if (comparison.Verdict != Verdict.Different)
                    continue;
                differing.Add(seed);
                comparison = await ShrinkAsync(reference, tally.Server, schedule, comparison);
                Report($"-- Seed {seed} differs{(comparison.HasOtherData ? " in its data" : "")} on {tally.Nodes} node(s): "
                    + $"SHARDFORGE_SEED_LIST={seed} {(workloads.Length > 0 ? $"SHARDFORGE_WORKLOADS={string.Join(',', workloads)} " : "")}"
                    + $"dotnet test ShardForge.Core.Tests/Projects/Sql "
                    + $"--filter Name={TestContext.CurrentContext.Test.Name}\n{comparison}");
            }
        }

        foreach (Tally tally in tallies)
        {
            Report($"Schedules from seed {seeds[0]} in {Stopwatch.GetElapsedTime(begun).TotalSeconds:0} s, "
                + $"with {selectsLeftOut} plain SELECTs left out, {tally}");
        }

        Assert.That(differing, Is.Empty, "These seeds differ. The output has their schedules.");
    }

    /// <summary>A server under test, and how its schedules have ended.</summary>
    private sealed class Tally(ScheduleServer server, int nodes)
    {
        private readonly List<Verdict> _verdicts = [];
        private readonly List<string> _others = [];
        private int _steps, _waits, _deadlocks;

        public ScheduleServer Server => server;

        public int Nodes => nodes;

        public void Add(int seed, ScheduleComparison comparison, IReadOnlyList<Round> rounds)
        {
            _verdicts.Add(comparison.Verdict);
            if (comparison.Verdict != Verdict.Same)
                _others.Add($"{seed} {comparison.Verdict}");
            foreach (Round round in rounds.Take(comparison.SameRounds))
            {
                _steps++;
                _waits += round.Answers.Count(answer => answer.IsWaiting && answer.Step.Session == round.Step.Session);
                _deadlocks += round.Answers.Count(static answer => answer.Text == Answer.Deadlock);
            }
        }

        public override string ToString() =>
            $"{_verdicts.Count} on {nodes} node(s): {string.Join(' ', _verdicts.Order().CountBy(static each => each))}. "
            + $"{_steps} steps were the same, with {_waits} waits and {_deadlocks} deadlocks. Other seeds: {string.Join(", ", _others)}.";
    }

    /// <summary>Long runs can be watched in the file that <c>SHARDFORGE_REPORT</c> names.</summary>
    private static void Report(string text)
    {
        TestContext.Out.WriteLine(text);
        if (TestSettings.Text("SHARDFORGE_REPORT") is { } path)
            File.AppendAllLines(path, [text]);
    }

    /// <summary>Removes sessions, then single steps, as long as a difference stays. A difference in the data has to stay one.</summary>
    private static async Task<ScheduleComparison> ShrinkAsync(
        ScheduleServer reference, ScheduleServer tested, List<Step> schedule, ScheduleComparison found)
    {
        int attemptsLeft = TestSettings.Number("SHARDFORGE_SHRINK_ATTEMPTS", 80);
        foreach (int session in schedule.Select(static step => step.Session).Distinct().ToList())
            await TryAsync([.. schedule.Where(step => step.Session != session)]);
        for (int before = int.MaxValue; schedule.Count < before;)
        {
            before = schedule.Count;
            for (int i = schedule.Count - 1; i >= 0; i--)
                await TryAsync([.. schedule.Take(i), .. schedule.Skip(i + 1)]);
        }

        return found;

        async Task TryAsync(List<Step> smaller)
        {
            if (attemptsLeft-- <= 0)
                return;
            ScheduleRecorder expected = await ScheduleRecorder.RecordAsync(reference, smaller);
            if (expected.InternalError is not null)
                return;
            ScheduleComparison comparison = new(expected.Rounds, await tested.ReplayAsync(expected.Rounds));
            if (comparison.Verdict == Verdict.Different && (comparison.HasOtherData || !found.HasOtherData))
                (schedule, found) = (smaller, comparison);
        }
    }
}
