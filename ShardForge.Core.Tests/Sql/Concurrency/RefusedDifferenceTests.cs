using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>What would give another answer than in PostgreSQL is refused, and its harmless neighbours are not.</summary>
public sealed class RefusedDifferenceTests() : SchemaPerTestFixture("""
    create table t (id int primary key, writer bigint default txid_current()); insert into t values (1);
    create domain list as int[]; create domain d as int;
    create function setting() returns text language plpgsql stable as $$ begin return current_setting('app.x', true); end $$;
    create view v as select id, current_setting('app.x', true) as direct, setting(), now()::text as shown from t;
    create function opened(inout c refcursor) language plpgsql as $$ begin open c for delete from t returning id; end $$;
    create function wrap(anyelement) returns anyarray language plpgsql as $$ begin return array[$1]; end $$;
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
    [TestCase("select set_config('app.x', 'a', true), direct from v")]
    [TestCase("select set_config('App.X', 'a', true), setting from (table v) s")]
    [TestCase("select set_config('timezone', 'Asia/Tokyo', true), shown from v")]
    [TestCase("select array['{1}'::list]")]
    [TestCase("select array(select '{1}'::list)")]
    [TestCase("select wrap('{1}'::list)")]
    [TestCase("select opened('c')")]
    [TestCase("begin; select opened('c'); close c; commit")]
    [TestCase("begin; select opened('c'); table t")]
    [TestCase("create index on t ((id::d + 1)); alter domain d add check (value > 1)")]
    [TestCase("create index on t (id) where id::d > 0; alter domain d add check (value > 1) not valid")]
    [TestCase("create index on t (entered(id)); alter domain d add check (value > 1)")]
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
    [TestCase("begin; do $$ begin perform opened('c'); end $$; fetch c; commit")]
    [TestCase("begin; savepoint s; do $$ begin perform opened('c'); end $$; rollback to s; select id from t; commit")]
    [TestCase("create index on t ((id::d + 1)); alter domain d add check (value > 0); delete from t returning id")]
    public async Task Runs(string text)
    {
        await using ShardForgeConnection session = await OpenAsync(1);

        Assert.That(await session.RunAsync(text), Is.EqualTo("1"));
    }
}
