using System.Net;
using Npgsql;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using Npgsql.Replication.PgOutput.Messages;
using NpgsqlTypes;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Feed;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Npgsql's replication client reads slots of one node. The clients' tests have real subscribers, and faults.</summary>
public sealed class ReplicationTests
{
    private const string Items = "create table t (id int primary key, name text unique); insert into t values (1, 'a'), (2, 'b'), (3, 'c')";
    private const string Swap =
        "update t set name = 'x' where id = 1; update t set name = 'a' where id = 2; update t set name = 'b' where id = 1";

    private static readonly PgOutputReplicationSlot s_slot = new("s");

    private static readonly TestCaseData[] s_streams =
    [
        Case("Changes_arrive_in_the_order_of_their_statements", Items,
            "insert into t values (5, 'e'), (4, 'd'); delete from t where id in (1, 5); update t set name = null where id = 4 // "
            + "update t set id = 7 where id = 3",
            "insert t 5|e; insert t 4|d; delete t 1|; delete t 5|; update t 4|", "update t 3| -> 7|c"),
        Case("Rows_swap_a_unique_value_as_their_statements_did", Items, Swap, "update t 1|x; update t 2|a; update t 1|b"),
        Case("What_is_rolled_back_to_a_savepoint_is_not_sent", Items,
            "begin; savepoint a; insert into t values (9, 'z'); select pg_logical_emit_message(true, 'p', 'no'); rollback to a; "
            + "insert into t values (5, 'e'); savepoint b; update t set name = 'x' where id = 5; rollback to b; "
            + "do $$ begin insert into t values (6, 'f'); insert into t values (1, 'g'); exception when others then end $$; "
            + "insert into t values (4, 'd'); commit", "insert t 5|e; insert t 4|d"),
        Case("Only_inserts_are_sent_as_they_were_made", Items,
            "alter publication p set (publish = 'insert') // insert into t values (4, 'd'); update t set name = 'x' where id = 4 // "
            + "delete from t where id = 1; insert into t values (1, 'n') // update t set id = 7 where id = 3 // "
            + "insert into t values (8, 'h'); truncate t", "insert t 4|d", "insert t 1|n", "insert t 8|h"),
        Case("Only_updates_are_sent_as_they_were_made", Items,
            "alter publication p set (publish = 'update') // insert into t values (4, 'd'); update t set name = 'x' where id = 4 // "
            + "delete from t where id = 1; insert into t values (1, 'n') // update t set id = 7 where id = 3",
            "update t 4|x", "update t 3| -> 7|c"),
        Case("An_upsert_and_a_trigger_send_each_step", Items + """
            ; create function note() returns trigger language plpgsql as
                $$ begin perform pg_logical_emit_message(true, 'row', new.name); return new; end $$;
            create trigger note before update on t for each row execute function note()
            """, "insert into t values (9, 'z'), (1, 'y') on conflict (id) do update set name = excluded.name",
            "insert t 9|z; message row y; update t 1|y"),
        Case("Messages_arrive_between_the_changes", Items,
            "select pg_logical_emit_message(true, 'a', 'alone') // delete from t where id = 1; "
            + "select pg_logical_emit_message(true, 'b', name::bytea) from t order by id; delete from t where id = 2 // "
            + "select pg_logical_emit_message(true, 'c', null::text) // "
            + "select pg_logical_emit_message(true, 'd', repeat('x', 99999), true)",
            "message a alone", "delete t 1|; message b b; message b c; delete t 2|", "message d (99999)"),
        Case("A_large_value_arrives_although_its_transaction_has_removed_it", "create table t (id int primary key, n int, big text)",
            "insert into t values (1, 1, repeat('x', 99999)); update t set n = 2; update t set big = big || 'y'; delete from t // "
            + "alter table t replica identity full // insert into t values (1, 1, repeat('x', 99999)); update t set n = 2; delete from t",
            "insert t 1|1|(99999); update t 1|2|(unchanged); update t 1|2|(100000); delete t 1||",
            "insert t 1|1|(99999); update t 1|1|(99999) -> 1|2|(unchanged); delete t 1|2|(99999)"),
        Case("Rows_without_a_key_are_found_by_the_values_of_their_time", "create table t (n int); alter table t replica identity full",
            "insert into t values (1); update t set n = 2; delete from t", "insert t 1; update t 1 -> 2; delete t 2"),
        Case("A_new_table_has_its_rows_once", Items,
            "create table n as select 1 a; alter table n replica identity full; update n set a = 2; insert into n values (3) // "
            + "create table o (a int primary key); insert into o values (2), (1); alter table o set (colocation = false); "
            + "update o set a = 3 where a = 2",
            "insert n 1; update n 1 -> 2; insert n 3", "insert o 2; insert o 1; update o 2 -> 3"),
        Case("A_table_that_is_published_in_the_middle_of_a_transaction_has_net_changes", Items,
            "drop publication p; insert into t values (5, 'e'), (6, 'f'); create publication p for all tables; "
            + "update t set name = 'x' where id = 5; delete from t where id = 6", "insert t 5|x"),
        Case("Net_changes_arrive_by_transaction", Items,
            Net("insert into t values (4, 'd'), (5, 'e'); delete from t where id in (1, 5); update t set name = null where id = 2") + " // "
            + Net("update t set id = 7 where id = 3"), "delete t 1|; update t 2|; insert t 4|d", "delete t 3|; insert t 7|c"),
        Case("A_value_is_given_up_before_it_is_taken", Items,
            Net("update t set name = 'x' where id = 3; update t set name = 'c' where id = 1"), "update t 3|x; update t 1|c"),
        Case("Rows_that_swap_a_unique_value_are_deleted_and_inserted", Items, Net(Swap),
            "delete t 1|; delete t 2|; insert t 1|b; insert t 2|a"),
        Case("Rows_that_swap_excluded_ranges_are_deleted_and_inserted",
            "create table t (id int primary key, r int4range, exclude using gist (r with &&)); "
            + "insert into t values (1, '[1,2)'), (2, '[2,3)')",
            Net("update t set r = '[3,4)' where id = 2; update t set r = '[2,3)' where id = 1"),
            "delete t 1|; delete t 2|; insert t 1|[2,3); insert t 2|[3,4)"),
        Case("Parents_are_inserted_first_and_deleted_last",
            "create table c (id int primary key, p int); create table p (id int primary key); "
            + "alter table c add foreign key (p) references p",
            Net("insert into p values (1); insert into c values (1, 1)") + " // " + Net("delete from c; delete from p"),
            "insert p 1; insert c 1|1", "delete c 1|; delete p 1"),
        Case("The_replica_identity_selects_the_old_values",
            Items + "; alter table t alter name set not null, replica identity using index t_name_key",
            "update t set name = 'x' where id = 1 // alter table t replica identity full // update t set name = 'y' where id = 1",
            "update t |a -> 1|x", "update t 1|x -> 1|y"),
        Case("A_key_that_changes_to_an_equal_value_is_sent_with_the_old_one",
            "create table t (id numeric primary key, n int); insert into t values (1.0, 1)",
            "update t set id = 1.00 // update t set n = 2", "update t 1.0| -> 1.00|1", "update t 1.00|2"),
        Case("A_change_is_sent_although_its_transaction_drops_the_identity", Items,
            "delete from t where id = 1; alter table t replica identity nothing", "delete t 1|"),
        Case("Truncate_comes_before_the_rows_that_follow_it", Items,
            "insert into t values (9, 'z'); truncate t restart identity; insert into t values (1, 'n') // insert into t values (2, 'o')",
            "insert t 9|z; truncate t restart; insert t 1|n", "insert t 2|o"),
        Case("A_move_or_a_rewrite_sends_nothing", Items,
            "vacuum full t // alter table t set (colocation = false) // alter table t alter name type varchar(9) using name || '!' // "
            + "delete from t where id = 1", "delete t 1|"),
        Case("Writes_in_the_transaction_of_a_move_are_sent_once", Items,
            "delete from t where id = 1; alter table t set (colocation = false); update t set name = 'x' where id = 2; "
            + "insert into t values (4, 'd')", "delete t 1|; update t 2|x; insert t 4|d"),
        Case("Writes_in_the_transaction_of_a_rewrite_are_sent_as_they_were_made", Items,
            "delete from t where id > 1; alter table t alter id type text; insert into t values ('d', 'd'); delete from t where id = 'd'",
            "delete t 2|; delete t 3|; insert t d|d; delete t d|"),
        Case("Unrecorded_writes_in_the_transaction_of_a_move_are_the_rows_that_differ", Items,
            Net("delete from t where id = 1; alter table t set (colocation = false); update t set name = 'x' where id = 2; "
                + "insert into t values (4, 'd')"), "delete t 1|; delete t 2|; insert t 2|x; insert t 4|d"),
        Case("Unrecorded_writes_in_the_transaction_of_a_rewrite_replace_all_rows", Items,
            Net("delete from t where id > 1; alter table t alter id type text"), "delete t 1|; delete t 2|; delete t 3|; insert t 1|a"),
        Case("Each_change_has_the_columns_of_its_time", Items,
            "alter table t add n int default 5, add g int generated always as (id) stored // update t set name = 'x' where id = 1 // "
            + "alter table t drop name; alter table t rename to u; update u set n = 6 where id = 1", "update t 1|x|5", "update u 1|6"),
        Case("New_tables_are_published_unless_they_are_temporary_or_unlogged", Items,
            "create table n as select 1; create unlogged table u as select 2; create temp table m as select 3 // "
            + "insert into n values (4); drop table n", "insert n 1", "insert n 4"),
        Case("An_unchanged_large_value_is_not_sent", "create table t (id int primary key, n int, big text)",
            "insert into t values (1, 1, repeat('x', 99999)) // update t set n = 2 // update t set big = big || 'y'",
            "insert t 1|1|(99999)", "update t 1|2|(unchanged)", "update t 1|2|(100000)"),
        Case("Only_the_listed_tables_and_actions_are_sent", Items + "; create table o (id int)",
            "drop publication p; create publication p for table t with (publish = 'delete') // insert into o values (1) // "
            + "insert into t values (4, 'd'); delete from t where id = 1 // truncate t // "
            + "alter publication p set (publish = 'insert'); alter publication p set table o // insert into o values (2)",
            "delete t 1|", "insert o 2"),
        Case("Partitions_can_be_sent_as_their_root",
            "create table t (k int primary key, v text) partition by list (k); create table a partition of t for values in (1); "
            + "create table b (v text, k int not null); alter table t attach partition b for values in (2)",
            "insert into t values (2, 'x') // alter publication p set (publish_via_partition_root) // update t set k = 1 // "
            + "insert into t values (2, 'y') // truncate a // truncate t",
            "insert b x|2", "delete t 2|; insert t 1|x", "insert t 2|y", "delete t 1|", "truncate t"),
        Case("Many_tables_share_ranges", string.Concat(Enumerable.Range(0, 40).Select(i => $"create table t{i} (a int unique); ")),
            "insert into t0 values (0) // insert into t20 values (20) // insert into t39 values (39)",
            "insert t0 0", "insert t20 20", "insert t39 39"),
    ];

