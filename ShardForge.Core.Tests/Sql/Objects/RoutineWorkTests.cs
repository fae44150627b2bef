using ShardForge.Sql;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>A statement with functions reads, locks and calls no more than its result needs.</summary>
public sealed class RoutineWorkTests() : SchemaPerTestFixture("""
    create table t (id int primary key, n int); insert into t select i, -i from generate_series(1, 1000) i; analyze t;
    create function above(low int) returns setof t stable language sql as 'select * from t where id > low';
    create function whole() returns setof t stable language sql as 'select json_populate_record(t, ''{}'') from t';
    create function total(int) returns bigint stable language plpgsql as 'begin return (select count(*) from t); end'
    """)
{
    [TestCase("select n from above(1) where id = 5", @"Key Lookup on t .*rows=1 loops=1\)")]
    [TestCase("select count(*) from above(length(current_user))", @"Call above[^>]* loops=1\)")]
    [TestCase("select (select count(*) from above(990) a where a.n > t.n) from t", @"Call above[^>]* loops=1\)")]
    [TestCase("select * from whole()", @"Call whole[^>]* loops=1\)")]
    [TestCase("select total(id) from t, set_config('a.b', '1', true) order by n limit 3", @"Call total[^>]* loops=3\)")]
    [TestCase("select (select count(*) from t b where b.n = a.id) from t a, set_config('a.b', a.id::text, true)",
        @"^(?!.*Seq Scan on t b[^>]* loops=\d\d).*Seq Scan on t b")]
    public async Task The_plan_repeats_no_work_for_each_row(string query, string pattern)
    {
        await using ShardForgeConnection session = await OpenAsync(0);

        Assert.That(await session.RunAsync($"explain analyze {query}"), Does.Match(pattern));
    }

    [Test]
    public async Task A_recursive_function_is_inlined_once_and_then_called()
    {
        await using ShardForgeConnection session = await OpenAsync(0, """
            create function down(n int) returns setof int stable language sql as
                'select n union all select case when n > 0 then (select max(d) from down(n - 1) d) end'
            """);

        Assert.That(await session.RunAsync("select * from down(3)"), Is.EqualTo("3 2"));
    }

    [TestCase("sql as 'select id from t order by id for update skip locked'")]
    [TestCase("sql as 'select id from t order by id limit 5 for update skip locked'")]
    [TestCase("plpgsql as 'begin select id into job from t order by id limit 5 for update skip locked; end'")]
    public async Task A_function_that_returns_one_row_locks_one(string body)
    {
        await using ShardForgeConnection first = await OpenAsync(0, $"create function take(out job int) language {body}");
        await using ShardForgeConnection second = await OpenAsync(1);

        Assert.That(await first.RunAsync("begin; select take()"), Is.EqualTo("1"));
        Assert.That(await second.RunAsync("select take()"), Is.EqualTo("2"));
    }
}
