using ShardForge.Sql;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Tests how the lease of a node starts, is renewed and ends (R71), and what waits for it (R72).</summary>
public sealed class NodeLeaseTests
{
    private static readonly TimeSpan s_never = TimeSpan.FromHours(1), s_short = TimeSpan.FromMilliseconds(20);

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        _node.Node.Sql.Leases.Round = s_never;
    }

    [TearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [Test]
    public async Task R71_a_renewal_saves_a_lease_from_a_sweep_but_does_not_revive_it()
    {
        Guid id = await StoreAsync("other");
        Assert.That(await LeaseRows.RenewAsync(_node.Node.Client, id, default), Is.True);
        await LeaseRows.EndAsync(_node.Node.Client, id, count: 0, default);
        Assert.That(await LeaseRows.ReadAllAsync(_node.Node.Client, default), Is.EqualTo([new LeaseRow(id, Count: 1, "other")]));

        await LeaseRows.EndAsync(_node.Node.Client, id, count: 1, default);
        Assert.That(await LeaseRows.RenewAsync(_node.Node.Client, id, default), Is.False);
        Assert.That(await StoredAsync(), Is.Empty);
    }

    [Test]
    public async Task R71_sessions_share_one_lease_that_is_stored_after_all_earlier_ones_of_their_node_have_ended()
    {
        Guid[] earlier = [await StoreAsync("own"), await StoreAsync("other"), await StoreAsync("own")];
        NodeLeases leases = new(_node.Node.Client, "own") { Round = s_never };
        NodeLease[] used = await Task.WhenAll(leases.UseAsync(default).AsTask(), leases.UseAsync(default).AsTask());
        Assert.That(used[1], Is.SameAs(used[0]));
        Assert.That(await StoredAsync(), Is.EquivalentTo([earlier[1], used[0].Id]));

        await leases.GiveUpAsync(default);
        Assert.That((used[0].IsCertain, await used[0].ConfirmAsync(default)), Is.EqualTo((false, false)));
        Assert.That(await StoredAsync(), Is.EqualTo([earlier[1]]));
        NodeLease next = await leases.UseAsync(default);
        Assert.That(next.Id, Is.Not.EqualTo(used[0].Id));
        Assert.That(await StoredAsync(), Is.EquivalentTo([earlier[1], next.Id]));
    }

    [Test]
    public async Task R71_a_node_learns_from_its_next_renewal_that_the_cluster_has_ended_its_lease()
    {
        NodeLeases leases = new(_node.Node.Client, "own") { Round = s_short };
        NodeLease lease = await leases.UseAsync(default);
        await LeaseRows.EndAsync(_node.Node.Client, lease.Id, count: null, default);

        await SqlCalls.UntilAsync(() => Task.FromResult(lease.Ended.IsCancellationRequested), "the end of the lease");
        Assert.That(leases.CurrentId, Is.Null);
    }

    [Test]
    public async Task R71_a_lease_that_nobody_uses_is_retired_and_its_row_is_deleted()
    {
        NodeLeases leases = _node.Node.Sql.Leases;
        await using ShardForgeConnection session = await _node.OpenAsync("select 1");
        leases.Round = s_short;

        // On a busy machine so short a lease may end early, which leads to the same result.
        await session.RunAsync("select pg_advisory_lock(1), pg_advisory_xact_lock(2); select pg_advisory_unlock(1)").StateAsync();
        leases.Round = s_never;

        await SqlCalls.UntilAsync(async () =>
        {
            await leases.EndAbandonedAsync(default);
            return leases.CurrentId is null && await StoredAsync() is [];
        }, "the retirement");
    }

    [Test]
    public async Task R72_a_statement_waits_while_the_lease_is_in_doubt_until_it_is_cancelled_or_the_lease_ends()
    {
        NodeLease lease = new(_node.Node.Client, Guid.AllBitsSet, round: TimeSpan.Zero);
        using CancellationTokenSource cancel = new();
        Task<bool> cancelled = lease.ConfirmAsync(cancel.Token).AsTask(), waiting = lease.ConfirmAsync(default).AsTask();
        await cancel.CancelAsync();
        await Assert.ThatAsync(() => cancelled.WaitAsync(SqlCalls.Limit), Throws.InstanceOf<OperationCanceledException>());
        Assert.That(waiting.IsCompleted, Is.False);

        lease.End();
        Assert.That(await waiting.WaitAsync(SqlCalls.Limit), Is.False);
    }

    private async Task<Guid> StoreAsync(string node)
    {
        Guid id = _node.Node.Client.Context.NextId().ToGuid();
        await LeaseRows.CreateAsync(_node.Node.Client, id, node, default);
        return id;
    }

    private async Task<Guid[]> StoredAsync() =>
        [.. (await LeaseRows.ReadAllAsync(_node.Node.Client, default)).Select(static row => row.Id)];
}
