using System.Diagnostics;
using System.Globalization;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Generated schedules of several sessions block, answer and end as they do on a real PostgreSQL.</summary>
/// <remarks>The environment variables for long runs and other servers are listed in <c>docs/internals/histories.md</c>.</remarks>
[Parallelizable(ParallelScope.All)]
public sealed class ScheduleTests
{
    [Category("Slow")]
    [Test]
    public Task Schedules_on_one_node_run_as_on_PostgreSQL() => CompareClusterAsync(nodes: 1);

    [Category("Slow")]
    [Test]
    public Task Schedules_on_three_nodes_run_as_on_PostgreSQL() => CompareClusterAsync(nodes: 3);

    [Test]
    public Task Schedules_on_external_servers_run_as_on_PostgreSQL()
    {
        if (TestSettings.ExternalServers.Length == 0)
            Assert.Ignore("SHARDFORGE_SERVERS names no servers.");
        return CompareAsync(static _ => TestSettings.ExternalServers, 200);
    }

    /// <summary>A difference here is nondeterminism of PostgreSQL that the comparison does not know yet.</summary>
    [Category("Slow")]
    [Test]
    public Task PostgreSQL_does_not_differ_from_itself() => CompareAsync(static postgres => [postgres.ConnectionString], 30);

    private static async Task CompareClusterAsync(int nodes)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes);
        await CompareAsync(_ => cluster.ConnectionStrings(), 200);
    }

    private static async Task CompareAsync(Func<PostgresServer, string[]> nodesOf, int usualCount)
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        await using ScheduleServer reference = await ScheduleServer.ConnectAsync([postgres!.ConnectionString], deadlockTimeout: "1ms");
        await using ScheduleServer tested = await ScheduleServer.ConnectAsync(nodesOf(postgres), deadlockTimeout: "5ms");
        string[] workloads = TestSettings.List("SHARDFORGE_WORKLOADS");
        int first = TestSettings.Number("SHARDFORGE_FIRST_SEED", 1), count = TestSettings.Number("SHARDFORGE_SCHEDULES", usualCount);
        int differencesMax = TestSettings.Number("SHARDFORGE_DIFFERENCES", 3), steps = 0, waits = 0, deadlocks = 0, selectsLeftOut = 0;
        int[] seeds = TestSettings.List("SHARDFORGE_SEED_LIST") is [_, ..] named
            ? Array.ConvertAll(named, static seed => int.Parse(seed, CultureInfo.InvariantCulture)) : [.. Enumerable.Range(first, count)];
        List<Verdict> verdicts = [];
        List<int> differing = [];
        long begun = Stopwatch.GetTimestamp();
        foreach (int seed in seeds.TakeWhile(_ => differing.Count < differencesMax))
        {
            List<Step> schedule = ScheduleGenerator.Generate(seed, workloads);
            ScheduleRecorder recorded = await ScheduleRecorder.RecordAsync(reference, schedule);
            ScheduleComparison comparison = new(recorded.Rounds, await tested.ReplayAsync(recorded.Rounds));
            verdicts.Add(comparison.Verdict);
            selectsLeftOut += recorded.SelectsLeftOut;
            foreach (Round round in recorded.Rounds.Take(comparison.SameRounds))
            {
                steps++;
                waits += round.Answers.Count(answer => answer.IsWaiting && answer.Step.Session == round.Step.Session);
                deadlocks += round.Answers.Count(static answer => answer.Text == Answer.Deadlock);
            }

            if (comparison.Verdict != Verdict.Different)
                continue;
            differing.Add(seed);
            comparison = await ShrinkAsync(reference, tested, schedule, comparison);
            Report($"-- Seed {seed} differs{(comparison.HasOtherData ? " in its data" : "")}: SHARDFORGE_FIRST_SEED={seed} "
                + $"SHARDFORGE_SCHEDULES=1 {(workloads.Length > 0 ? $"SHARDFORGE_WORKLOADS={string.Join(',', workloads)} " : "")}"
                + $"dotnet test ShardForge.Core.Tests --filter Name={TestContext.CurrentContext.Test.Name}\n{comparison}");
        }

        Report($"{TestContext.CurrentContext.Test.Name}: {verdicts.Count} schedules from seed {seeds[0]} in "
            + $"{Stopwatch.GetElapsedTime(begun).TotalSeconds:0} s: {string.Join(' ', verdicts.Order().CountBy(static each => each))}. "
            + $"{steps} steps were the same, with {waits} waits and {deadlocks} deadlocks; {selectsLeftOut} plain SELECTs were left out.");
        Assert.That(differing, Is.Empty, "These seeds differ. The output has their schedules.");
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
            IReadOnlyList<Round> expected = (await ScheduleRecorder.RecordAsync(reference, smaller)).Rounds;
            ScheduleComparison comparison = new(expected, await tested.ReplayAsync(expected));
            if (comparison.Verdict == Verdict.Different && (comparison.HasOtherData || !found.HasOtherData))
                (schedule, found) = (smaller, comparison);
        }
    }
}
