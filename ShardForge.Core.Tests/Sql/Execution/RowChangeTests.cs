using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A repeated single-row DML statement takes a fast path, which must behave like the general path.</summary>
[Spread]
public sealed class RowChangeTests
{
    private const string Tables = """
        create table parent (id int primary key, code int unique, n int not null check (n < 40),
            twice int generated always as (2 * n) stored);
        create index on parent (n);
        create table child (id int generated always as identity primary key, parent int references parent on delete cascade);
        create table notes (n int)
        """;

    private static readonly string[] s_changes =
    [
        "insert into parent values (#, #, #)", "insert into parent values (#, #, 0) on conflict do nothing returning id",
        "insert into parent values (#, null, 1) on conflict (id) do update set n = parent.n + 10 returning twice",
        "update parent set n = n + 10 where id = #", "update parent set code = # where id = # returning code, n",
        "update parent set id = # where id = #", "update parent set n = 0 where id = # and n > 10",
        "delete from parent where id = # returning n",
        "insert into child (parent) values (#) returning id", "update child set parent = # where id = #", "insert into notes values (#)",
        "select * from parent where id = #", "select id from parent where n = # order by id",
        "begin", "begin", "commit", "commit", "rollback",
        "savepoint s", "rollback to s",
    ];

    [Category("Slow")]
    [Test]
    public async Task A_repeated_statement_gives_the_same_result_as_a_newly_planned_one([Values(1, 2)] int seed)
    {
        await using ShardForgeCluster one = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await CompareWithNewTextsAsync(one, seed, count: 700);
    }

    [Category("Slow")]
    [Test]
    public async Task A_repeated_statement_matches_a_newly_planned_one_when_catalog_and_timestamps_are_remote()
    {
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        for (int node = 0; node < 3; node++)
        {
            await CompareWithNewTextsAsync(cluster[node], seed: 3 + node, count: 200);
            await using ShardForgeConnection cleaner = await cluster[node].Sql.OpenConnectionAsync();
            await RunAsync(cleaner, "drop table child, parent, notes");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task On_every_node_DML_in_a_transaction_sees_commits_made_since_the_transaction_began()
    {
        const string Update = "update t set n = n + 1 where id = nullif($1, 0) returning n", Insert = "insert into t values ($1, $1)";
        (string ByAnother, string Change, long Id, string Answer)[] cases =
        [
            ("update t set n = 7", Update, 1, "n integer\n8"),
            ("insert into t values (2, 7)", Update, 2, "n integer\n8"),
            ("delete from t", Update, 1, "n integer"),
            ("insert into t values (2, 7)", Insert, 2, "ERROR 23505"),
            ("delete from t", Insert, 1, "1 rows"),
            ("truncate t", Insert, 1, "1 rows"),
            ("alter table t add check (n = 0)", Update, 1, "ERROR 23514"),
            ("alter table t add check (n = 0)", Insert, 2, "ERROR 23514"),
            ("alter table t rename n to m", Update, 1, "ERROR 42703"),
            ("alter table t rename n to m", Update, 2, "ERROR 42703"),
            ("alter table t rename n to m", Update, 0, "ERROR 42703"),
            ("alter table t alter id type bigint, alter n type bigint", Insert, 5_000_000_000, "1 rows"),
            ("alter table t rename to old; create table t (id int primary key, n int)", Update, 1, "n integer"),
        ];
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        foreach ((int node, (string byAnother, string change, long id, string answer)) in
            cases.SelectMany(static each => Enumerable.Range(0, 3), static (each, node) => (node, each)))
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            await using ShardForgeConnection other = await cluster[(node + 1) % 3].Sql.OpenConnectionAsync();
            await RunAsync(other, "drop table if exists t, old; create table t (id int primary key, n int); insert into t values (1, 0)");
            await RunAsync(own, "begin");
            await SqlAnswers.AnswerAsync(own, change, 9L);
            foreach (string text in new[] { "rollback", "begin", "select n from t where id = 1", "select n from t where id = 1" })
                await RunAsync(own, text);
            await RunAsync(other, byAnother);
            Assert.That(await SqlAnswers.AnswerAsync(own, change, id), Is.EqualTo(answer), $"node {node}: {byAnother}; {change}");
            if (byAnother.Contains("old", StringComparison.Ordinal))
                Assert.That(await SqlAnswers.AnswerAsync(other, "select n from old for update nowait"), Is.EqualTo("n integer\n0"));
            Assert.That(await SqlAnswers.AnswerAsync(own, "commit"), Is.EqualTo("done"), $"node {node}: {byAnother}; {change}");
        }
    }

    [Test]
    public async Task On_every_node_the_unlocked_reads_of_DML_are_as_fresh_as_the_start_of_the_statement()
    {
        const string Update = "update t set n = 1 where id = 1 and n = 0", Insert = "insert into t values (2, 0)";
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            await using ShardForgeConnection other = await cluster[(node + 1) % 3].Sql.OpenConnectionAsync();
            await RunAsync(other, "drop table if exists t; create table t (id int primary key, n int); insert into t values (1, 0)");
            foreach (string text in new[] { "begin", Update, Insert, "rollback", Insert, "begin", "select 1" })
                await RunAsync(own, text);

            await RunAsync(other, "update t set n = 5 where id = 1");
            Assert.That(await RunAsync(own, Update), Is.Zero);
            Assert.That(await SqlAnswers.AnswerAsync(other, "select n from t where id = 1 for update nowait"), Is.EqualTo("n integer\n5"));

            // Beyond this many rows, inserts take no locks.
            await RunAsync(own, "insert into t select i, 0 from generate_series(10, 265) i");
            await RunAsync(other, "delete from t where id = 2");
            Assert.That(await RunAsync(own, Insert), Is.EqualTo(1));
            Assert.That(await SqlAnswers.AnswerAsync(own, "commit"), Is.EqualTo("done"));
        }
    }

