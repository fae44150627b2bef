using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests which DDL of two open transactions runs in parallel, and which waits. Each test has schemas of its own.</summary>
public sealed class ParallelDdlTests
{
    private const string Objects = """
        create type mood as enum ('sad'); create domain feeling as mood; create domain amount as int;
        create function f(int) returns int immutable return $1; create table t (id int primary key, a int, b int);
        insert into t values (1, 1, 1)
        """;

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [Test]
    public async Task Migrations_in_separate_schemas_do_not_wait_for_each_other()
    {
        (string left, string right) = (await CreateSchemaAsync(), await CreateSchemaAsync());
        await using ShardForgeConnection one = await BeginAsync(0, left), other = await BeginAsync(1, right);
        foreach (string step in (string[])
        [
            "comment on column t.b is 'old'", "alter table t drop b", "commit; begin", "alter type mood rename value 'sad' to 'fine'",
            "alter domain amount set not null", "create table u (m feeling default 'fine', n int default f(1))",
            "alter function f rename to g", "drop function g cascade", "drop type mood cascade", "alter schema # rename to #_old",
            "create schema #", "drop schema #_old cascade", "commit",
        ])
        {
            await one.RunAsync(step.Replace("#", left, StringComparison.Ordinal));
            await other.RunAsync(step.Replace("#", right, StringComparison.Ordinal));
        }

        Assert.That(await _cluster[2].RunAsync($"select count(*) from pg_namespace where nspname ~ '{left}|{right}'"), Is.EqualTo("2"));
    }

    [TestCase("create table u (m mood[])", "drop type mood", "2BP01", "drop domain feeling")]
    [TestCase("create table u (n int check (n::amount > 0))", "drop domain amount", "2BP01")]
    [TestCase("create function g(amount) returns int return 1", "drop domain amount", "2BP01")]
    [TestCase("create index on t (f(a))", "drop function f", "2BP01")]
    [TestCase("create view v as select f(1)", "alter function f rename to g", "done")]
    [TestCase("create table u (m feeling default 'sad')", "alter type mood rename value 'sad' to 'fine'", "done")]
    [TestCase("create table u as select null::amount n", "alter domain amount set not null", "23502")]
    [TestCase("create table public.#_u (m mood)", "drop schema # cascade", "done")]
    [TestCase("create table u ()", "alter schema # rename to #_new", "done")]
    [TestCase("drop domain amount", "create table u (n amount)", "42704")]
    [TestCase("drop function f", "create view v as select f(1)", "42883")]
    [TestCase("drop function f", "comment on function f is 'gone'", "42883")]
    [TestCase("drop schema # cascade", "create table #.t ()", "3F000")]
    [TestCase("drop schema # cascade", "create type #.other as enum ()", "3F000")]
    public async Task Ddl_waits_for_an_object_that_it_shares_with_another_transaction(
        string first, string second, string expected, string setUp = "select 1")
    {
        string schema = await CreateSchemaAsync(setUp);
        await using ShardForgeConnection holder = await BeginAsync(0, schema), waiter = await BeginAsync(1, schema);
        (int holding, int waiting) = (await holder.PidAsync(), await waiter.PidAsync());
        await holder.RunAsync(first.Replace("#", schema, StringComparison.Ordinal));
        Task<string> outcome = waiter.RunAsync($"{second.Replace("#", schema, StringComparison.Ordinal)}; commit").StateAsync();
        await _cluster[2].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");

        Assert.That(await outcome, Is.EqualTo(expected));
        await waiter.RunAsync("rollback");
    }

    [Test]
    public async Task Two_transactions_build_indexes_on_one_table_in_parallel([Values(10, 3_000)] int rows, [Values] bool firstEndsFirst)
    {
        string schema = await CreateSchemaAsync($"insert into t select i, i, i from generate_series(2, {rows}) i");
        await using ShardForgeConnection one = await BeginAsync(0, schema), other = await BeginAsync(1, schema);
        await Task.WhenAll(one.RunAsync("create unique index by_a on t (a)"), other.RunAsync("savepoint s; create index by_b on t (b)"));
        await one.RunAsync("create index by_both on t (a, b)");
        (ShardForgeConnection early, ShardForgeConnection late) = firstEndsFirst ? (one, other) : (other, one);
        await early.RunAsync("commit");
        await late.RunAsync("savepoint s; alter table t add c int; rollback to s; insert into t values (0, 0, 0); commit");
        await late.RunAsync("alter table t add c int default 7; create index by_c on t (c); update t set a = -a, b = -b where id < 5");

        Assert.That(await late.RunAsync($"select indexname from pg_indexes where schemaname = '{schema}' order by 1"),
            Is.EqualTo("by_a by_b by_both by_c t_pkey"));
        await _cluster[2].AssertIndexesAgreeAsync();
    }

    [TestCase("create index on t (b)", "alter table t drop b")]
    [TestCase("create index on t (b)", "create index on t (a)")]
    [TestCase("alter table t drop b", "create index on t (b)")]
    public async Task A_conflicting_index_fails_the_commit_if_a_lock_is_lost(string first, string second)
    {
        string schema = await CreateSchemaAsync();
        await using ShardForgeConnection session = await BeginAsync(0, schema);
        await session.RunAsync(first);
        session.Session.TableLocks.ReleaseSince(mark: 0);
        await _cluster[1].RunAsync($"set search_path = {schema}; {second}");

        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    private async Task<string> CreateSchemaAsync(string more = "select 1")
    {
        string schema = $"s{Guid.NewGuid():N}";
        await _cluster[0].RunAsync($"create schema {schema}; set search_path = {schema}; {Objects}; {more}");
        return schema;
    }

    private async Task<ShardForgeConnection> BeginAsync(int node, string schema)
    {
        ShardForgeConnection session = await _cluster[node].OpenAsync($"set search_path = {schema}");
        await session.RunAsync("begin");
        return session;
    }
}
