using ShardForge.Sql;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>The only storage node keeps the advisory locks in memory, until another node needs them (R78).</summary>
public sealed class LocalAdvisoryLockTests
{
    private const string Locks = "select objid, mode, granted from pg_locks where locktype = 'advisory' order by 1, 2";
    private const string Queue = "1|ExclusiveLock|f 1|ShareLock|t 2|ExclusiveLock|t";

    private ShardForgeTestCluster _cluster = null!;
    private ShardForgeConnection _holder = null!, _waiter = null!;
    private Task _waiting = null!;

    [SetUp]
    public async Task QueueAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 1 });
        await TestContext.Out.WriteLineAsync($"seed {_cluster.Seed}");
        _holder = await _cluster[0].OpenAsync("select pg_advisory_lock_shared(1), pg_advisory_lock(2)");
        _waiter = await _cluster[0].OpenAsync("select 1");
        _waiting = _waiter.RunAsync("select pg_advisory_lock(1)").StateAsync();
        await SqlCalls.UntilAsync(async () => await _cluster[0].RunAsync(Locks) == Queue, "the wait");
    }

    [TearDown]
    public async Task StopAsync()
    {
        await _holder.DisposeAsync();
        await _waiting.WaitAsync(SqlCalls.Limit);
        _waiting.Dispose();
        await _waiter.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task R78_a_client_node_lists_the_locks_that_no_row_has()
    {
        ShardForgeCluster client = _cluster[await _cluster.AddClientNodeAsync()];
        Assert.That(await client.RunAsync(Locks), Is.EqualTo(Queue));
        Assert.That(await CountRowsAsync(), Is.Zero);
    }

    [Test]
    public async Task R78_a_client_node_meets_the_holders_and_waiters_that_were_in_memory()
    {
        ShardForgeCluster client = _cluster[await _cluster.AddClientNodeAsync()];
        Assert.That(await client.RunAsync("select pg_try_advisory_lock(2), pg_try_advisory_lock_shared(1), pg_try_advisory_xact_lock(3)"),
            Is.EqualTo("f|f|t"));

        await _holder.RunAsync("select pg_advisory_unlock_all()");
        await _waiting.WaitAsync(SqlCalls.Limit);
        await using ShardForgeConnection other = await client.OpenAsync("select pg_advisory_lock(2)");
        Assert.That(await other.RunAsync("select pg_try_advisory_lock_shared(1)"), Is.EqualTo("f"));
        Assert.That(await _holder.RunAsync("select pg_try_advisory_lock(2)"), Is.EqualTo("f"));
    }

    [Test]
    public async Task R78_the_locks_are_stored_when_the_cluster_grows()
    {
        await _cluster.AddNodeAsync();
        await SqlCalls.UntilAsync(
            async () => await LeaseRows.ReadAllAsync(_cluster[0].Node.Client, default) is [{ KeepsLocks: false }], "the end of the mark");
        Assert.That((await CountRowsAsync(), await _cluster[1].RunAsync(Locks)), Is.EqualTo((2, Queue)));
    }

    [Test]
    public async Task R78_locks_under_an_ended_lease_do_not_replace_a_later_holder()
    {
        ShardForgeCluster client = _cluster[await _cluster.AddClientNodeAsync()];
        NodeLease lease = await _cluster[0].Node.Sql.Leases.UseAsync(default);
        await LeaseRows.EndAsync(client.Node.Client, lease.Id, count: null, default);
        await using ShardForgeConnection later = await client.OpenAsync("select pg_advisory_lock(2)");

        await _cluster.AddNodeAsync();
        _cluster[0].Node.Sql.AdvisoryLocks.StoreUnlessAlone();
        await SqlCalls.UntilAsync(() => Task.FromResult(lease.Locks!.Stored.IsCompleted || !lease.IsCertain), "the end of the storing");
        Assert.That(await client.RunAsync("select pg_try_advisory_lock(2)"), Is.EqualTo("f"));
    }

    [Test]
    public async Task R78_a_node_keeps_no_locks_in_memory_while_another_has_a_lease()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 1 });
        await using ShardForgeConnection first = await cluster[await cluster.AddClientNodeAsync()].OpenAsync("select pg_advisory_lock(1)");
        Assert.That(await cluster[0].RunAsync("select pg_try_advisory_lock(1)"), Is.EqualTo("f"));
    }

    private async Task<int> CountRowsAsync() =>
        (await AdvisoryRows.ReadAllAsync(_cluster[0].Node.Client, _cluster[0].Node.Sql.Catalogs.Versions, [], default)).Count;
}
