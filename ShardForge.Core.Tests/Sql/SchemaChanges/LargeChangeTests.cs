using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Storage;
using ShardForge.Tests.Cluster.Chaos;
using ShardForge.Tests.Replication;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests tables that are many times larger than a transaction's write limit, and long-running transactions.</summary>
[Spread]
public sealed class LargeChangeTests
{
    private const string Rows = "select i, i % 7, repeat('x', 60) || i from generate_series";

    private static readonly ShardForgeConfig s_small = new()
    {
        Durable = false,
        ShardCount = 2,
        Limits = Limits.Default with { TransactionBytesMax = 64 * 1024, ValueBytesMax = 16 * 1024 },
    };

    [Test]
    public async Task A_table_is_loaded_keyed_indexed_and_rewritten([Values("", "read committed", "serializable")] string level)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await using ShardForgeConnection session = await node.OpenAsync(level.Length == 0 ? "select" : $"begin isolation level {level}");
        foreach (string statement in (string[])[
            $"create table t (id, a, b) as {Rows}(1, 3000) i", "alter table t add primary key (id)", "delete from t where id = 2",
            "create unique index on t (b)", "alter table t alter a type text, add c serial", "update t set b = 'y' where id = 1", "commit"])
            await session.RunAsync(statement);

        Assert.That(await node.RunAsync("select count(*), count(distinct c), max(a), max(b) from t"), Is.EqualTo("2999|2999|6|y"));
        await node.AssertIndexesAgreeAsync();
        await node.UntilSweptAsync();
    }

    [Test]
    public async Task Loaded_rows_are_private_and_are_discarded_by_rollback([Values("read committed", "serializable")] string level)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await node.RunAsync("create table t (id int primary key, a int, b text unique); insert into t values (0)");
        await node.RunAsync($"begin; truncate t; insert into t {Rows}(1, 1000) i; select count(*) from t; rollback");
        await using ShardForgeConnection session = await node.OpenAsync($"""
            begin isolation level {level}; truncate t; insert into t values (-1);
            savepoint s; insert into t {Rows}(1, 1500) i; update t set a = 9 where id = 5; rollback to s;
            insert into t {Rows}(1, 1000) i; savepoint s
            """);
        Assert.That(await session.RunAsync($"insert into t {Rows}(3000, 1000, -1) i").StateAsync(), Is.EqualTo("23505"));
        Assert.That(await node.RunAsync("select id from t"), Is.EqualTo("0"));
        await session.RunAsync("rollback to s; commit");

        await node.UntilSweptAsync();
        Assert.That(await node.RunAsync("select count(*), min(id), max(id), max(a) from t"), Is.EqualTo("1001|-1|1000|6"));
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task An_oversized_load_reports_the_limit_and_a_working_alternative()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        await node.RunAsync("create table t (id int primary key, a int, b text)");
        const string Load = $"insert into t {Rows}(1, 3000) i";
        ShardForgeSqlException refusal = (await Assert.ThrowsAsync<ShardForgeSqlException>(() => node.RunAsync(Load)))!;

        Assert.That(refusal.SqlState, Is.EqualTo("54000"));
        Assert.That(refusal.Message, Does.Contain("Limits.TransactionBytesMax"));
        Assert.That(refusal.Hint, Does.Contain("truncated"));
        Assert.That(await node.RunAsync($"truncate t; {Load}; select count(*) from t"), Is.EqualTo("3000"));
    }

    [Test]
    public async Task A_function_sees_the_rows_that_it_has_loaded()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small);
        Assert.That(await node.RunAsync($"""
            create table t (id int primary key, a int, b text);
            create function fill() returns bigint language sql as $$ insert into t {Rows}(1, 1000) i; select count(*) from t $$;
            select fill()
            """), Is.EqualTo("1000"));
    }

    [Test]
    public async Task A_duplicate_key_is_found_after_its_first_occurrence_was_sorted_and_written()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            s_small with { Limits = s_small.Limits with { StatementBytesMax = 1024 * 1024 } });
        await node.RunAsync("create table t as select repeat('x', 1100) || i % 1500 as b from generate_series(0, 1500) i");
        Assert.That(await node.RunAsync("alter table t add primary key (b)").StateAsync(), Is.EqualTo("23505"));
    }

    [TestCase("", "3000|4501500|1")]
    [TestCase("insert into t (id, a) values (null, 0)", "23502")]
    [TestCase("insert into t (id, a) values (7, 0)", "23505")]
    public async Task A_primary_key_is_added_to_rows_of_every_stored_shape(string last, string result)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            s_small with { Limits = Limits.Default with { StatementBytesMax = 1024 * 1024 } });
        await node.RunAsync("""
            create table t (gone int, id int, a int, b text, twice int generated always as (2 * id) stored); create index on t (a, b);
            insert into t select 1, i * 7 % 3001, i, repeat('x', 300) from generate_series(1, 3000) i;
            alter table t drop gone, add late int default 5, add big text
            """);
        await node.RunAsync($"update t set big = repeat('y', 17000) where id = 9; {last}");

        string outcome = await node.RunAsync("alter table t add primary key (id)").StateAsync();
        Assert.That(outcome != "done" ? outcome
            : await node.RunAsync("select count(*), sum(id), count(big) from t where twice = 2 * id and late = 5"), Is.EqualTo(result));
        Assert.That(await node.RunAsync("select big = repeat('y', 17000) from t where id = 9"), Is.EqualTo("t"));
        await node.AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task An_index_waits_for_a_slow_shard_as_long_as_other_statements_do()
    {
        TimeSpan timeout = TimeSpan.FromSeconds(3);
        HookedEngineFactory engines = new(StorageEngines.InMemory());
        await using ShardForgeCluster node =
            await ShardForgeCluster.OpenAsync(s_small with { StorageEngine = engines, OperationTimeout = timeout });
        await node.RunAsync($"create table t (id, a, b) as {Rows}(1, 1500) i");
        Task? stall = null;
        node.Changes().OnPhase = phase =>
        {
            if (phase == RebuildPhase.Loading)
                stall = Task.Delay(timeout * 1.2);
            return Task.CompletedTask;
        };
        engines.BeforeWrite = () => stall is null ? default : new ValueTask(stall);
        await node.RunAsync("create unique index on t (b)");
        Assert.That(stall?.IsCompleted, Is.True);
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task An_autocommit_query_keeps_its_snapshot_as_long_as_a_transaction_would()
    {
        JumpingTime clock = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { TimeProvider = clock });
        await node.RunAsync($"begin; create table t (id int primary key, a int, b text); insert into t {Rows}(1, 3000) i; commit");
        await using ShardForgeConnection session = await node.OpenAsync("select 1");
        await using ShardForgeCommand command = new("select * from t order by id", session) { CommandTimeout = 0 };
        await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
        Assert.That(await reader.ReadAsync(), Is.True);

        clock.JumpMonotonic(TimeSpan.FromMinutes(20));
        Assert.That(node.Node.Transactions.Snapshots.Review().OldestAge, Is.GreaterThanOrEqualTo(TimeSpan.FromMinutes(20)));
    }

    [TestCase("default", "select", "done")]
    [TestCase("'5min'", "select", "25P04")]
    [TestCase("'1h'", "select", "done")]
    [TestCase("'1h'", "create index on t (a)", "40001")]
    public async Task The_transaction_lifetime_follows_its_setting(string timeout, string meanwhile, string state)
    {
        JumpingTime clock = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { TimeProvider = clock });
        await node.RunAsync("create table t (id int primary key, a int)");
        await using ShardForgeConnection session = await node.OpenAsync($"set transaction_timeout = {timeout}");
        await session.RunAsync("begin; insert into t select generate_series(1, 9)");
        clock.JumpMonotonic(TimeSpan.FromMinutes(20));
        clock.JumpWall(TimeSpan.FromMinutes(20));
        if (state == "40001")
            await session.LoseLocksAsync();
        await node.RunAsync(meanwhile);
        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo(state));
    }
}