    private WireNode _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await WireNode.OpenAsync();

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCaseSource(nameof(s_streams))]
    public async Task A_stream_has_these_transactions(string tables, string transactions, string[] expected)
    {
        await PublishAsync(tables);
        foreach (string transaction in transactions.Split(" // "))
            await _node.ExecuteAsync(transaction);
        Assert.That(await ReadAllAsync(), Is.EqualTo(expected));
    }

    [Test]
    public async Task An_exported_snapshot_has_what_the_slot_lacks_until_the_next_command()
    {
        await _node.ExecuteAsync(Items + "; create publication p for all tables");
        await using LogicalReplicationConnection replication = await ConnectAsync();
        PgOutputReplicationSlot slot = await replication.CreatePgOutputReplicationSlot("s");
        await _node.ExecuteAsync("insert into t values (4, 'd')");
        await using NpgsqlConnection sql = await _node.Cluster.ConnectAsync();
        string import = $"begin isolation level repeatable read; set transaction snapshot '{slot.SnapshotName}'; select count(*) from t";
        Assert.That(await sql.AskAsync(import + "; commit"), Is.EqualTo(3));
        Assert.That((await replication.IdentifySystem()).XLogPos, Is.GreaterThan(slot.ConsistentPoint));
        Assert.That(await sql.AskAsync(import).StateAsync(), Is.EqualTo("22023"));
        Assert.That(await ReadAllAsync(), Is.EqualTo(["insert t 4|d"]));
    }

    [Test]
    public async Task A_slot_has_one_consumer_and_resumes_after_what_it_has_confirmed()
    {
        await PublishAsync(Items);
        await _node.ExecuteAsync("delete from t where id = 1");
        await _node.ExecuteAsync("delete from t where id = 2");
        await using NpgsqlConnection sql = await _node.Cluster.ConnectAsync();
        await using (LogicalReplicationConnection replication = await ConnectAsync())
        {
            await foreach (CommitMessage commit in Start(replication, binary: false).OfType<CommitMessage>().Take(1))
            {
                replication.SetReplicationStatus(commit.TransactionEndLsn);
                await replication.SendStatusUpdate();
                await sql.UntilAsync($"select active and confirmed_flush_lsn = '{commit.TransactionEndLsn}' from pg_replication_slots");
                Assert.That(await sql.AskAsync("select flush_lsn from pg_stat_replication"), Is.EqualTo(commit.TransactionEndLsn));
                Assert.That(await sql.AskAsync("select pg_drop_replication_slot('s')").StateAsync(), Is.EqualTo("55006"));
            }
        }

        Assert.That(await ReadAllAsync(), Is.EqualTo(["delete t 2|"]));
        await sql.AskAsync("select pg_replication_slot_advance('s', pg_current_wal_lsn())");
        Assert.That(await ReadAllAsync(), Is.Empty);
        await sql.AskAsync("select pg_drop_replication_slot('s')");
        Assert.That(_node.Cluster.GetStatus().Holds, Is.Empty);
    }

    [Test]
    public async Task A_backlog_has_the_positions_that_it_had_in_a_live_stream()
    {
        await PublishAsync(Items);
        await using NpgsqlConnection sql = await _node.Cluster.ConnectAsync();
        Task<List<NpgsqlLogSequenceNumber>> reading = ReadPositionsAsync();
        foreach (string change in new[] { "delete from t where id < 3", "delete from t" })
        {
            await sql.UntilAsync($"select count(*) = 1 from pg_stat_replication where sent_lsn > '{await NowAsync()}'");
            await sql.AskAsync(change);
        }

        List<NpgsqlLogSequenceNumber> live = await reading;
        Assert.That(live, Is.Ordered.And.Unique);
        Assert.That(await ReadPositionsAsync(), Is.EqualTo(live));

        Task<object?> NowAsync() => sql.AskAsync("select pg_current_wal_lsn()");

        async Task<List<NpgsqlLogSequenceNumber>> ReadPositionsAsync()
        {
            await using LogicalReplicationConnection replication = await ConnectAsync();
            return await Start(replication, binary: false).Where(static message => message is DeleteMessage or CommitMessage)
                .Select(static message => message.WalStart).Take(5).ToListAsync();
        }
    }

    [Test]
    public async Task Values_arrive_in_binary_format()
    {
        await PublishAsync("create table t (id int8 primary key, price numeric, tags text[])");
        await _node.ExecuteAsync("insert into t values (7, 1.50, '{a,b}')");
        await using LogicalReplicationConnection replication = await ConnectAsync();
        List<object> values = [];
        await foreach (InsertMessage insert in Start(replication, binary: true).OfType<InsertMessage>().Take(1))
        {
            await foreach (ReplicationValue value in insert.NewRow)
                values.Add(await value.Get());
        }

        Assert.That(values, Is.EqualTo((object[])[7L, 1.5m, (string[])["a", "b"]]));
    }

    [Test]
    public async Task A_temporary_slot_ends_with_its_session()
    {
        await using NpgsqlConnection sql = await _node.Cluster.ConnectAsync();
        await using (LogicalReplicationConnection replication = await ConnectAsync())
        {
            await replication.CreatePgOutputReplicationSlot("s", temporarySlot: true);
            Assert.That(await sql.AskAsync("select temporary and active from pg_replication_slots"), Is.True);
        }

        await sql.UntilAsync("select count(*) = 0 from pg_replication_slots");
    }

    [TestCase("select pg_create_logical_replication_slot('s', 'pgoutput')", "42710")]
    [TestCase("select pg_create_logical_replication_slot('No', 'pgoutput')", "42602")]
    [TestCase("select pg_create_logical_replication_slot('x', 'wal2json')", "0A000")]
    [TestCase("select pg_create_logical_replication_slot('x', 'pgoutput', twophase => true)", "0A000")]
    [TestCase("select pg_drop_replication_slot('x')", "42704")]
    [TestCase("select pg_replication_slot_advance('s', '0/1')", "55000")]
    [TestCase("create role r; set role r; select pg_drop_replication_slot('s')", "42501")]
    [TestCase("select pg_logical_emit_message(false, 'p', 'x')", "0A000")]
    [TestCase("create function f() returns pg_lsn stable return pg_logical_emit_message(true, 'p', 'x'); select f()", "0A000")]
    [TestCase("create publication q for table t (id)", "0A000")]
    [TestCase("create publication q for table t where (id > 0)", "0A000")]
    public async Task A_statement_is_refused(string statement, string state)
    {
        await PublishAsync(Items);
        Assert.That(await _node.ExecuteAsync(statement).StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_stream_needs_the_attribute_and_its_publication()
    {
        await PublishAsync(Items + "; create role r login");
        Assert.That(await ConnectAsync("r").StateAsync(), Is.EqualTo("42501"));
        await _node.ExecuteAsync("alter role r replication; drop publication p");
        await using LogicalReplicationConnection replication = await ConnectAsync("r");
        Assert.That(await Start(replication, binary: false).CountAsync().AsTask().StateAsync(), Is.EqualTo("42704"));
    }

    // 5,000 rows are more than a batch, and 40,000 are more than a shard sends of one commit.
    [Test, Category("Slow")]
    public async Task A_large_transaction_is_sent_in_an_order_that_can_be_applied([Values(5_000, 40_000)] int count)
    {
        await PublishAsync("create table t (id int primary key, place int unique, filler text default repeat('x', 90))");
        await _node.ExecuteAsync($"truncate t; insert into t select i, i from generate_series(1, {count}) i");
        await _node.ExecuteAsync(Net($"update t set place = -place; update t set place = {count} + 1 + place"));
        string[][] sent = [.. (await ReadAllAsync()).Select(static transaction => transaction.Split("; "))];
        IEnumerable<int> ids = Enumerable.Range(1, count);
        Assert.That(sent, Has.Length.EqualTo(2));
        Assert.That(sent[0], Is.EqualTo(ids.Select(static id => $"insert t {id}|{id}|(90)").Prepend("truncate t")));
        Assert.That(sent[1],
            Is.EqualTo(ids.Select(static id => $"delete t {id}||").Concat(ids.Select(id => $"insert t {id}|{count + 1 - id}|(90)"))));
    }

    // The rows of "other" are written before they are published, so the commit has rows that its journal does not list.
    [Test, Category("Slow")]
    public async Task A_large_outbox_arrives_in_its_order([Values(5_000, 40_000)] int count)
    {
        await PublishAsync("create table t (id text primary key, filler text default repeat('x', 90)); create table other (n int)");
        await _node.ExecuteAsync(Net("insert into other values (1)") + $"""
            ; insert into t select left(md5(i::text), 20) from generate_series(1, {count}) i; delete from t where id < '8';
            select pg_logical_emit_message(true, 'last', '')
            """);
        await using NpgsqlConnection sql = await _node.Cluster.ConnectAsync();
        string[] ids = (string[])(await sql.AskAsync($"select array(select left(md5(i::text), 20) from generate_series(1, {count}) i)"))!;
        Assert.That((await ReadAllAsync()).Single().Split("; "), Is.EqualTo(ids.Select(static id => $"insert t {id}|(90)")
            .Concat(ids.Where(static id => id[0] < '8').Order(StringComparer.Ordinal).Select(static id => $"delete t {id}|"))
            .Prepend("insert other 1").Append("message last ")));
    }

    [Test, Category("Slow")]
    public async Task A_large_transaction_keeps_its_order_across_partitions_truncates_and_a_rollback()
    {
        const string Load = "insert into t select i from generate_series(1, 40000) i";
        await PublishAsync("""
            create table t (id int primary key, filler text default repeat('x', 200)) partition by hash (id);
            create table a partition of t for values with (modulus 2, remainder 0);
            create table b partition of t for values with (modulus 2, remainder 1)
            """);
        await _node.ExecuteAsync("alter publication p set (publish = 'insert, truncate', publish_via_partition_root)");
        await _node.ExecuteAsync($"""
            begin; savepoint s; {Load}; rollback to s; insert into t values (0); delete from t; truncate t; {Load};
            alter table t drop filler; truncate t; insert into t values (1); commit
            """);
        Assert.That((await ReadAllAsync()).Single().Split("; "), Is.EqualTo((string[])["insert t 0|(200)", "truncate t",
            .. Enumerable.Range(1, 40_000).Select(static id => $"insert t {id}|(200)"), "truncate t", "insert t 1"]));
    }

    [Test, Category("Slow")]
    public async Task Every_change_has_its_own_position_wherever_a_stream_starts()
    {
        await PublishAsync("create table t (id bigserial primary key)");
        await Task.WhenAll(Enumerable.Range(0, 8).Select(writer => Task.Run(async () =>
        {
            await using ShardForgeConnection connection = await _node.Cluster.Sql.OpenConnectionAsync();
            for (int i = 0; i < 60; i++)
            {
                await using ShardForgeCommand insert = connection.CreateCommand();
                insert.CommandText = $"insert into t select from generate_series(1, {(writer < 5 ? 3 : 300)})";
                await insert.ExecuteNonQueryAsync();
            }
        })));
        await _node.ExecuteAsync("truncate t");
        List<(ulong Change, ulong Commit)> all = await ReadPositionsAsync(from: 0);
        ulong[] commits = [.. all.Select(static each => each.Commit).Distinct()];
        Assert.That(all, Has.Count.EqualTo(60 * ((5 * 3) + (3 * 300))));
        Assert.That(all.Select(static each => each.Change).Concat(commits).Distinct().Count(), Is.EqualTo(all.Count + commits.Length));
        Assert.That(all.TrueForAll(static each => each.Change < each.Commit));
        Assert.That(commits.Zip(commits.Skip(1), static (one, next) => next - one).Min(), Is.GreaterThan(2), "a consumer may add one");
        foreach ((ulong change, ulong commit) in all.Where((_, i) => i % 11_111 == 1))
        {
            foreach (ulong from in (ulong[])[commit, Math.Max(change, commit - 1), commit + 1])
                Assert.That((await ReadPositionsAsync(from)).SequenceEqual(all.Where(each => each.Commit >= from)));
        }

        async Task<List<(ulong Change, ulong Commit)>> ReadPositionsAsync(ulong from)
        {
            await using LogicalReplicationConnection replication = await ConnectAsync();
            (List<(ulong, ulong)> positions, ulong commit) = ([], 0);
            await foreach (PgOutputReplicationMessage message in Start(replication, binary: false, from)
                .TakeWhile(static each => each is not TruncateMessage))
            {
                if (message is BeginMessage begin)
                    commit = (ulong)begin.TransactionFinalLsn;
                if (message is InsertMessage)
                    positions.Add(((ulong)message.WalStart, commit));
            }

            return positions;
        }
    }

    [Test]
    public async Task A_message_has_the_position_that_its_function_has_returned_and_is_sent_only_on_request()
    {
        await PublishAsync(Items);
        await using NpgsqlConnection sql = await _node.Cluster.ConnectAsync();
        object? returned = await sql.AskAsync("select pg_logical_emit_message(true, 'p', 'x')");
        await sql.AskAsync("delete from t");
        await using (LogicalReplicationConnection replication = await ConnectAsync())
        {
            LogicalDecodingMessage message = await Start(replication, binary: false).OfType<LogicalDecodingMessage>().FirstAsync();
            Assert.That(message.MessageLsn, Is.EqualTo(returned));
        }

        await using LogicalReplicationConnection without = await ConnectAsync();
        Assert.That(await without.StartReplication(s_slot, new PgOutputReplicationOptions("p", PgOutputProtocolVersion.V1), default)
            .Skip(1).FirstAsync(), Is.TypeOf<RelationMessage>());
    }

    [Test]
    public async Task An_autocommit_statement_writes_a_journal_only_for_several_changes_of_published_tables()
    {
        await _node.ExecuteAsync(Items + "; create table other (id int primary key); create publication p for table t");
        Timestamp start = (await _node.Cluster.GetFeedPositionAsync()).Timestamp;
        await _node.ExecuteAsync("insert into other values (1), (2); delete from other");
        await _node.ExecuteAsync("delete from t where id = 1");
        Assert.That(await CountAsync(), Is.Zero);
        await _node.ExecuteAsync("delete from t");
        Assert.That(await CountAsync(), Is.EqualTo(1));

        async Task<int> CountAsync() => await _node.Cluster.Node.Client.ExportAsync(
            JournalKeys.RangeOf(CatalogImage.Empty) with { Slots = SlotRange.All }, start,
            (await _node.Cluster.GetFeedPositionAsync()).Timestamp, default).CountAsync();
    }

    [Test, Category("Slow")]
    public async Task A_forgotten_slot_keeps_history_until_it_is_invalidated()
    {
        ShiftedClock clock = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            TimeProvider = clock,
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        });
        await using NpgsqlConnection sql = await db.ConnectAsync();
        await sql.AskAsync(Items + "; create publication p for all tables");
        await sql.AskAsync("select pg_create_logical_replication_slot('s', 'pgoutput')");
        await sql.AskAsync("delete from t where id = 1");
        clock.Shift(TimeSpan.FromHours(2));
        Assert.That(db.GetStatus().Problems, Has.Some.Contains("Replication slot s is about 12"));
        Assert.That(await ReadAllAsync(db), Is.EqualTo(["delete t 1|"]));

        // A consumer that has confirmed every transaction does not fall behind, although it confirms no keepalive.
        await sql.AskAsync("select pg_replication_slot_advance('s', pg_current_wal_lsn())");
        await using (LogicalReplicationConnection replication = await ConnectAsync(db: db))
        {
            Task reading = Start(replication, binary: false).AnyAsync().AsTask();
            await sql.UntilAsync("select active from pg_replication_slots");
            clock.Shift(TimeSpan.FromHours(2));
            Assert.That(() => db.GetStatus().Problems, Has.None.Contains("Replication slot").After(60_000, 10));
            await sql.AskAsync("delete from t");
            await reading;
        }

        clock.Shift(TimeSpan.FromHours(25));
        await sql.UntilAsync("select wal_status = 'lost' from pg_replication_slots");
        Assert.That(await ReadAllAsync(db).StateAsync(), Is.EqualTo("55000"));
        Assert.That(db.GetStatus().Holds, Is.Empty);
        Assert.That(() => db.GetStatus().Problems, Has.Some.Contains("Replication slot s was invalidated").After(60_000, 10));
        await sql.AskAsync("select pg_drop_replication_slot('s')");
        Assert.That(db.GetStatus().Problems, Has.None.Contains("Replication slot"));
    }

    private static TestCaseData Case(string name, string tables, string transactions, params string[] expected) =>
        new TestCaseData(tables, transactions, expected).SetName(name);

    /// <summary>Hides the publication from a transaction, which then writes no journal, like one of version 0.5.</summary>
    private static string Net(string statements) => $"drop publication p; {statements}; create publication p for all tables";

    private static IAsyncEnumerable<PgOutputReplicationMessage> Start(
        LogicalReplicationConnection replication, bool binary, ulong from = 0) => replication.StartReplication(s_slot,
        new PgOutputReplicationOptions("p", PgOutputProtocolVersion.V1, binary, messages: true), default, new(from));

    private static async Task<string> ShowAsync(PgOutputReplicationMessage message) => message switch
    {
        InsertMessage insert => $"insert {insert.Relation.RelationName} {await ShowAsync(insert.NewRow)}",
        FullUpdateMessage full => $"update {full.Relation.RelationName} {await ShowAsync(full.OldRow)} -> {await ShowAsync(full.NewRow)}",
        IndexUpdateMessage key => $"update {key.Relation.RelationName} {await ShowAsync(key.Key)} -> {await ShowAsync(key.NewRow)}",
        UpdateMessage update => $"update {update.Relation.RelationName} {await ShowAsync(update.NewRow)}",
        KeyDeleteMessage delete => $"delete {delete.Relation.RelationName} {await ShowAsync(delete.Key)}",
        FullDeleteMessage delete => $"delete {delete.Relation.RelationName} {await ShowAsync(delete.OldRow)}",
        TruncateMessage truncate => $"truncate {string.Join(',', truncate.Relations.Select(static each => each.RelationName))}"
            + (truncate.Options.HasFlag(TruncateMessage.TruncateOptions.RestartIdentity) ? " restart" : ""),
        LogicalDecodingMessage logical => $"message {logical.Prefix} {await ShowAsync(logical.Data)}",
        _ => "",
    };

    private static async Task<string> ShowAsync(Stream content)
    {
        using StreamReader reader = new(content, leaveOpen: true);
        return await reader.ReadToEndAsync() is var text && text.Length > 20 ? $"({text.Length})" : text;
    }

    private static async Task<string> ShowAsync(ReplicationTuple row)
    {
        List<string> values = [];
        await foreach (ReplicationValue value in row)
        {
            values.Add(value.IsDBNull ? "" : value.IsUnchangedToastedValue ? "(unchanged)"
                : await value.Get<string>() is var text && text.Length > 20 ? $"({text.Length})" : text);
        }

        return string.Join('|', values);
    }

    private async Task PublishAsync(string tables)
    {
        await _node.ExecuteAsync(tables + "; create publication p for all tables");
        await _node.ExecuteAsync("select lsn from pg_create_logical_replication_slot('s', 'pgoutput')");
    }

    private async Task<LogicalReplicationConnection> ConnectAsync(string user = "shardforge", ShardForgeCluster? db = null)
    {
        NpgsqlConnectionStringBuilder settings = WireNode.ConnectionString((IPEndPoint)(db ?? _node.Cluster).PostgresEndPoint!);
        settings.Username = user;
        LogicalReplicationConnection replication = new(settings.ConnectionString);
        await replication.Open();
        return replication;
    }

    /// <summary>Returns the transactions up to now, without confirming any. A last one, which is left out, marks the end.</summary>
    private async Task<List<string>> ReadAllAsync(ShardForgeCluster? db = null)
    {
        await using NpgsqlConnection sql = await (db ?? _node.Cluster).ConnectAsync();
        await sql.AskAsync("drop publication p; create publication p for all tables; create table if not exists the_end (id int)");
        NpgsqlLogSequenceNumber end = (NpgsqlLogSequenceNumber)(await sql.AskAsync("select pg_current_wal_lsn()"))!;
        await sql.AskAsync("insert into the_end values (1)");
        await using LogicalReplicationConnection replication = await ConnectAsync(db: db);
        (List<string> transactions, List<string> changes) = ([], []);
        await foreach (PgOutputReplicationMessage message in Start(replication, binary: false))
        {
            if (message is BeginMessage begin && begin.TransactionFinalLsn >= end)
                break;
            if (await ShowAsync(message) is [_, ..] change && !change.StartsWith("insert the_end", StringComparison.Ordinal))
                changes.Add(change);
            if (message is not CommitMessage || changes.Count == 0)
                continue;
            transactions.Add(string.Join("; ", changes));
            changes.Clear();
        }

        return transactions;
    }

    private sealed class ShiftedClock : TimeProvider
    {
        private long _ticks;

        public void Shift(TimeSpan time) => Interlocked.Add(ref _ticks, time.Ticks);

        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddTicks(Interlocked.Read(ref _ticks));

        public override long GetTimestamp() =>
            base.GetTimestamp() + (Interlocked.Read(ref _ticks) / TimeSpan.TicksPerSecond * TimestampFrequency);
    }
}
