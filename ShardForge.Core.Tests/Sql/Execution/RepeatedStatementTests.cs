using Microsoft.Extensions.Time.Testing;
using ShardForge.Sql;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Repeated statements take fast paths, which must see every change that the general path sees.</summary>
[Spread]
public sealed class RepeatedStatementTests
{
    [Test]
    public async Task A_primary_key_lookup_sees_row_and_schema_changes_on_every_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection writer = await cluster[0].Sql.OpenConnectionAsync();
        (string Change, string Answer)[] steps =
        [
            ("create table t (id int primary key, a int); insert into t values (1, 10)", "id integer|a integer\n1|10"),
            ("update t set a = 11", "id integer|a integer\n1|11"),
            ("alter table t add b int default 5", "id integer|a integer|b integer\n1|11|5"),
            ("truncate t; insert into t values (1, 12, 6)", "id integer|a integer|b integer\n1|12|6"),
            ("drop table t", "ERROR 42P01"),
        ];
        foreach ((string change, string answer) in steps)
        {
            await RunAsync(writer, change);
            for (int i = 0; i < 6; i++)
            {
                await using ShardForgeConnection reader = await cluster[i % 3].Sql.OpenConnectionAsync();
                Assert.That(await SqlAnswers.AnswerAsync(reader, "select * from t where id = 1"), Is.EqualTo(answer), change);
            }
        }
    }

    [Test]
    public async Task A_primary_key_lookup_in_a_transaction_sees_own_writes_and_schema_changes_on_every_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection other = await cluster[0].Sql.OpenConnectionAsync();
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection own = await cluster[node].Sql.OpenConnectionAsync();
            await RunAsync(other, "drop table if exists t; create table t (id int primary key, a int); insert into t values (1, 10)");
            (ShardForgeConnection By, string Change, string Answer)[] steps =
            [
                (own, "begin", "id integer|a integer\n1|10"),
                (other, "update t set a = a + 1 where id = 1", "id integer|a integer\n1|11"),
                (other, "alter table t add b int default 5", "id integer|a integer|b integer\n1|11|5"),
                (own, "update t set a = a + 1 where id = 1", "id integer|a integer|b integer\n1|12|5"),
                (own, "update t set a = a + 1 where id = 1", "id integer|a integer|b integer\n1|13|5"),
                (own, "delete from t where id = 1", "id integer|a integer|b integer"),
                (own, "rollback", "id integer|a integer|b integer\n1|11|5"),
            ];
            foreach ((ShardForgeConnection by, string change, string answer) in steps)
            {
                await RunAsync(by, change);
                for (int i = 0; i < 2; i++)
                    Assert.That(await SqlAnswers.AnswerAsync(own, "select * from t where id = 1"), Is.EqualTo(answer), $"{node}: {change}");
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_primary_key_lookup_sees_a_schema_change_while_other_sessions_on_its_node_load_the_catalog()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection writer = await cluster[0].Sql.OpenConnectionAsync();
        await RunAsync(writer, "create table t (id int primary key, c0 int); insert into t values (1, 0)");
        byte[] version = new CatalogReader().VersionKey;
        await using ShardForgeConnection reader = await cluster[(cluster.LeaderOf(version) + 1) % 3].Sql.OpenConnectionAsync();
        await using ShardForgeConnection changer = await cluster[cluster.LeaderOf(version)].Sql.OpenConnectionAsync();
        using CancellationTokenSource stop = new();
        Task[] others = [.. Enumerable.Range(0, 8).Select(_ => Task.Run(async () =>
        {
            await using ShardForgeConnection connection = await reader.Source.OpenConnectionAsync();
            while (!stop.IsCancellationRequested)
                await RunAsync(connection, "select * from t where id = 1");
        }))];
        try
        {
            cluster.DelayLinks(TimeSpan.FromMilliseconds(2));
            for (int i = 1; i <= 15; i++)
            {
                await RunAsync(changer, $"alter table t rename c{i - 1} to c{i}");
                Assert.That(await SqlAnswers.AnswerAsync(reader, "select * from t where id = 1"),
                    Is.EqualTo($"id integer|c{i} integer\n1|0"));
            }
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll(others);
        }
    }

    [Test]
    public async Task A_primary_key_lookup_evaluates_its_parameters_at_the_time_of_each_execution()
    {
        FakeTimeProvider time = new(new DateTimeOffset(2030, 1, 1, 23, 0, 0, TimeSpan.Zero));
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, TimeProvider = time });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (day date primary key, n int)");
        await RunAsync(connection, "insert into t values ('2030-01-01', 1), ('2030-01-02', 2)");
        await using ShardForgeCommand find = new("select n from t where day = @day", connection);
        find.Parameters.AddWithValue("day", "today");
        for (int i = 0; i < 3; i++)
            Assert.That(await find.ExecuteScalarAsync(), Is.EqualTo(1));
        time.AdjustTime(time.GetUtcNow().AddHours(2));
        Assert.That(await find.ExecuteScalarAsync(), Is.EqualTo(2));
    }

    [Test]
    public async Task A_primary_key_lookup_formats_its_values_with_the_current_session_settings()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync(), second = await node.Sql.OpenConnectionAsync();
        await RunAsync(first, "create table t (id int primary key, at timestamptz); insert into t values (1, '2030-01-01 12:00Z')");
        foreach ((string zone, string time) in ((string, string)[])[("UTC", "12:00:00+00"), ("Asia/Tokyo", "21:00:00+09")])
        {
            foreach (ShardForgeConnection connection in (ShardForgeConnection[])[first, second])
            {
                await RunAsync(connection, $"set time zone '{zone}'");
                Assert.That(await SqlAnswers.AnswerAsync(connection, "select at from t where id = 1"), Does.EndWith(time));
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Rows_merged_from_all_shards_are_ordered_when_keys_share_a_long_prefix([Values("asc", "desc")] string direction)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (name text primary key, n int)");
        await RunAsync(connection, "insert into t select 'a long beginning ' || i, i from generate_series(1000, 1999) i");
        string query = $"select n from t order by name {direction} limit 20";
        Assert.That(await SqlAnswers.AnswerAsync(connection, $"explain {query}"), Does.Not.Contain("Sort"));
        IEnumerable<int> all = Enumerable.Range(1_000, 1_000), first = (direction == "asc" ? all : all.Reverse()).Take(20);

        // Until the insert's locks are resolved, the scan sends requests to the shards. Repeat the query to cover the time after that too.
        for (int i = 0; i < 200; i++)
        {
            Assert.That(await SqlAnswers.AnswerAsync(connection, query), Is.EqualTo($"n integer\n{string.Join('\n', first)}"));
            await Task.Delay(1);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_frequently_searched_index_finds_both_old_and_new_rows()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (id int primary key, name text, n int); create index on t (name, n)");
        await RunAsync(connection, "insert into t select i, chr(1 + i % 3) || i, 50 - i from generate_series(1, 2500) i");
        await using ShardForgeCommand find = new("select id from t where name = @name and n = @n", connection);
        ShardForgeParameter name = find.Parameters.AddWithValue("name", ""), number = find.Parameters.AddWithValue("n", 0);
        for (int i = 1; i <= 2_600; i += i < 2_500 ? 3 + (i % 5) : 1)
        {
            (name.Value, number.Value) = ($"{(char)(1 + (i % 3))}{i}", 50 - i);
            if (i > 2_500)
            {
                Assert.That(await find.ExecuteScalarAsync(), Is.Null);
                await RunAsync(connection, $"insert into t values ({i}, chr({1 + (i % 3)}) || {i}, {50 - i}), (-{i}, null, null)");
            }

            Assert.That(await find.ExecuteScalarAsync(), Is.EqualTo(i));
        }
    }

    [Test]
    public async Task Rows_stay_locked_beyond_the_per_transaction_limit_of_key_locks([Values] bool isOvertaken)
    {
        await using ShardForgeCluster node =
            await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, Limits = new Limits { TransactionLocksMax = 8 } });
        await using ShardForgeConnection large = await node.Sql.OpenConnectionAsync(), small = await node.Sql.OpenConnectionAsync();
        await RunAsync(large, "create table t (id int primary key, n int); insert into t select i, 0 from generate_series(0, 100) i");
        await RunAsync(large, "begin; update t set n = n + 1 where id > 0");
        Task<string> other = SqlAnswers.AnswerAsync(small, $"update t set n = n + 1000 where id = 50 and {isOvertaken}");
        await RunAsync(large, "update t set n = n + 1 where id = 0");
        Assert.That(await SqlAnswers.AnswerAsync(large, "commit"), Is.EqualTo("done"));
        Assert.That(await other, Is.EqualTo(isOvertaken ? "1 rows" : "0 rows"));
        Assert.That(await SqlAnswers.AnswerAsync(small, "select sum(n) from t"), Is.EqualTo($"sum bigint\n{(isOvertaken ? 1101 : 101)}"));
    }

    [Test]
    public async Task An_autocommit_statement_waits_for_a_row_lock_until_lock_timeout()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection holder = await node.Sql.OpenConnectionAsync(), waiter = await node.Sql.OpenConnectionAsync();
        await RunAsync(holder, "create table t (id int primary key, n int); insert into t values (1, 0)");
        await RunAsync(holder, "begin; update t set n = 1 where id = 1");
        await RunAsync(waiter, "set lock_timeout = 50");
        Assert.That(await SqlAnswers.AnswerAsync(waiter, "update t set n = n + 10 where id = 1"), Is.EqualTo("ERROR 55P03"));
        Assert.That(await SqlAnswers.AnswerAsync(waiter, "select * from t for update"), Is.EqualTo("ERROR 55P03"));
        await RunAsync(waiter, "reset lock_timeout");
        Task<string> waiting = SqlAnswers.AnswerAsync(waiter, "update t set n = n + 10 where id = 1 returning n");
        await RunAsync(holder, "commit");
        Assert.That(await waiting, Is.EqualTo("n integer\n11"));
    }

    [Test]
    public async Task Result_rows_are_evaluated_even_if_the_caller_does_not_read_them()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        Assert.That(() => RunAsync(connection, "select 1 / (5000 - i) from generate_series(1, 5000) i"),
            Throws.TypeOf<ShardForgeSqlException>().With.Property("SqlState").EqualTo("22012"));
    }

    [TestCase(299, 1000, "23505")]
    [TestCase(1000, 299, "23505")]
    [TestCase(-1, 1000, "23505")]
    [TestCase(1000, -5, "23514")]
    public async Task Late_rows_of_a_long_load_get_the_same_constraint_checks_as_the_first(int id, int code, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (id int primary key, code int unique check (code >= 0)); insert into t values (-1, null)");
        await RunAsync(connection, "begin");
        await using ShardForgeCommand insert = new("insert into t values (@id, @code)", connection);
        ShardForgeParameter first = insert.Parameters.AddWithValue("id", 0), second = insert.Parameters.AddWithValue("code", 0);
        for (int i = 0; i < 300; i++)
        {
            if (i == 290)
                await RunAsync(connection, "savepoint s");
            (first.Value, second.Value) = (i, i);
            Assert.That(await insert.ExecuteNonQueryAsync(), Is.EqualTo(1));
        }

        (first.Value, second.Value) = (id, code);
        Assert.That(() => insert.ExecuteNonQueryAsync(), Throws.TypeOf<ShardForgeSqlException>().With.Property("SqlState").EqualTo(state));
        await RunAsync(connection, "rollback to s; commit");
        Assert.That(await SqlAnswers.AnswerAsync(connection, "select id from t where code >= 288 order by 1"), Is.EqualTo("id integer\n288\n289"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_load_that_lost_its_locks_fails_if_another_transaction_inserted_one_of_its_keys()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync(), second = await node.Sql.OpenConnectionAsync();
        await RunAsync(first, "create table t (id int primary key); create table other (id int primary key); insert into other values (0)");
        for (int start = 0; start < 20_000; start += 5_000)
        {
            await RunAsync(first, $"begin; insert into t select generate_series({start}, {start + 2_500})");
            await first.LoseLocksAsync();
            await RunAsync(second, $"insert into t values ({start + (start % 10_000 == 0 ? 4_000 : 300)})");

            // This update advances the snapshot past the other transaction's commit.
            await RunAsync(first, "update other set id = id");
            Assert.That(await SqlAnswers.AnswerAsync(first, "commit"), Is.EqualTo(start % 10_000 == 0 ? "done" : "ERROR 40001"));
        }

        Assert.That(await SqlAnswers.AnswerAsync(first, "select count(*) from t"), Is.EqualTo("count bigint\n5006"));
    }

    [Test]
    public async Task A_primary_key_lookup_leaks_no_value_from_the_previous_execution()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (id int primary key, a text, b int, c int); insert into t values (1, 'x', 5, 0), (2, null, null, 0)");
        await RunAsync(connection, "insert into t values (3, 'z', 7, 1)");
        foreach ((int id, string row) in new[] { (1, "\nx|5"), (1, "\nx|5"), (2, "\n-|-1"), (3, ""), (4, ""), (1, "\nx|5") })
        {
            Assert.That(await SqlAnswers.AnswerAsync(connection, "select coalesce(a, '-') a, coalesce(b, -1) b from t where id = $1 and c = 0", id),
                Is.EqualTo("a text|b integer" + row));
        }
    }

    [Test]
    public async Task A_primary_key_lookup_as_first_statement_fixes_the_isolation_level()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (id int primary key); insert into t values (1)");
        await using ShardForgeCommand query = new("select * from t where id = 1", connection);
        for (int i = 0; i < 3; i++)
        {
            await using ShardForgeDbTransaction transaction = await connection.BeginTransactionAsync();
            Assert.That(await query.ExecuteScalarAsync(), Is.EqualTo(1));
            Assert.That(await SqlAnswers.AnswerAsync(connection, "set transaction isolation level serializable"), Is.EqualTo("ERROR 25001"));
        }
    }

    [TestCase("1_000, 'abc', 1_0.5", "1000|abc|10.5")]
    [TestCase("1 + 1, 'a' || 'b', 2", "2|ab|2.0")]
    [TestCase("1, 'abc  ', 0.25", "1|abc|0.3")]
    [TestCase("1, '😀😀😀', '7'", "1|😀😀😀|7.0")]
    [TestCase("1, 'abcd', 0", "ERROR 22001")]
    [TestCase("3000000000, 'a', 0", "ERROR 22003")]
    public async Task Literals_in_a_values_list_are_coerced_to_their_column_types(string values, string answer)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await RunAsync(connection, "create table t (id int primary key, a varchar(3), b numeric(4, 1))");
        Assert.That(await SqlAnswers.AnswerAsync(connection, $"insert into t values (0, '', 0), ({values}) returning *"), Does.EndWith(answer));
    }

    private static async Task RunAsync(ShardForgeConnection connection, string text)
    {
        await using ShardForgeCommand command = new(text, connection);
        await command.ExecuteNonQueryAsync();
    }
}
