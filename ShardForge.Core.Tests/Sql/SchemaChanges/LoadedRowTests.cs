using ShardForge.Sql;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Rows that are loaded in bulk behave like any others for the rest of their transaction.</summary>
[Spread]
[Category("Slow")]
public sealed class LoadedRowTests
{
    private const string Load = "insert into t select i, i, repeat('x', 2500 + 20000 * (i % 50 = 0)::int) from generate_series";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await _node.RunAsync("""
            create table t (id int primary key, u int unique, body text); create index on t using gin ((array[u, length(body)]));
            create index on t (length(body)) include (u) where u % 2 = 0; insert into t values (1, 1), (-1, -1)
            """);
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase($"delete from t where id > 40; {Load}(41, 200) i", "200|20100")]
    [TestCase($"update t set id = -id, u = -u; {Load}(1, 150) i", "300|0")]
    [TestCase($"savepoint s; delete from t; {Load}(100, 300) i; rollback to s", "150|11325")]
    [TestCase($"savepoint s; {Load}(151, 300) i; rollback to s; {Load}(151, 290) i", "290|42195")]
    [TestCase($"savepoint s; {Load}(151, 300) i; rollback to s; insert into t values (200, 200)", "151|11525")]
    [TestCase($"savepoint s; truncate t; {Load}(1, 300) i; rollback to s", "150|11325")]
    [TestCase($"savepoint s; {Load}(151, 300) i; create index on t (u, id); rollback to s; create index on t (u, id)", "150|11325")]
    [TestCase($"savepoint s; create index on t (u, id); {Load}(151, 300) i; rollback to s", "150|11325")]
    [TestCase($"alter table t alter u type int8; savepoint s; {Load}(151, 300) i; rollback to s", "150|11325")]
    [TestCase($"do $$ begin {Load}(151, 300) i; {Load}(300, 450) i; exception when unique_violation then {Load}(151, 290) i; end $$",
        "290|42195")]
    [TestCase("insert into t select -id, -u, body from t", "300|0")]
    [TestCase("insert into t values (0, 50) on conflict (u) do update set id = 0, body = 'y'", "150|11275")]
    public async Task Later_changes_and_rollbacks_leave_exactly_the_entries_and_chunks_of_the_remaining_rows(string then, string sums)
    {
        const string Sums = "select count(*), sum(id) from t";
        Assert.That(await _node.RunAsync($"begin; truncate t; {Load}(1, 150) i; {then}; commit; {Sums}"), Is.EqualTo(sums));
        await _node.Changes().Dropped.SweepAllAsync(default);
        Assert.That(await _node.RunAsync(Sums), Is.EqualTo(sums));
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task Loaded_children_find_loaded_parents_and_no_others([Values("read committed", "repeatable read")] string level)
    {
        await using ShardForgeConnection session = await _node.OpenAsync($"""
            begin isolation level {level}; truncate t; {Load}(1, 150) i; savepoint s; {Load}(151, 300) i; rollback to s;
            create table c (id int references t on delete cascade, u int references t (u) on delete cascade, body text); savepoint s
            """);
        const string Children = "insert into c select i, least(i + 1, 150), repeat('x', 2500) from generate_series";
        Assert.That(await session.RunAsync($"{Children}(1, 151) i").StateAsync(), Is.EqualTo("23503"));
        await session.RunAsync($"rollback to s; {Children}(1, 150) i; delete from t where id = 9; commit");
        Assert.That(await _node.RunAsync("select count(*), sum(id) from c"), Is.EqualTo("148|11308"));
    }
}
