using ShardForge.Sql;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Tests.Sql.RoundTrips;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>When the id of a transaction that has written nothing counts as ended.</summary>
[Category("Slow")]
public sealed class TransactionStatusTests : SingleReplicaFixture
{
    [Test]
    public async Task A_transaction_that_only_took_an_id_has_committed_when_its_commit_returns([Values(0, 1, 2)] int node)
    {
        await using ShardForgeConnection session = await Nodes[node].OpenAsync("select 1");
        for (int i = 0; i < 5; i++)
        {
            await session.RunAsync("begin; select pg_current_xact_id()");
            OpenTransaction row = session.Session.Transaction.Store!.FullId!.Row!;
            await session.RunAsync("commit");

            Timestamp now = await Nodes[node].Node.Client.TakeTimestampAsync(default);
            Assert.That(await TransactionIdRows.ReadAllAsync(Nodes[node].Node.Client, now, default), Is.Empty);
            Assert.That(await session.RunAsync($"select pg_xact_status('{row.Id}')"), Is.EqualTo("committed"));
        }
    }

    [Test]
    public async Task An_id_that_no_node_owns_is_aborted_by_those_who_ask_for_its_status()
    {
        OpenTransaction row = await TransactionIdRows.InsertAsync(
            Nodes[0].Node.Client, TransactionIdRows.KeyOf(Guid.NewGuid(), slot: 1), Guid.NewGuid(), default);

        string status = "";
        await SqlCalls.UntilAsync(
            async () => (status = await Nodes[1].RunAsync($"select pg_xact_status('{row.Id}')")) != "in progress", "the end of the id");

        Assert.That(status, Is.EqualTo("aborted"));
    }
}
