using Npgsql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A client that leads through an advisory lock may send nothing, so only a closed connection tells it of the loss.</summary>
public sealed class LeaseDisconnectTests
{
    [Category("Slow")]
    [Test]
    public async Task R72_the_end_of_a_lease_disconnects_only_the_clients_that_still_hold_a_lock()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await using NpgsqlConnection holder = await cluster[0].ConnectAsync(), former = await cluster[0].ConnectAsync();
        await holder.AskAsync("select pg_advisory_lock(1), pg_advisory_lock(2); select pg_advisory_unlock(1)");
        await former.AskAsync("select pg_advisory_lock(3); select pg_advisory_unlock(3)");

        await cluster[0].Node.Sql.Leases.GiveUpAsync(default);

        using CancellationTokenSource limit = new(Connections.Patience);
        await Assert.ThatAsync(() => holder.WaitAsync(limit.Token), Throws.InstanceOf<NpgsqlException>());
        await former.UntilAsync("select pg_try_advisory_lock(2)");
    }
}
