using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Cluster;

/// <summary>Two of five nodes die, so the shard with a database's advisory locks has no majority.</summary>
[Category("Slow")]
[NonParallelizable]
public sealed class LostAdvisoryLockTests
{
    private ShardForgeTestCluster _cluster = null!;
    private string _database = null!;
    private ShardForgeConnection _holder = null!;

    [SetUp]
    public async Task LoseShardAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { Nodes = 5, ShardCount = 5, ElectionTimeout = TimeSpan.FromSeconds(1), OperationTimeout = TimeSpan.FromSeconds(3) });
        await TestContext.Out.WriteLineAsync($"seed {_cluster.Seed}");
        for (int i = 0; i < 4; i++)
            await _cluster[0].RunAsync($"create database tenant{i}");
        _database = (await _cluster[0].Admin.GetDatabasesAsync())
            .First(static each => each.Nodes.Count == 3 && each.Nodes.Contains("node-4") && each.Nodes.Contains("node-5")).Name;
        _holder = await OpenAsync();
        await _holder.RunAsync("select pg_advisory_lock(7)");
        await _cluster.KillAsync(3);
        await _cluster.KillAsync(4);
        await TestData.UntilAsync(
            () => _cluster[1].GetStatus() is { IsReady: true } status
                && status.ProblemDetails.Any(static each => each.Kind == HealthProblemKinds.NoLeader),
            Patience, "only the lost shard has no leader");
    }

    [TearDown]
    public async Task StopAsync()
    {
        await _holder.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task A_request_ends_at_its_statement_timeout()
    {
        await using ShardForgeConnection session = await OpenAsync();
        await session.RunAsync("set statement_timeout = 500");
        foreach (string function in (string[])["pg_advisory_lock", "pg_try_advisory_lock", "pg_advisory_xact_lock"])
            Assert.That(await session.RunAsync($"select {function}(1)").StateAsync().WaitAsync(Patience), Is.EqualTo("57014"));
        Assert.That(_cluster[1].Node.Sql.AdvisoryLocks.Releases, Is.Empty);
    }

    [Test]
    public async Task A_forced_drop_ends_the_sessions_that_wait()
    {
        await using ShardForgeConnection session = await OpenAsync();
        Task<string> waiting = session.RunAsync("select pg_advisory_lock(1)").StateAsync();
        await _holder.RunAsync("select pg_advisory_unlock(7)").WaitAsync(Patience);
        await _cluster[0].RunAsync($"drop database {_database} with (force)");
        Assert.That(await waiting.WaitAsync(Patience), Is.EqualTo("57P01"));
    }

    [Test]
    public async Task R70_A_request_does_not_overtake_the_release_that_waits_for_the_shard()
    {
        Assert.That(await _holder.RunAsync("select pg_advisory_unlock(7)::int").WaitAsync(Patience), Is.EqualTo("1"));
        Assert.That(await _holder.RunAsync("select pg_try_advisory_lock(7)").StateAsync(), Is.EqualTo("57P03"));
        Task again = _holder.RunAsync("select pg_advisory_lock(7)");
        await _cluster.RestartAsync(3);
        await again.WaitAsync(Patience);
        await TestData.UntilAsync(() => _cluster[1].Node.Sql.AdvisoryLocks.Releases.IsEmpty, Patience, "the release has ended");
        await using ShardForgeConnection other = await OpenAsync();
        Assert.That(await other.RunAsync("select pg_try_advisory_lock(7)::int"), Is.EqualTo("0"));
    }

    private async Task<ShardForgeConnection> OpenAsync() => await _cluster[1].Sql.ForDatabase(_database).OpenConnectionAsync();
}
