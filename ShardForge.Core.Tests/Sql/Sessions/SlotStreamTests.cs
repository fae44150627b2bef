using System.Collections.Immutable;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>The commands of the replication protocol, what a stream sends, and what it makes of its consumer's messages.</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SlotStreamTests
{
    private const string Items = "create table t (id int primary key, name text unique); insert into t values (1, 'a'), (2, 'b'), (3, 'c')";
    private const string Ranges = "create table t (id int primary key, r int4range, n int, exclude using gist (r with &&)); "
        + "insert into t values (1, '[1,2)', 0), (2, '[2,3)', 0)";
    private const string Parts = "create table t (k int primary key) partition by list (k); "
        + "create table a partition of t for values in (1); create table b partition of t for values in (2)";

    private static readonly TestCaseData[] s_streams =
    [
        Case("A_value_of_a_second_constraint_is_given_up_before_it_is_taken",
            "create table t (id int primary key, a int unique, b int unique); insert into t values (1, 1, 1), (2, 2, 2)",
            Net("update t set b = null where id = 2; update t set b = 2 where id = 1"), "U t 2|2|; U t 1|1|2"),
        Case("Only_the_middle_of_a_chain_of_unique_values_is_deleted_and_inserted", Items,
            Net("update t set name = 'x' where id = 3; update t set name = 'c' where id = 2; update t set name = 'b' where id = 1"),
            "D t 2|; U t 3|x; U t 1|b; I t 2|c"),
        Case("Updates_that_keep_their_excluded_ranges_stay_updates", Ranges,
            Net("update t set n = 1") + " // " + Net("update t set n = 2; update t set r = '[5,6)' where id = 1"),
            "U t 1|[1,2)|1; U t 2|[2,3)|1", "U t 1|[5,6)|2; U t 2|[2,3)|2"),
        Case("An_index_that_the_commit_has_built_does_not_order_its_updates",
            "create table t (id int primary key, n int); insert into t values (1, 1), (2, 2)",
            Net("update t set n = 3 - n; create unique index on t (n)"), "D t 1|; D t 2|; I t 1|2; I t 2|1"),
        Case("Three_generations_are_inserted_from_the_top_and_deleted_from_the_bottom",
            "create table b (id int primary key); create table c (id int primary key references b); create table a (id int primary key); "
            + "alter table b add foreign key (id) references a",
            Net("insert into a values (1); insert into b values (1); insert into c values (1)") + " // "
            + Net("delete from c; delete from b; delete from a"), "I a 1; I b 1; I c 1", "D c 1; D b 1; D a 1"),
        Case("Unrecorded_truncates_restart_identities_only_if_all_of_them_do", Items + "; create table u (id serial primary key)",
            Net("truncate t, u restart identity") + " // " + Net("truncate t; truncate u restart identity") + " // "
            + Net("truncate t restart identity; truncate u"), "T t,u restart", "T t,u", "T t,u"),
        Case("Each_truncate_is_in_its_place", Items + "; create table u (id int primary key references t)",
            "insert into u values (1); truncate u restart identity; insert into u values (2); delete from t where id = 1; "
            + "truncate t cascade; insert into t values (4, 'd')", "I u 1; T u restart; I u 2; D t 1|; T t,u cascade; I t 4|d"),
        Case("A_truncated_partition_of_a_root_has_the_deletes_of_its_time", Parts + "; insert into t values (2)",
            "alter publication p set (publish_via_partition_root) // insert into t values (1); truncate a; insert into t values (1); "
            + "truncate a; truncate a; delete from b; truncate b", "I t 1; D t 1; I t 1; D t 1; D t 2"),
        Case("A_change_has_the_columns_and_the_identity_of_its_time", Items,
            "update t set name = 'x' where id = 1; alter table t replica identity full; delete from t where id = 2; "
            + "alter table t drop name; insert into t values (4); alter table t rename to u", "U t 1|x; D t 2|b; I t 4"),
        Case("A_materialized_view_sends_no_rows", Items,
            "create materialized view m as select * from t // refresh materialized view m // "
            + "create materialized view n as select * from t; delete from t where id = 1", "D t 1|"),
        Case("An_insert_into_partitions_has_the_order_of_its_rows", Parts, "insert into t values (2), (1)", "I b 2; I a 1"),
        Case("A_moved_row_stays_before_the_one_that_takes_its_key",
            "create table t (k int primary key) partition by range (k); create table a partition of t for values from (0) to (10); "
            + "create table b partition of t default; insert into t values (8), (9)", "update t set k = k + 1",
            "D a 9; U a 8 -> 9; I b 10"),
        Case("Old_rows_are_recorded_once_the_transaction_has_asked_for_them", Items,
            "insert into t values (4, 'd'); alter table t replica identity full; update t set name = 'x' where id = 4; "
            + "update t set name = 'y' where id = 4", "I t 4|d; U t 4|d -> 4|x; U t 4|x -> 4|y"),
        Case("A_table_counts_as_published_in_the_commits_in_which_it_leaves_and_enters", Items,
            "delete from t where id < 3; drop publication p; create publication p // insert into t values (4, 'd') // "
            + "insert into t values (5, 'e'); alter publication p add table t // delete from t where id = 4",
            "D t 1|; D t 2|", "I t 5|e", "D t 4|"),
        Case("An_old_row_has_the_default_of_a_column_that_its_commit_has_added", Items + "; alter table t replica identity full",
            Net("alter table t add n int default 5; update t set n = 6 where id = 1"), "U t 1|a|5 -> 1|a|6"),
        Case("A_net_update_sends_only_the_large_value_that_it_has_changed",
            "create table t (id int primary key, a text, b text); insert into t values (1, repeat('x', 99999), repeat('y', 99999))",
            Net("update t set b = b || 'z'"), "U t 1|unchanged|(100000)"),
        Case("A_message_that_nobody_has_asked_for_leaves_no_empty_transaction", Items,
            "select pg_logical_emit_message(true, 'a', 'b') // create table other (id int) // delete from t where id = 1", "D t 1|"),
    ];

    private WireNode _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await WireNode.OpenAsync();

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCaseSource(nameof(s_streams))]
    public async Task A_stream_begins_with_these_transactions(string tables, string transactions, string[] expected)
    {
        using SlotConsumer consumer = await StartAsync(tables, transactions);
        foreach (string transaction in expected)
            Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(transaction));
    }

    [TestCase("insert into t values (1)", "alter publication p drop table t", "select", "I a 1")]
    [TestCase("insert into t values (1)", "alter publication p drop table t", "insert into t values (2); delete from a", "I a 1")]
    [TestCase("insert into t values (1); delete from t", "alter publication p set (publish = 'update')", "select", "I a 1; D a 1")]
    [TestCase("insert into t values (1)", "alter publication p set (publish = 'delete')", "insert into t values (2); delete from b",
        "I a 1; D b 2")]
    [TestCase("insert into t values (1)", "alter publication p set (publish_via_partition_root)", "insert into t values (2)",
        "I a 1; I t 2")]
    [TestCase("savepoint s; insert into t values (2); rollback to s; insert into t values (2)", "alter publication p set table u",
        "select", "I b 2")]
    [TestCase("truncate a; insert into a values (1)", "alter publication p set (publish = 'update')", "select", "T a; I a 1")]
    [TestCase("insert into t select 1; insert into u select generate_series(1, 9000)", "alter publication p drop table t", "select",
        "I a 1")]
    public async Task A_change_is_sent_although_another_session_withdraws_it_before_the_commit(
        string first, string meanwhile, string second, string expected)
    {
        using SlotConsumer consumer = await StartAsync($"{Parts}; create table u (n int)",
            "drop publication p; create publication p for table t");
        await using ShardForgeConnection writer = await _node.Cluster.OpenAsync($"begin; {first}");
        await _node.ExecuteAsync(meanwhile);
        await writer.RunAsync($"{second}; commit");
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(expected));
    }

    // The truncate is hidden from the journal, and the records lose what version 0.6 did not write.
    [TestCase("update t set name = 'x' where id = 1; delete from t where id = 2", "alter table t replica identity full",
        "U t 1|a -> 1|x; D t 2|b")]
    [TestCase("insert into t values (4, 'd')", "alter table t add n int default 5; insert into t values (5, 'e', 6)",
        "I t 4|d|5; I t 5|e|6")]
    [TestCase("insert into t values (4, 'd')",
        "drop publication p; truncate t; create publication p for all tables; insert into t values (5, 'e'); delete from t",
        "I t 4|d; T t; I t 5|e; D t 5|")]
    public async Task A_journal_of_version_0_6_is_sent_with_the_final_catalog(string first, string second, string expected)
    {
        using SlotConsumer consumer = await StartAsync(Items, "select 1");
        await using ShardForgeConnection connection = await _node.Cluster.Sql.OpenConnectionAsync();
        await RunAsync($"begin; {first}");
        TransactionJournal journal = connection.Session.Transaction.Store!.Journal!;
        journal.State = journal.State with { Modes = second.Contains("truncate", StringComparison.Ordinal) ? null : journal.State.Modes };
        await RunAsync(second);
        journal.State = journal.State with
        {
            Pending = ImmutableStack.CreateRange(journal.State.Pending!.Reverse().Where(static record => record.IsOfRow)
                .Select(static record => record with { Catalog = JournalCatalog.Final })),
        };
        await RunAsync("commit");
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(expected));

        async Task RunAsync(string text)
        {
            await using ShardForgeCommand command = connection.CreateCommand();
            command.CommandText = text;
            await command.ExecuteNonQueryAsync();
        }
    }

    [Test]
    public async Task Two_publications_give_the_actions_of_both_and_the_topmost_relation()
    {
        using SlotConsumer consumer = await StartAsync(
            Parts + "; create publication q for table a with (publish = 'insert'); "
            + "create publication r for table t with (publish = 'delete', publish_via_partition_root)",
            "insert into t values (2), (1) // delete from t", publications: "q, r");
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("I t 1"));
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("D t 1; D t 2"));
    }

    [Test]
    public async Task A_relation_is_described_with_its_types_once_for_each_of_its_versions()
    {
        using SlotConsumer consumer = await StartAsync(
            "create type mood as enum ('a'); create table t (id int primary key, m mood, n mood, v varchar(5))",
            "insert into t values (1), (2) // insert into t values (3) // alter type mood add value 'b'; alter table t drop v // "
            + "insert into t values (4, 'b')");
        foreach (string expected in (string[])["I t 1|||; I t 2|||", "I t 3|||", "I t 4|b|"])
            Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(expected));
        Assert.That(consumer.Descriptions,
            Is.EqualTo(["type public.mood", "public.t d *id:-1 m:-1 n:-1 v:9", "type public.mood", "public.t d *id:-1 m:-1 n:-1"]));
    }

    [Test]
    public async Task The_commits_before_one_that_cannot_be_sent_arrive_before_the_error()
    {
        using SlotConsumer consumer = await StartAsync(Items + "; create publication q for table t with (publish = 'delete')",
            "delete from t where id = 1 // drop publication p, q; delete from t where id = 2; alter table t alter id type text; "
            + "create publication q for table t with (publish = 'delete')", publications: "q");
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("D t 1|"));
        Assert.That(await consumer.Client.ReadAsync('E'), Does.Contain("C0A000\0"));
    }

    [Test]
    public async Task The_last_confirmation_is_stored_before_the_stream_ends([Values] bool addsOne)
    {
        using SlotConsumer consumer = await StartAsync(Items, "delete from t where id = 1 // delete from t where id = 2");
        await consumer.ReadTransactionAsync();
        await consumer.Client.SendAsync(RawClient.Message("d", "h" + new string('\0', 24)));
        await consumer.ConfirmAsync(addsOne ? 1UL : 0);
        await consumer.ConfirmAsync(consumer.End + (addsOne ? 1UL : 0));
        await consumer.ConfirmAsync(0);
        await consumer.EndAsync();
        Assert.That(await consumer.Client.ReadAsync(), Does.Contain("cCCOPY").And.EndWith("\0CSTART_REPLICATION\0ZI"));
        Assert.That((await ReadSlotAsync()).Confirmed.Value, Is.EqualTo(consumer.End));

        await consumer.StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("D t 2|"));
    }

    [Test]
    public async Task A_position_that_was_never_sent_skips_no_later_change()
    {
        using SlotConsumer consumer = await StartAsync(Items, "delete from t where id = 1");
        await consumer.ReadTransactionAsync();
        await consumer.ConfirmAsync(long.MaxValue);
        await consumer.EndAsync();
        await consumer.Client.ReadAsync();
        Assert.That((await ReadSlotAsync()).Confirmed, Is.AtMost((await _node.Cluster.GetFeedPositionAsync()).Timestamp.Next));
        await _node.ExecuteAsync("delete from t where id = 2");
        await consumer.StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("D t 2|"));
    }

    [Test]
    public async Task A_stream_that_has_lost_its_slot_ends_and_stores_no_position([Values] bool isInvalidated)
    {
        using SlotConsumer consumer = await StartAsync(Items, "delete from t where id = 1");
        await consumer.ReadTransactionAsync();
        ReplicationSlot? taken = await ReplicationSlot.ChangeAsync(_node.Cluster.Node.Sql.Client, "s",
            slot => isInvalidated ? slot! with { IsLost = true } : slot! with { UseCount = slot.UseCount + 1 }, default);
        await consumer.ConfirmAsync(consumer.End);
        Assert.That(await consumer.Client.ReadAsync('E'), Does.Contain(isInvalidated ? "C55000\0" : "C55006\0"));
        Assert.That((await ReadSlotAsync()).Confirmed, Is.EqualTo(taken!.Confirmed));
    }

    [TestCase("d", "x")]
    [TestCase("f", "r")]
    public async Task An_unknown_message_of_the_consumer_is_a_protocol_violation(string type, string kind)
    {
        using SlotConsumer consumer = await StartAsync(Items, "select 1");
        await consumer.Client.SendAsync(RawClient.Message(type, kind + new string('\0', 33)));
        Assert.That(await consumer.Client.ReadAsync('E'), Does.Contain("C08P01\0"));
    }

    [Test]
    public async Task A_silent_consumer_is_disconnected_and_its_slot_is_free_again()
    {
        await PublishAsync(Items);
        using SlotConsumer consumer = await SlotConsumer.ConnectAsync(_node.Cluster), next = await SlotConsumer.ConnectAsync(_node.Cluster);
        await consumer.AskAsync("set wal_sender_timeout = 200");
        await consumer.Client.SendAsync(RawClient.Query("START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p')"));
        Assert.That(await consumer.Client.ReadAsync(), Does.EndWith("<closed>"));
        Assert.That(await next.AskAsync("DROP_REPLICATION_SLOT s WAIT"), Is.EqualTo("CDROP_REPLICATION_SLOT\0ZI"));
    }

    [Test]
    public async Task A_drop_that_waits_goes_on_when_the_stream_has_ended()
    {
        using SlotConsumer consumer = await StartAsync(Items, "select 1"), other = await SlotConsumer.ConnectAsync(_node.Cluster);
        Task<string> drop = other.AskAsync("DROP_REPLICATION_SLOT s WAIT");
        await Task.Delay(150);
        Assert.That(drop.IsCompleted, Is.False);
        await consumer.EndAsync();
        Assert.That(await drop, Is.EqualTo("CDROP_REPLICATION_SLOT\0ZI"));
        Assert.That(await ReplicationSlot.ReadAllAsync(_node.Cluster.Node.Sql.Client, default), Is.Empty);
    }

    [Test]
    public async Task A_transaction_that_uses_the_snapshot_of_a_new_slot_sees_no_later_commit()
    {
        await _node.ExecuteAsync(Items);
        using SlotConsumer consumer = await SlotConsumer.ConnectAsync(_node.Cluster);
        await consumer.AskAsync("begin isolation level repeatable read");
        Assert.That(await consumer.AskAsync("CREATE_REPLICATION_SLOT s LOGICAL pgoutput USE_SNAPSHOT"), Does.EndWith("_SLOT\0ZT"));
        await _node.ExecuteAsync("delete from t");
        Assert.That(await consumer.AskAsync("select count(*) || ' rows' from t"), Does.Contain("3 rows"));
    }

    [Test]
    public async Task Wrong_commands_are_refused_and_leave_no_slot()
    {
        const string Create = "CREATE_REPLICATION_SLOT x LOGICAL pgoutput", Start = "START_REPLICATION SLOT s LOGICAL";
        const string Options = "proto_version '1', publication_names 'p'";
        await PublishAsync(Items);
        using SlotConsumer consumer = await SlotConsumer.ConnectAsync(_node.Cluster);
        (string Before, string Command, string State)[] refusals =
        [
            ("", "BASE_BACKUP", "0A000"), ("", "ALTER_REPLICATION_SLOT s (failover)", "0A000"), ("", "IDENTIFY_SYSTEM now", "42601"),
            ("", "IDENTIFY_SYSTEM" + new string(' ', 64 * 1024), "54000"), ("", "CREATE_REPLICATION_SLOT x PHYSICAL", "0A000"),
            ("", "START_REPLICATION 0/0", "0A000"), ("", "START_REPLICATION SLOT s 0/0", "0A000"), ("", "DROP_REPLICATION_SLOT", "42601"),
            ("", $"{Create} TWO_PHASE", "0A000"), ("", $"{Create} (two_phase, failover false)", "0A000"),
            ("", $"{Create} (colour 'red')", "42601"), ("", $"{Create} (snapshot 'some')", "22023"),
            ("", $"{Create} (snapshot 'export'", "42601"), ("", $"{Create} EXPORT_SNAPSHOT NOEXPORT_SNAPSHOT", "42601"),
            ("", $"{Create} USE_SNAPSHOT", "25001"), ("begin", Create, "25001"), ("begin", $"{Create} USE_SNAPSHOT", "25001"),
            ("begin isolation level repeatable read; table t", $"{Create} USE_SNAPSHOT", "25001"),
            ("begin; delete from t", $"{Create} NOEXPORT_SNAPSHOT", "25001"), ("begin; select 1 / 0", "IDENTIFY_SYSTEM", "25P02"),
            ("begin", $"{Start} 0/0 ({Options})", "25001"), ("", $"{Start} 7FFFFFFF/0 ({Options})", "22023"),
            ("", $"{Start} 0/0 (proto_version '1')", "22023"), ("", $"{Start} 0/0 (publication_names 'p')", "22023"),
            ("", $"{Start} 0/0 (proto_version '5', publication_names 'p')", "0A000"), ("", $"{Start} 0/0 ({Options}, two_phase)", "0A000"),
            ("", $"{Start} 0/0 ({Options}, origin 'x')", "22023"), ("", $"{Start} 0/0 ({Options}, binary, binary)", "42601"),
            ("", $"{Start} 0/0 (proto_version '4', publication_names 'p, q', streaming 'on', origin 'none')", "42704"),
        ];
        foreach ((string before, string command, string state) in refusals)
        {
            await consumer.AskAsync(before);
            Assert.That(await consumer.AskAsync(command), Does.StartWith("E").And.Contain($"C{state}\0"), command.Trim());
            await consumer.AskAsync("rollback");
        }

        Assert.That((await ReadSlotAsync()).Name, Is.EqualTo("s"));
        Assert.That(await consumer.AskAsync($"{Create} (failover, snapshot 'nothing');"), Does.EndWith("CCREATE_REPLICATION_SLOT\0ZI"));
    }

    private static TestCaseData Case(string name, string tables, string transactions, params string[] expected) =>
        new TestCaseData(tables, transactions, expected).SetName(name);

    /// <summary>Hides the publication from a transaction, which then writes no journal.</summary>
    private static string Net(string statements) => $"drop publication p; {statements}; create publication p for all tables";

    private async Task<ReplicationSlot> ReadSlotAsync() =>
        (await ReplicationSlot.ReadAllAsync(_node.Cluster.Node.Sql.Client, default)).Single();

    private async Task PublishAsync(string tables)
    {
        await _node.ExecuteAsync(tables + "; create publication p for all tables");
        await _node.ExecuteAsync("select lsn from pg_create_logical_replication_slot('s', 'pgoutput')");
    }

    private async Task<SlotConsumer> StartAsync(string tables, string transactions, string publications = "p")
    {
        await PublishAsync(tables);
        foreach (string transaction in transactions.Split(" // "))
            await _node.ExecuteAsync(transaction);
        SlotConsumer consumer = await SlotConsumer.ConnectAsync(_node.Cluster);
        await consumer.StartAsync(publications);
        return consumer;
    }
}
