using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>
/// Tests the queue order of advisory locks (R70). Sessions a, b and c are on three nodes, and the expected results are PostgreSQL's.
/// </summary>
[Spread]
public sealed class AdvisoryQueueTests
{
    private ShardForgeTestCluster _cluster = null!;
    private ShardForgeConnection _a = null!, _b = null!, _c = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2 });
        TestContext.Out.WriteLine($"seed {_cluster.Seed}");
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public async Task ConnectAsync() => (_a, _b, _c) = (await _cluster[0].Sql.OpenConnectionAsync(),
        await _cluster[1].Sql.OpenConnectionAsync(), await _cluster[2].Sql.OpenConnectionAsync());

    [TearDown]
    public async Task DisconnectAsync()
    {
        await _a.DisposeAsync();
        await _b.DisposeAsync();
        await _c.DisposeAsync();
        await UntilAsync("");
    }

    [Test]
    public async Task R70_a_shared_request_queues_behind_a_waiting_exclusive_one()
    {
        await _a.RunAsync("select pg_advisory_lock_shared(1)");
        Task exclusive = _b.RunAsync("select pg_advisory_lock(1)");
        await UntilAsync("S x");
        Assert.That(await _c.RunAsync("select pg_try_advisory_lock_shared(1)"), Is.EqualTo("f"));
        Task shared = _c.RunAsync("select pg_advisory_lock_shared(1)");
        await UntilAsync("S x s");

        await _a.RunAsync("select pg_advisory_unlock_shared(1)");
        Assert.That(await ListAsync(), Is.EqualTo("X s"), "the release itself grants the lock");
        await exclusive;
        await _b.RunAsync("select pg_advisory_unlock(1)");
        await shared;
    }

    [Test]
    public async Task A_lock_holder_bypasses_the_sessions_that_wait_for_it()
    {
        await _a.RunAsync("select pg_advisory_lock_shared(1)");
        Task waiting = _b.RunAsync("select pg_advisory_lock(1)");
        await UntilAsync("S x");
        Assert.That(await _a.RunAsync("select pg_try_advisory_lock_shared(1), pg_try_advisory_lock(1)"), Is.EqualTo("t|f"));
        await _a.RunAsync("select pg_advisory_lock(1)");
        Assert.That(await ListAsync(), Is.EqualTo("S X x"));
        await _a.RunAsync("select pg_advisory_unlock_all()");
        await waiting;
    }

    [Test]
    public async Task The_second_of_two_lock_upgrades_is_a_deadlock()
    {
        await _a.RunAsync("select pg_advisory_lock_shared(1)");
        await _b.RunAsync("select pg_advisory_lock_shared(1)");
        Task upgrade = _a.RunAsync("select pg_advisory_lock(1)");
        await UntilAsync("S S x");
        Assert.That(await _b.RunAsync("select pg_advisory_lock(1)").StateAsync(), Is.EqualTo("40P01"));
        await _b.RunAsync("select pg_advisory_unlock_shared(1)");
        await upgrade;
    }

    [Test]
    public async Task A_waiter_that_gives_up_leaves_the_queue_and_unblocks_the_next()
    {
        await _a.RunAsync("select pg_advisory_lock_shared(1)");
        Assert.That(await _b.RunAsync("set lock_timeout = 20; select pg_advisory_lock(1)").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await ListAsync(), Is.EqualTo("S"));

        await using ShardForgeCommand command = new("select pg_advisory_lock(1)", _b);
        Task exclusive = command.ExecuteScalarAsync();
        await UntilAsync("S x");
        Task shared = _c.RunAsync("select pg_advisory_lock_shared(1)");
        await UntilAsync("S x s");
        command.Cancel();
        Assert.That(await exclusive.StateAsync(), Is.EqualTo("57014"));
        Assert.That(await ListAsync(), Is.EqualTo("S S"));
        await shared;
    }

    [TestCase("select pg_advisory_xact_lock(1)")]
    [TestCase("select pg_advisory_xact_lock(1); select 1")]
    [TestCase("begin; select pg_advisory_xact_lock(i) from generate_series(1, 100) i; commit")]
    [TestCase("begin; select pg_advisory_xact_lock(1); rollback")]
    [TestCase("select pg_advisory_lock(1); discard temp; select pg_advisory_unlock(1)")]
    public async Task A_lock_is_free_when_the_statement_that_releases_it_has_returned(string text)
    {
        await _a.RunAsync(text);
        Assert.That(await ListAsync(), Is.Empty);
    }

    [Test]
    public async Task A_lock_is_free_when_the_transaction_object_has_ended()
    {
        Func<ShardForgeDbTransaction, Task>[] ends =
            [static each => each.CommitAsync(), static each => each.RollbackAsync(), static each => each.DisposeAsync().AsTask()];
        foreach (Func<ShardForgeDbTransaction, Task> end in ends)
        {
            ShardForgeDbTransaction transaction = await _a.BeginTransactionAsync();
            await _a.RunAsync("select pg_advisory_xact_lock(1)");
            await end(transaction);
            Assert.That(await ListAsync(), Is.Empty);
        }
    }

    private Task UntilAsync(string queue) => SqlCalls.UntilAsync(async () => await ListAsync() == queue, $"the queue \"{queue}\"");

    /// <summary>S and X are holders, s and x are waiters.</summary>
    private async Task<string> ListAsync()
    {
        List<AdvisoryLockEntry> entries = await _cluster[2].Node.Sql.AdvisoryLocks.ListAsync([], default);
        return string.Join(' ', entries.Select(static each => each.IsGranted ? each.IsShared ? 'S' : 'X' : each.IsShared ? 's' : 'x'));
    }
}
