using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A subscriber can apply what a slot sends without a conflict, and then has the rows of the publisher (R172, R173).</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SubscriberCopyTests
{
    private const string Publish = "create publication p for all tables with (publish_via_partition_root)";
    private const string Slot = "select lsn from pg_create_logical_replication_slot('s', 'pgoutput')";

    private WireNode _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await WireNode.OpenAsync();

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [TestCase(1, "default", false), TestCase(2, "full", false), TestCase(3, "using index t_name_key", false), TestCase(4, "default", true)]
    public async Task A_copy_equals_the_table_after_each_random_commit_and_each_reconnection(int seed, string identity, bool isPartitioned)
    {
        await using ShardForgeConnection session = await _node.Cluster.OpenAsync("create table log (n int primary key)");
        RandomCommits commits = new(session, seed, isPartitioned) { Publication = Publish };
        await session.RunAsync($"{commits.Tables}; alter table t replica identity {identity}; {Publish}");
        await session.RunAsync(Slot);
        List<(string Statements, string[] Rows)> history = [];
        for (int i = 0; i < 50; i++)
        {
            history.Add(await commits.NextAsync());
            await session.RunAsync($"insert into log values ({i})");
        }

        using SlotConsumer consumer = await StartAsync();
        List<string[]> copy = [];
        foreach ((int i, (string statements, string[] rows)) in history.Index())
        {
            string sent = await consumer.ReadTransactionAsync(), context = $"{i}: {statements}\n{sent}";
            if (sent != $"I log {i}")
            {
                foreach (string change in sent.Split("; "))
                    Apply(copy, change, identity, hasUniqueNames: !isPartitioned, context);
                Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo($"I log {i}"), context);
            }

            Assert.That(copy.Select(static row => string.Join('|', row)), Is.EquivalentTo(rows), context);
            if (i % 16 != 15)
                continue;
            await consumer.ConfirmAsync(consumer.End);
            await consumer.EndAsync();
            await consumer.Client.ReadAsync();
            await consumer.StartAsync();
        }
    }

    [Test]
    public async Task Tables_that_share_ranges_are_sent_from_all_their_homes_and_those_between_them_are_not()
    {
        int[] all = [.. Enumerable.Range(0, 27)], published = [.. all.Where(static i => i % 4 != 1)];
        await _node.ExecuteAsync(string.Concat(all.Select(static i =>
            $"create table t{i} (a int primary key, b int unique) with (colocation = {i % 3 != 0}); "))
            + $"create publication p for table {string.Join(", ", published.Select(static i => $"t{i}"))}");
        await _node.ExecuteAsync(Slot);
        foreach (int i in all)
            await _node.ExecuteAsync($"insert into t{i} values ({i}, 0)");
        using SlotConsumer consumer = await StartAsync();
        foreach (int i in published)
            Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo($"I t{i} {i}|0"));
    }

    [Test, Category("Slow")]
    public async Task Large_net_changes_insert_parents_first_and_delete_them_last()
    {
        await _node.ExecuteAsync("create table c (id int primary key); create table m (id int primary key); "
            + "create table g (id int primary key); alter table c add foreign key (id) references m; "
            + $"alter table m add foreign key (id) references g; {Publish}");
        await _node.ExecuteAsync(Slot);
        await _node.ExecuteAsync($"drop publication p; {Fill(1)}; {Publish}");
        await _node.ExecuteAsync($"drop publication p; delete from c; delete from m; delete from g; {Fill(1_001)}; {Publish}");
        using SlotConsumer consumer = await StartAsync();
        Assert.That(Runs(await consumer.ReadTransactionAsync()), Is.EqualTo(["I g 700", "I m 700", "I c 700"]));
        string[] second = Runs(await consumer.ReadTransactionAsync());
        Assert.That(second, Is.EqualTo(["D c 700", "D m 700", "D g 700", "I g 700", "I m 700", "I c 700"]));

        static string Fill(int first) =>
            $"insert into g select generate_series({first}, {first + 699}); insert into m table g; insert into c table g";

        static string[] Runs(string sent) =>
            [.. sent.Split("; ").CountBy(static change => change[..3]).Select(static run => $"{run.Key} {run.Value}")];
    }

    [Test]
    public async Task Net_changes_of_a_partitioned_parent_come_before_those_of_an_older_child()
    {
        await _node.ExecuteAsync("create table c (id int primary key); create table m (id int primary key) partition by list (id); "
            + "create table m1 partition of m for values in (1); create table m2 partition of m for values in (2); "
            + $"alter table c add foreign key (id) references m; {Publish}");
        await _node.ExecuteAsync(Slot);
        await _node.ExecuteAsync($"drop publication p; insert into m values (1), (2); insert into c table m; {Publish}");
        await _node.ExecuteAsync($"drop publication p; delete from c; delete from m; {Publish}");
        using SlotConsumer consumer = await StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Does.Match(@"^I m \d; I m \d; I c \d; I c \d$"));
        Assert.That(await consumer.ReadTransactionAsync(), Does.Match(@"^D c \d; D c \d; D m \d; D m \d$"));
    }

    [TestCase(3), TestCase(2_100, Category = "Slow")]
    public async Task A_commit_with_a_journal_of_one_table_sends_the_net_changes_of_another_once(int count)
    {
        await _node.ExecuteAsync("create table t (id int primary key); create table u (id int primary key); "
            + "create table late (id int primary key); insert into late values (0); create publication p for table t, u");
        await _node.ExecuteAsync(Slot);
        await _node.ExecuteAsync($"alter publication p drop table u; insert into u select generate_series(1, {count}); "
            + "insert into late values (1); alter publication p add table u, late; insert into t values (1), (2); "
            + "delete from t where id = 1; delete from u where id = 1; insert into late values (2)");
        using SlotConsumer consumer = await StartAsync();
        Assert.That((await consumer.ReadTransactionAsync()).Split("; ").Order(), Is.EqualTo(Enumerable.Range(2, count - 1)
            .Select(static id => $"I u {id}").Concat(["I late 1", "I late 2", "I t 1", "I t 2", "D t 1"]).Order()));
    }

    [Test]
    public async Task A_rollback_to_a_savepoint_removes_the_records_that_were_already_written()
    {
        await _node.ExecuteAsync($"create table t (id int primary key, big text); {Publish}");
        await _node.ExecuteAsync(Slot);
        await _node.ExecuteAsync("begin; insert into t values (1, 'a'); savepoint s; "
            + "insert into t select i, repeat('x', 99999) from generate_series(2, 7) i; rollback to s; "
            + "insert into t select i, repeat('y', 99999) from generate_series(6, 9) i; delete from t where id in (1, 6); commit");
        using SlotConsumer consumer = await StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(),
            Is.EqualTo("I t 1|a; I t 6|(99999); I t 7|(99999); I t 8|(99999); I t 9|(99999); D t 1|; D t 6|"));
    }

    [Test]
    public async Task A_requested_position_skips_commits_for_its_stream_but_confirms_none()
    {
        await _node.ExecuteAsync($"create table t (id int primary key); {Publish}");
        await _node.ExecuteAsync(Slot);
        await _node.ExecuteAsync("insert into t values (1)");
        await _node.ExecuteAsync("alter table t add n int default 5; insert into t values (2)");
        await _node.ExecuteAsync("insert into t values (3)");
        using SlotConsumer consumer = await StartAsync();
        await consumer.ReadTransactionAsync();
        await consumer.ReadTransactionAsync();
        await consumer.EndAsync();
        await consumer.Client.ReadAsync();
        await consumer.Client.SendAsync(RawClient.Query($"START_REPLICATION SLOT s LOGICAL {consumer.End >> 32:X}/"
            + $"{consumer.End & uint.MaxValue:X} (proto_version '1', publication_names 'p')"));
        await consumer.Client.ReadAsync('W');
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("I t 3|5"));
        await consumer.EndAsync();
        await consumer.Client.ReadAsync();
        await consumer.StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo("I t 1"));
    }

    [Test]
    public async Task A_truncation_of_one_table_leaves_the_records_of_another_in_their_order_and_sends_them_once()
    {
        await _node.ExecuteAsync($"create table t (id int primary key); create table u (id int primary key); {Publish}");
        await _node.ExecuteAsync(Slot);
        await _node.ExecuteAsync("insert into u values (2); insert into t values (1); truncate t; insert into u values (1); "
            + "insert into t values (1); delete from u where id = 2");
        using SlotConsumer consumer = await StartAsync();
        string[] sent = (await consumer.ReadTransactionAsync()).Split("; ");
        Assert.That(sent.Where(static change => change[2] == 't'), Is.EqualTo(["I t 1", "T t", "I t 1"]));
        Assert.That(sent.Where(static change => change[2] == 'u'), Is.EqualTo(["I u 2", "I u 1", "D u 2"]));
    }

    [Test]
    public async Task A_backlog_has_the_old_rows_that_a_later_replica_identity_needs()
    {
        await _node.ExecuteAsync($"create table t (id int primary key, n int); insert into t values (1, 1), (2, 2); {Publish}");
        await _node.ExecuteAsync(Slot);
        string[] statements =
        [
            "update t set n = 3 where id = 1", "alter table t replica identity full", "update t set n = 4 where id = 2",
            "update t set n = 5 where id = 1", "delete from t where id = 2",
        ];
        foreach (string statement in statements)
            await _node.ExecuteAsync(statement);
        using SlotConsumer consumer = await StartAsync();
        foreach (string expected in (string[])["U t 1|3", "U t 2|2 -> 2|4", "U t 1|3 -> 1|5", "D t 2|4"])
            Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(expected));
    }

    private static void Apply(List<string[]> copy, string change, string identity, bool hasUniqueNames, string context)
    {
        if (change == "T t")
        {
            copy.Clear();
            return;
        }

        string[][] tuples = [.. change[4..].Split(" -> ").Select(static tuple => tuple.Split('|'))];
        int key = identity.StartsWith("using", StringComparison.Ordinal) ? 1 : 0;
        string[]? old = change[0] == 'I' ? null : copy.Find(each => each[key] == tuples[0][key]);
        Assert.That(change[0] == 'I' || copy.Remove(old!), $"{change} finds no row in {context}");
        if (old is not null && identity == "full")
            Assert.That(tuples[0], Is.EqualTo(old), context);
        if (change[0] == 'D')
            return;
        string[] row = [.. tuples[^1].Select((value, i) => value == "unchanged" ? old![i] : value)];
        Assert.That(copy.Exists(each => each[0] == row[0] || (hasUniqueNames && each[1] == row[1])), Is.False,
            $"{change} is a duplicate in {context}");
        copy.Add(row);
    }

    private async Task<SlotConsumer> StartAsync()
    {
        SlotConsumer consumer = await SlotConsumer.ConnectAsync(_node.Cluster);
        await consumer.StartAsync();
        return consumer;
    }
}
