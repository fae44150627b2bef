using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>What would give another answer than in PostgreSQL is refused, and its harmless neighbours are not.</summary>
public sealed class RefusedDifferenceTests() : SchemaPerTestFixture("""
    create table t (id int primary key, writer bigint default txid_current()); insert into t values (1);
    create domain list as int[]; create domain d as int;
    create function setting() returns text language plpgsql stable as $$ begin return current_setting('app.x', true); end $$;
    create function changed() returns text language plpgsql as $$ begin return set_config('app.x', 'a', true); end $$;
    create function moved(c refcursor) returns void language plpgsql stable as $$ begin move c; end $$;
    create view v as select id, current_setting('app.x', true) as direct, setting(), now()::text as shown from t;
    create function entered(int) returns int language plpgsql immutable set search_path from current as $$ begin return $1::d; end $$
    """)
{
    [TestCase("select from t where xmin::text::bigint = writer")]
    [TestCase("select from t where xmin::text = any (array[writer::text])")]
    [TestCase("select from (select xmin::text::bigint as mark, writer from t) s where writer % 4294967296 = mark")]
    [TestCase("do 'declare own text := txid_current() % 4294967296; begin perform from t where xmin::text = own; end'")]
    [TestCase("select from t where xmin::text::bigint > 1000")]
    [TestCase("select from t order by xmin::text::bigint desc")]
    [TestCase("select max(xmin::text::bigint) from t")]
    [TestCase("select txid_status(xmin::text::bigint) from t")]
    [TestCase("create index on t ((id::d + 1)); alter domain d add check (value > 1)")]
    [TestCase("create index on t (id) where id::d > 0; alter domain d add check (value > 1) not valid")]
    [TestCase("create index on t (entered(id)); alter domain d add check (value > 1)")]
    [TestCase("select from t where concat('', xmin) = txid_current()::text")]
    [TestCase("create view own as select from t where xmin::text::bigint + 0 = writer; table own")]
    [TestCase("create index on t (writer); select from t a, t b where a.xmin::text::bigint = b.writer")]
    [TestCase("select from t order by writer, xmin::text::bigint")]
    [TestCase("select from t a, t b order by a.id, b.xmin::text::bigint")]
    [TestCase("do 'declare c refcursor; begin open c for delete from t returning id; perform moved(c); end'")]
    [TestCase("do 'declare c refcursor; begin create temp table o (); open c for delete from t returning 1; "
        + "alter table o rename to t; move c; end'")]
    [TestCase("alter table t enable row level security; "
        + "do 'declare c refcursor; begin open c for delete from t returning id; set local role pg_write_all_data; move c; end'")]
    [TestCase("select max(xmin::text::bigint) over () from t")]
    [TestCase("select from t order by greatest(0, xmin::text::bigint)")]
    [TestCase("select max(case when id > 0 then xmin::text::bigint end) from t")]
    public async Task Is_refused(string text)
    {
        await using ShardForgeConnection session = await OpenAsync(1);

        Assert.That(await session.RunAsync(text).StateAsync(), Is.EqualTo("0A000"));
    }

    [TestCase("select id from t where xmin::text = (select xmin::text from t) and xmin::text::bigint > 0 and xmin::text <> '12'")]
    [TestCase("select a.id from t a join t b on a.xmin = b.xmin order by a.xmin::text")]
    [TestCase("select count(*) from (select direct, set_config('app.x', 'a', true), id from v) s")]
    [TestCase("select count(*) from (select set_config('app.y', 'a', true), * from v) s")]
    [TestCase("select cardinality(array['{1}'::list]::int[])")]
    [TestCase("create index on t ((id::d + 1)); alter domain d add check (value > 0); delete from t returning id")]
    [TestCase("select id from t where xmin::text::bigint <> (id & 4294967295) and xmin::text::bigint > '0'")]
    [TestCase("select id from (select id, xmin::text::bigint as mark from t) s order by id, mark")]
    [TestCase("select id from t group by id having max(xmin::text::bigint) > 0")]
    [TestCase("select count(*) from (select changed(), e from (select current_setting('server_encoding') e) i) s")]
    [TestCase("select count(*) from (select set_config('timezone', 'UTC', true), e from (select concat(id, '') e from t) i) s")]
    [TestCase("select to_json(array(select '{1,2}'::list)) -> 0 ->> 0")]
    [TestCase("select sign(max(xmin::text::bigint)) from t where id = 1 and xmin::text::bigint % 10 < 10")]
    [TestCase("select sign(max(xmin::text::bigint) over (partition by id)) from t")]
    [TestCase("select (to_json(array['{1,2}'::list, '{}'::list, null::list])::text = '[[1,2],[],null]')::int")]
    [TestCase("alter table t alter writer set not null, add unique (writer); select id from t order by writer, xmin::text::bigint")]
    [TestCase("select max(case xmin::text::bigint when 0 then 0::bigint else 1 end) from t")]
    public async Task Runs(string text)
    {
        await using ShardForgeConnection session = await OpenAsync(1);

        Assert.That(await session.RunAsync(text), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_stored_xmin_is_found_by_its_index()
    {
        await using ShardForgeConnection session = await OpenAsync(1, """
            create table history (mark bigint primary key); insert into history select generate_series(1, 5000); analyze history
            """);

        Assert.That(await session.RunAsync("explain select from t join history on mark = t.xmin::text::bigint where id = 1"),
            Does.Not.Contain("Seq Scan"));
    }
}
