using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using Npgsql.Replication.PgOutput.Messages;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A slot and the driver's hosted consumer, which both follow a table payment.</summary>
internal sealed class PaymentFeeds
{
    public const string Tables = """
        create table total as select 0::bigint as amount, 0 as resets;
        create table mark (id int primary key, amount int);
        create publication payments for table payment, mark
        """;

    /// <summary>Creates the slot, after the <see cref="Tables"/>.</summary>
    public const string Slot = "select pg_create_logical_replication_slot('mirror', 'pgoutput')";

    private int _marks;

    /// <summary>Waits until the consumer has the sum of all payments, and checks that it has never started over.</summary>
    public static async Task CheckTotalAsync(DriverProcess node)
    {
        await MixedCluster.UntilAsync(
            async () => await node.RunAsync("select amount = (select sum(amount) from payment) from total") == "t", "the total is right");
        Assert.That(await node.RunAsync("select resets from total"), Is.EqualTo("1"), "resets");
    }

    /// <summary>Reads the slot from its stored position up to now, and confirms that.</summary>
    /// <returns>The changes, such as <c>insert 1|50</c> with the id and the amount.</returns>
    public async Task<List<string>> ReadSlotAsync(DriverProcess node)
    {
        await node.RunAsync($"insert into mark values ({++_marks})");
        List<string> changes = [];
        string end = await ReadToMarkAsync(await node.FindPostgresPortAsync(), changes);
        await MixedCluster.UntilAsync(
            async () => await node.RunAsync($"select not active and confirmed_flush_lsn >= '{end}' from pg_replication_slots") == "t",
            "the slot has its position");
        return changes;
    }

    private static async Task<string> ReadAsync(RelationMessage table, ReplicationTuple row)
    {
        List<string> values = [];
        int column = 0;
        await foreach (ReplicationValue value in row)
        {
            if (table.Columns[column++].ColumnName is "id" or "amount" && !value.IsDBNull)
                values.Add(await value.Get<string>());
        }

        return string.Join('|', values);
    }

    /// <returns>The position after the newest mark.</returns>
    private async Task<string> ReadToMarkAsync(int port, List<string> changes)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(1));
        await using LogicalReplicationConnection replication = new(SqlCalls.AddressOf(port));
        await replication.Open(limit.Token);
        bool isMarked = false;
        await foreach (PgOutputReplicationMessage message in replication.StartReplication(
            new PgOutputReplicationSlot("mirror"), new PgOutputReplicationOptions("payments", PgOutputProtocolVersion.V1), limit.Token))
        {
            switch (message)
            {
                case InsertMessage { Relation.RelationName: "mark" } mark:
                    Assert.That(await ReadAsync(mark.Relation, mark.NewRow), Is.EqualTo($"{_marks}"), "A confirmed change was sent again.");
                    isMarked = true;
                    break;
                case InsertMessage insert:
                    changes.Add($"insert {await ReadAsync(insert.Relation, insert.NewRow)}");
                    break;
                case UpdateMessage update:
                    changes.Add($"update {await ReadAsync(update.Relation, update.NewRow)}");
                    break;
                case KeyDeleteMessage delete:
                    changes.Add($"delete {await ReadAsync(delete.Relation, delete.Key)}");
                    break;
                case CommitMessage commit when isMarked:
                    replication.SetReplicationStatus(commit.TransactionEndLsn);
                    await replication.SendStatusUpdate(limit.Token);
                    return commit.TransactionEndLsn.ToString();
            }
        }

        throw new InvalidOperationException("The stream has ended before the mark.");
    }
}