    [Test]
    public async Task On_every_node_a_change_committed_before_a_lock_was_taken_does_not_fail_the_commit()
    {
        const string Other = "update t set n = n + 1 where id = 2";
        (string ByAnother, string[] Own)[] cases =
        [
            ("update t set n = n + 1 where id = 1", ["select n from t where id = 1 for update", Other]),
            ("update t set code = code + 1 where id = 1", ["update t set code = code + 1 where id = 1"]),
            ("update t set n = n + 1, code = code + 1",
                ["select n from t where id = 1 for update", "update t set code = null where id = 2"]),
            ("update t set n = n + 1", ["savepoint s", "update t set n = 0 where id = 1", "rollback to s", Other]),
            ("delete from plain; alter table plain add check (id > 0)", ["insert into plain values (1)"]),
        ];
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        await using ShardForgeConnection other = await cluster[0].Sql.OpenConnectionAsync();
        await RunAsync(other, """
            create table t (id int primary key, n int, code int); create index on t (code) where code is not null;
            insert into t values (1, 0, 0), (2, 0, 0); create table plain (id int primary key)
            """);
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            foreach ((string byAnother, string[] statements) in cases)
            {
                await RunAsync(other, "update t set code = 0");
                await using ShardForgeDbTransaction transaction = await own.BeginTransactionAsync();
                await RunAsync(other, byAnother);
                foreach (string text in statements)
                    await RunAsync(own, text);
                Assert.That(await transaction.CommitAsync().StateAsync(), Is.EqualTo("done"), $"node {node}: {byAnother}");
            }
        }
    }

    [Test]
    public async Task On_every_node_a_key_read_after_a_lock_is_validated_from_the_time_of_that_lock()
    {
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        await cluster[0].RunAsync("create table t (id int primary key, n int); insert into t values (1, 0)");
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            await using ShardForgeDbTransaction transaction = await own.BeginTransactionAsync();
            await cluster[node].PutAsync("key", $"of {node}");
            await RunAsync(own, "update t set n = n + 1 where id = 1");
            await transaction.KeyValues.GetAsync("key"u8.ToArray());

            Assert.That(await transaction.CommitAsync().StateAsync(), Is.EqualTo("done"), $"node {node}");
        }
    }

    [Test]
    public async Task On_every_node_an_index_created_while_an_update_waits_for_its_row_includes_the_update()
    {
        const string Update = "update t set n = n + 1 where id = 1";
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        for (int node = 0; node < 3; node++)
        {
            await cluster[node].RunAsync("drop table if exists t; create table t (id int primary key, n int); insert into t values (1, 0)");
            await using ShardForgeConnection own = await cluster[node].OpenAsync(Update);
            await using ShardForgeConnection holder = await cluster[node].OpenAsync("begin; select n from t where id = 1 for update");
            await using ShardForgeDbTransaction transaction = await own.BeginTransactionAsync();
            Task<int> waiting = RunAsync(own, Update);
            Task index = cluster[node].RunAsync("create index on t (n)");
            await RunAsync(holder, "rollback");
            await waiting;

            await transaction.CommitAsync();
            await index;
            await cluster[node].AssertIndexesAgreeAsync();
        }
    }

    [Test]
    public async Task On_every_node_a_failed_insert_consumes_one_sequence_value()
    {
        const string Insert = "insert into t (n) values ($1) returning id";
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            await RunAsync(own,
                "drop table if exists t; create table t (id serial primary key, n int, inverse int generated always as (1 / n) stored)");
            await RunAsync(own, "begin");
            Assert.That(await SqlAnswers.AnswerAsync(own, Insert, 1), Is.EqualTo("id integer\n1"));
            Assert.That(await SqlAnswers.AnswerAsync(own, Insert, 0), Is.EqualTo("ERROR 22012"));
            await RunAsync(own, "rollback");
            Assert.That(await SqlAnswers.AnswerAsync(own, Insert, 1), Is.EqualTo("id integer\n3"), $"node {node}");
        }
    }

    [Test]
    public async Task An_update_that_waits_for_a_row_lock_can_be_cancelled([Values("timeout", "token", "cancel")] string by)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection holder = await node.Sql.OpenConnectionAsync(), waiter = await node.Sql.OpenConnectionAsync();
        await RunAsync(holder, "create table t (id int primary key, n int); insert into t values (1, 0)");
        await using ShardForgeCommand change = new("update t set n = n + 1 where id = 1", waiter);
        Assert.That(await change.ExecuteNonQueryAsync() + await change.ExecuteNonQueryAsync(), Is.EqualTo(2));
        await RunAsync(holder, "begin; update t set n = 7 where id = 1");
        await RunAsync(waiter, "begin; set local lock_timeout = '20s'");
        using CancellationTokenSource caller = new();
        change.CommandTimeout = by == "timeout" ? 1 : 0;

        Task<int> waiting = change.ExecuteNonQueryAsync(caller.Token);
        if (by == "cancel")
            change.Cancel();
        if (by == "token")
            await caller.CancelAsync();

        Assert.That(await waiting.StateAsync(), Is.EqualTo("57014"));
    }

    [Test]
    public async Task On_every_node_an_update_that_locks_before_reading_respects_lock_timeout()
    {
        const string Update = "update t set n = n + 1 where id = 1";
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        await using ShardForgeConnection holder = await cluster[0].Sql.OpenConnectionAsync();
        await RunAsync(holder, "create table t (id int primary key, n int); insert into t values (1, 0)");
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            foreach (string text in new[] { Update, Update, "begin", "set local lock_timeout = 100", "select 1" })
                await RunAsync(own, text);
            await RunAsync(holder, "begin; update t set n = 7 where id = 1");
            Assert.That(await SqlAnswers.AnswerAsync(own, Update), Is.EqualTo("ERROR 55P03"), $"node {node}");
            await RunAsync(holder, "rollback");
        }
    }

    private static Task<ShardForgeTestCluster> StartClusterAsync(int nodes = 3) =>
        ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ElectionTimeout = TimeSpan.FromSeconds(2) });

    private static async Task CompareWithNewTextsAsync(ShardForgeCluster one, int seed, int count)
    {
        await using ShardForgeCluster other = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection again = await one.Sql.OpenConnectionAsync(), anew = await other.Sql.OpenConnectionAsync();
        Random random = new(seed);
        IEnumerable<string> changes = Enumerable.Range(0, count).Select(_ => string.Concat(
            s_changes[random.Next(s_changes.Length)].Select(each => each == '#' ? (char)('1' + random.Next(3)) : each)));
        string[] ends =
            ["commit", "select * from parent order by id", "select * from child order by id", "select count(*), sum(n) from notes"];
        foreach ((int index, string text) in changes.Prepend(Tables).Concat(ends).Index())
        {
            Assert.That(await SqlAnswers.AnswerAsync(again, text), Is.EqualTo(await SqlAnswers.AnswerAsync(anew, $"{text} -- {index}")),
                $"seed {seed}, step {index}: {text}");
        }
    }

    [TestCase("delete from t where id = 1", "update t set n = n + 1 where id = 1", "insert into t values (1, 7)")]
    [TestCase("update t set n = 100 where id = 1", "update t set n = n + 1 where id = 1 and n < 100", "update t set n = 7 where id = 1")]
    public async Task A_row_that_is_not_found_is_not_locked(string before, string change, string after)
    {
        await using ShardForgeTestCluster cluster = await StartClusterAsync();
        await using ShardForgeConnection second = await cluster[0].Sql.OpenConnectionAsync();
        await RunAsync(second, "create table t (id int primary key, n int); insert into t select i, 0 from generate_series(1, 20) i");
        await RunAsync(second, "set lock_timeout = '5s'");
        for (int round = 0; round < 18; round++)
        {
            // Followers lag for a moment, and a cross-shard commit still has its locks.
            await using ShardForgeConnection first = await cluster[round % 3].Sql.OpenConnectionAsync();
            await RunAsync(second, round % 2 == 0 ? before : $"{before}; update t set n = n + 1 where id > 1");
            await RunAsync(first, "begin");
            Assert.That(await RunAsync(first, change), Is.Zero);
            Assert.That(await RunAsync(second, after), Is.EqualTo(1));
            await RunAsync(first, "commit");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task No_update_is_lost_in_a_long_lock_queue_for_one_row([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StartClusterAsync(nodes);
        await using ShardForgeConnection reader = await cluster[0].Sql.OpenConnectionAsync();
        await RunAsync(reader, "create table t (id int primary key, n int); insert into t select i, 0 from generate_series(0, 12) i");
        await Task.WhenAll(Enumerable.Range(1, 12).Select(id => Task.Run(async () =>
        {
            await using ShardForgeConnection writer = await cluster[id % nodes].Sql.OpenConnectionAsync();
            string[] steps = ["begin", $"update t set n = n - 1 where id = {id}", "update t set n = n + 1 where id = 0", "commit"];
            foreach (string step in Enumerable.Repeat(steps, 20).SelectMany(static each => each))
                await RunAsync(writer, step);
        })));
        Assert.That(await SqlAnswers.AnswerAsync(reader, "select max(n), sum(n) from t"), Is.EqualTo("max integer|sum bigint\n240|0"));
    }

    [TestCase("alter table t add check (n < 3)", "", "ERROR 23514")]
    [TestCase("alter table t rename n to m", "", "ERROR 42703")]
    [TestCase("revoke update on t from clerk", "", "ERROR 42501")]
    [TestCase("", "begin read only", "ERROR 25006")]
    [TestCase("", "reset role; begin; alter table t add check (n < 3); set role clerk", "ERROR 23514")]
    public async Task A_cached_plan_obeys_schema_privilege_and_read_only_changes(string byAnother, string own, string answer)
    {
        const string Change = "update t set n = n + 1 where id = 1";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection owner = await node.Sql.OpenConnectionAsync(), clerk = await node.Sql.OpenConnectionAsync();
        await RunAsync(owner,
            "create table t (id int primary key, n int); insert into t values (1, 0); create role clerk; grant all on t to clerk");
        foreach (string text in new[] { "set role clerk", Change, Change })
            await RunAsync(clerk, text);
        await RunAsync(own.Length > 0 ? clerk : owner, byAnother + own);
        Assert.That(await SqlAnswers.AnswerAsync(clerk, Change), Is.EqualTo(answer));
    }

    [TestCase("delete from parent where id = 2", "ERROR 23503", TestName = "An insert waits for the delete of its parent")]
    [TestCase("truncate child", "1 rows", TestName = "An insert waits for a locked table and uses its new definition")]
    public async Task A_cached_insert_waits_for_a_conflicting_transaction(string first, string answer)
    {
        const string Insert = "insert into child values ($1, $1)";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection holder = await node.Sql.OpenConnectionAsync(), waiter = await node.Sql.OpenConnectionAsync();
        await RunAsync(holder, """
            create table parent (id int primary key); insert into parent values (1), (2);
            create table child (id int primary key, parent int references parent)
            """);
        Assert.That(await SqlAnswers.AnswerAsync(waiter, Insert, 1), Is.EqualTo("1 rows"));
        await RunAsync(holder, $"begin; {first}");
        await RunAsync(waiter, "begin");
        Task<string> inserting = SqlAnswers.AnswerAsync(waiter, Insert, 2);
        await RunAsync(holder, "commit");
        Assert.That(await inserting, Is.EqualTo(answer));
        Assert.That(await SqlAnswers.AnswerAsync(waiter, "commit"), Is.EqualTo("done"));
    }

    [Test]
    public async Task A_restarted_statement_does_not_see_the_writes_of_its_first_attempt()
    {
        const string Delete = "delete from parent where id = $1";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection holder = await node.Sql.OpenConnectionAsync(), waiter = await node.Sql.OpenConnectionAsync();
        await RunAsync(holder, """
            create table parent (id int primary key); insert into parent values (1), (2);
            create table child (id int primary key, parent int references parent on delete cascade, n int); insert into child values (7, 2, 0)
            """);
        Assert.That(await SqlAnswers.AnswerAsync(waiter, Delete, 1), Is.EqualTo("1 rows"));
        await RunAsync(holder, "begin; update child set n = 1 where id = 7");
        await RunAsync(waiter, "begin");
        Task<string> deleting = SqlAnswers.AnswerAsync(waiter, Delete, 2);
        await RunAsync(holder, "commit");
        Assert.That(await deleting, Is.EqualTo("1 rows"));
        await RunAsync(waiter, "commit");
        Assert.That(await SqlAnswers.AnswerAsync(holder, "select count(*) from child"), Is.EqualTo("count bigint\n0"));
    }

    [Test]
    public async Task DML_inside_a_function_does_not_advance_the_snapshot_of_its_caller()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection holder = await node.Sql.OpenConnectionAsync(), caller = await node.Sql.OpenConnectionAsync();
        await RunAsync(holder, """
            create table counts (id int primary key, n int); insert into counts values (1, 0);
            create table seen (id int primary key, n int); insert into seen values (1, 0);
            create function bump(k int) returns int language sql as 'update counts set n = n + 1 where id = k returning id'
            """);
        await RunAsync(holder, "begin; update counts set n = 5 where id = 1; update seen set n = 5 where id = 1");
        await RunAsync(caller, "begin");
        Task<string> calling = SqlAnswers.AnswerAsync(
            caller, "select a.n = (select b.n from seen b where b.id = a.k) as same from (select n, bump(id) as k from seen where id = 1) a");
        await RunAsync(holder, "commit");
        Assert.That(await calling, Is.EqualTo("same boolean\nt"));
    }

    private static async Task<int> RunAsync(ShardForgeConnection connection, string text)
    {
        await using ShardForgeCommand command = new(text, connection);
        return await command.ExecuteNonQueryAsync();
    }
}
