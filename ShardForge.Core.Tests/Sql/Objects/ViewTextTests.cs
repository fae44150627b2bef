using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>The text of <c>pg_get_viewdef</c>. A slash stands for a line break. The deparsed texts are those of PostgreSQL 16.</summary>
public sealed class ViewTextTests
{
    private const string Schema = """
        create schema stock; create table stock.bins (item int, "Place" text);
        create table items (id int primary key, name text, price numeric(8, 2));
        create function twice(int) returns int immutable language sql as 'select 2 * $1'
        """;

    [TestCase("v as select * from items", false, " SELECT id,/    name,/    price/   FROM items;")]
    [TestCase("v (a, name) as select i.id, name from only items i", false, " SELECT id AS a,/    name/   FROM ONLY items i;")]
    [TestCase("v as select 1, 'x' as s, now()", false, " SELECT 1 AS \"?column?\",/    'x'::text AS s,/    now() AS now;")]
    [TestCase("v as select twice(id) from items where name like 'a%' and price > 0", false,
        " SELECT twice(id) AS twice/   FROM items/  WHERE ((name ~~ 'a%'::text) AND (price > (0)::numeric));")]
    [TestCase("v as select name collate \"C\" from items where id = any (array[1, 2])", true,
        " SELECT name COLLATE \"C\" AS name/   FROM items/  WHERE id = ANY (ARRAY[1, 2]);")]
    [TestCase("v as select name, b.* from items left join stock.bins b on item = id", true,
        " SELECT items.name,/    b.item,/    b.\"Place\"/   FROM items/     LEFT JOIN stock.bins b ON b.item = items.id;")]
    [TestCase("v as select 1 + 1 as a, null::varchar(3) as b, 'stock'::regnamespace::oid as c", true,
        " SELECT 1 + 1 AS a,/    NULL::character varying(3) AS b,/    'stock'::regnamespace::oid AS c;")]
    public async Task A_simple_view_is_deparsed(string view, bool isPretty, string text) =>
        Assert.That(await PrintAsync($"create view {view}", isPretty), Is.EqualTo(text));

    [Test]
    public async Task The_text_follows_renames_and_leaves_out_new_columns() => Assert.That(await PrintAsync("""
        create view v as select * from items where name <> ''; alter table items rename name to title;
        alter table items add name int; set search_path = ''
        """, isPretty: true), Is.EqualTo(" SELECT id,/    title AS name,/    price/   FROM public.items/  WHERE title <> ''::text;"));

    [TestCase("select rank() over () from public.items")]
    [TestCase("select null as a union select 1")]
    [TestCase("select name as id from public.items order by items.id")]
    [TestCase("select 2 as a, id from public.items order by a")]
    public async Task A_view_that_would_lose_something_is_shown_as_written(string query) =>
        Assert.That(await PrintAsync($"create view v as {query}", isPretty: false), Is.EqualTo($" {query};"));

    [Category("Slow")]
    [TestCase("select t.*, count(*) from t left join c using (a) group by t.a")]
    [TestCase("select *, (a + b) * 2 as q from t where exists (select * from c) order by b")]
    [TestCase("select public.t.* from public.t where exists (select)")]
    [TestCase("select a, b c1, a + b as s from t x where exists (select) order by s, c1 limit 1")]
    [TestCase("select * from t x (p) where exists (select)")]
    [TestCase("select *, to_json(t)::text, row(t.*)::text from t where exists (select)")]
    [TestCase("select * from all_rows() with ordinality")]
    [TestCase("select a, b, m from all_rows() join c using (a) order by b")]
    [TestCase("select (all_rows()).*, 5 as k")]
    [TestCase("select (x).b, 5 as k from (select t as x from t) s")]
    [TestCase("with q as (table t) select * from (table q)")]
    [TestCase("select * from t natural join c")]
    [TestCase("select b, m from (select * from t, c) s")]
    [TestCase("select (t).b, 5 as k from t where exists (select)")]
    [TestCase("select (t).*, 5 as k from t")]
    [TestCase("select * from all_rows() x (a, b)")]
    [TestCase("select * from all_rows() natural join t")]
    [TestCase("select * from rows from (all_rows(), generate_series(1, 2)) with ordinality x (p)")]
    [TestCase("select * from t full join c using (a), (select 1 as k) y where exists (select t.*)")]
    [TestCase("select t.*, count(*) from t natural left join c group by t.a")]
    [TestCase("select * from (all_rows() join c using (a)) j (p, q, r)")]
    [TestCase("select row((all_rows()).*)::text as x, (a, b)::t::text as y, '(1,2)'::t::text as z from t where exists (select)")]
    public async Task The_text_gives_an_equal_view_after_columns_were_added_and_renamed(string query)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync($"""
            create table t (a int primary key, b int); insert into t values (1, 2), (2, 1); create table c as select 1 as a, 7 as m;
            create function all_rows() returns setof t language sql as 'select * from t';
            create view plain as {query}; create view named (one, two) as {query}
            """);
        foreach (string change in (string[])["add m int default 9", "rename b to renamed", "add b int"])
        {
            await connection.RunAsync($"alter table t {change}");
            foreach (string view in (string[])["plain", "named"])
            {
                string text = await connection.RunAsync($"select pg_get_viewdef('{view}')");
                await connection.RunAsync($"create view restored as {text}");
                Assert.That(await DescribeAsync("restored"), Is.EqualTo(await DescribeAsync(view)), text);
                await connection.RunAsync("drop view restored");
            }
        }

        Task<string> DescribeAsync(string view) => connection.RunAsync(
            $"select json_agg(v order by v)::text || pg_relation_is_updatable('{view}', false) from {view} v");
    }

    [Test]
    public async Task A_materialized_view_is_printed_with_its_renamed_columns() => Assert.That(
        await PrintAsync("create materialized view v as select id from items; alter materialized view v rename id to n", isPretty: false),
        Is.EqualTo(" SELECT id AS n/   FROM items;"));

    private static async Task<string> PrintAsync(string definition, bool isPretty)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync($"{Schema}; {definition}");
        return await connection.RunAsync($"select replace(pg_get_viewdef('public.v'::regclass, {isPretty}), chr(10), '/')");
    }
}
