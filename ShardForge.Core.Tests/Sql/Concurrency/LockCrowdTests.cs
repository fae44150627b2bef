using System.Diagnostics;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests many sessions that wait for one lock (R105).</summary>
[Category("Slow")]
public sealed class LockCrowdTests
{
    private const int Waiters = 150;

    [TestCase("select from gate for update")]
    [TestCase("lock table gate in share update exclusive mode")]
    [TestCase("lock table gate in exclusive mode")]
    [TestCase("select pg_advisory_xact_lock(1)")]
    public async Task R105_A_crowd_shares_its_deadlock_checks_and_passes_one_by_one(string locking)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("""
            create table gate (id int primary key); insert into gate values (1);
            create table side (id int primary key); insert into side values (1); create table turns (n int)
            """);
        await using ShardForgeConnection holder = await cluster[0].OpenAsync($"begin; {locking}");
        Task[] crowd = [.. Enumerable.Range(0, Waiters)
            .Select(i => cluster[i % 3].RunAsync($"begin; {locking}; insert into turns select count(*) from turns; commit"))];
        await UntilWaitingAsync(cluster, Waiters);

        ClusterLocks locks = cluster[1].Node.Sql.Locks;
        WaitForGraph graph = await locks.CollectAsync(CancellationToken.None);
        Assert.That(graph.Reports.SelectMany(static report => report.Sessions).Sum(each => graph.BlockersOf(each.ProcessId).Length),
            Is.LessThan(4 * Waiters), "edges");
        await SqlCalls.UntilAsync(() => Task.FromResult(locks.Checks.Count > 0), "the first check");
        (long before, long begun) = (locks.Checks.Count, Stopwatch.GetTimestamp());
        await SqlCalls.UntilAsync(() => Task.FromResult(locks.Checks.Count >= before + 3), "further checks");
        Assert.That(locks.Checks.Count - before, Is.LessThan(3 + (2 * Stopwatch.GetElapsedTime(begun).TotalSeconds)), "collections");

        // The last of the crowd is parked on its node when it gets into a deadlock with the holder.
        await using ShardForgeConnection last = await cluster[1].OpenAsync("begin; select from side for update");
        Task<string> lastWaits = last.RunAsync($"{locking}; commit").StateAsync();
        await UntilWaitingAsync(cluster, Waiters + 1);
        string[] states = await Task.WhenAll(lastWaits, holder.RunAsync("select from side for update; commit").StateAsync());
        Assert.That(states, Is.EquivalentTo(["40P01", "done"]));

        await Task.WhenAll(crowd);
        Assert.That(await cluster[2].RunAsync("select count(distinct n) from turns"), Is.EqualTo($"{Waiters}"));
    }

    private static Task UntilWaitingAsync(ShardForgeTestCluster cluster, int count) => SqlCalls.UntilAsync(
        async () => await cluster[2].RunAsync("select pg_sleep(0.3); select count(*) from pg_locks where not granted") == $" {count}",
        $"{count} waiters");
}
