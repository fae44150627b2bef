using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A slot sends the same transactions in one stream as to a consumer that restarts after each of them (R172, R173).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SlotResumptionTests
{
    private const string Slot = "select lsn from pg_create_logical_replication_slot('s', 'pgoutput')";
    private const string All = "create publication p for all tables";
    private const string Items = "create table t (id int primary key, n int); insert into t values (1, 1), (2, 2)";
    private const string Parts = "create table t (k int primary key) partition by list (k); "
        + "create table a partition of t for values in (1, 3); create table b partition of t for values in (2, 4); "
        + "insert into t values (1), (2)";

    private static readonly TestCaseData[] s_streams =
    [
        Case("A_stream_follows_tables_that_exchange_their_names_or_take_that_of_a_dropped_one",
            $"{Items}; create table u (id int primary key); {All}",
            "insert into u values (1) // alter table t rename to x; alter table u rename to t; alter table x rename to u; "
            + "insert into t values (2) // delete from u where id = 1 // drop table t; create table t (s text); insert into t values ('s')",
            "I u 1", "I t 2", "D u 1|", "I t s"),
        Case("A_partition_is_sent_as_its_root_only_while_it_is_attached",
            $"{Parts}; create publication p for table t with (publish_via_partition_root)",
            "insert into t values (4); alter table t detach partition b // delete from b where k = 2 // insert into t values (3) // "
            + "delete from b; insert into b values (2); alter table t attach partition b for values in (2, 4) // delete from t where k = 2",
            "I t 4", "I t 3", "D t 4; I t 2", "D t 2"),
        Case("A_truncated_partition_loses_its_rows_although_deletes_are_not_published",
            $"{Parts}; {All} with (publish = 'insert, truncate', publish_via_partition_root)",
            "insert into t values (3); truncate a; insert into t values (1), (4) // truncate a, b; insert into t values (2)",
            "I t 3; D t 1; D t 3; I t 1; I t 4", "T t; I t 2"),
        Case("A_rewrite_does_not_repeat_the_rows_of_an_outbox", $"{Items}; {All} with (publish = 'insert')",
            "insert into t values (3, 3); alter table t alter n type text using n || 'x' // insert into t values (4, 'y')",
            "I t 3|3", "I t 4|y"),
        Case("A_rewrite_with_unrecorded_writes_deletes_the_old_rows_although_only_inserts_are_published",
            $"{Items}; {All} with (publish = 'insert')",
            Net("insert into t values (3, 3); alter table t alter n type text using n || 'x'")
            + " with (publish = 'insert') // insert into t values (4, 'y')",
            "D t 1|; D t 2|; I t 1|1x; I t 2|2x; I t 3|3x", "I t 4|y"),
        Case("A_rewrite_with_writes_sends_nothing_if_only_truncations_are_published", $"{Items}; {All} with (publish = 'truncate')",
            "insert into t values (3, 3); alter table t alter n type text // truncate t; insert into t values (1, 'a')", "T t"),
        Case("A_truncation_and_a_move_of_two_tables_in_one_commit_are_told_apart",
            $"{Items}; create table u (id int primary key); insert into u values (7); {All}",
            "truncate t; alter table u set (colocation = false) // begin; savepoint s; truncate u; rollback to s; "
            + "alter table u set (colocation = true); insert into t values (5, 5); commit // delete from u", "T t", "I t 5|5", "D u 7"),
        Case("Net_updates_are_ordered_by_an_index_on_an_expression",
            "create table t (id int primary key, s text); create unique index on t (lower(s)); "
            + $"insert into t values (1, 'a'), (2, 'b'); {All}",
            Net("update t set s = 'c' where id = 2; update t set s = 'B' where id = 1") + " // " + Net("update t set s = s || ''; "
                + "update t set s = 'b' where id = 1"), "U t 2|c; U t 1|B", "U t 1|b; U t 2|c"),
        Case("Net_updates_are_ordered_by_the_predicate_of_a_partial_index",
            "create table t (id int primary key, n int, main bool); create unique index on t (n) where main; "
            + $"insert into t values (1, 0, false), (2, 0, true); {All}",
            Net("update t set main = false; update t set main = true where id = 1"), "U t 2|0|f; U t 1|0|t"),
        Case("Net_updates_are_ordered_by_nulls_that_are_not_distinct",
            $"create table t (id int primary key, n int unique nulls not distinct); insert into t values (1, 1), (2, null); {All}",
            Net("update t set n = 2 where id = 2; update t set n = null where id = 1"), "U t 2|2; U t 1|"),
        Case("A_unique_value_moves_from_a_deleted_row_to_an_updated_one_and_on_to_a_new_one",
            $"{Items}; create unique index on t (n); {All}",
            Net("delete from t where id = 2; update t set n = 2; insert into t values (0, 1)"), "D t 2|; U t 1|2; I t 0|1"),
    ];

    [TestCaseSource(nameof(s_streams))]
    public async Task A_slot_sends_these_transactions(string tables, string transactions, string[] expected)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync(tables);
        await node.ExecuteAsync(Slot);
        foreach (string transaction in transactions.Split(" // "))
            await node.ExecuteAsync(transaction);
        using SlotConsumer consumer = await SlotConsumer.ConnectAsync(node.Cluster);
        await consumer.StartAsync();
        foreach (string transaction in expected)
            Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(transaction));

        ulong confirmed = 0;
        foreach (string transaction in expected)
        {
            await consumer.ConfirmAsync(confirmed);
            await consumer.EndAsync();
            await consumer.Client.ReadAsync();
            await consumer.StartAsync();
            Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(transaction), "after a restart");
            confirmed = consumer.End;
        }
    }

    [Test]
    public async Task A_slot_of_another_database_has_only_the_changes_and_truncations_of_that_one()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create database d");
        await node.ExecuteAsync($"{Items}; {All}");
        await using ShardForgeConnection other = await node.Cluster.Sql.ForDatabase("d").OpenConnectionAsync();
        await other.RunAsync($"{Items}; {All}");
        await other.RunAsync(Slot);
        await node.ExecuteAsync("insert into t values (7, 7), (8, 8)");
        await other.RunAsync("insert into t values (4, 4), (3, 3); delete from t where id = 4");
        await node.ExecuteAsync("truncate t");
        await other.RunAsync("truncate t; insert into t values (6, 6), (5, 5)");

        using SlotConsumer consumer = new(await RawClient.ConnectAsync(node.Cluster));
        await consumer.Client.SendAsync(RawClient.Message("", "\0\u0003\0\0user\0shardforge\0database\0d\0replication\0database\0\0"));
        await consumer.Client.ReadAsync();
        await consumer.StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("I t 4|4; I t 3|3; D t 4|"));
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("T t; I t 6|6; I t 5|5"));
    }

    private static TestCaseData Case(string name, string tables, string transactions, params string[] expected) =>
        new TestCaseData(tables, transactions, expected).SetName(name);

    /// <summary>Hides the publication from a transaction, which then writes no journal.</summary>
    private static string Net(string statements) => $"drop publication p; {statements}; {All}";
}
