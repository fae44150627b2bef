using ShardForge.Metadata;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>SQL that a released build accepted keeps its meaning, and such a build can write to every table during an upgrade.</summary>
public sealed class ReleasedSqlTests
{
    [TestCase("select trunc('1.5')", "1")]
    [TestCase("create domain money as numeric(19, 4); select '1.2345'::money::text", "1.2345")]
    [TestCase("create table t (m text default '1'::money::text); create domain money as int; insert into t default values returning m",
        "$1.00")]
    [TestCase("create type point as (x int, y int, z int); select ('(1,2,3)'::point).z", "3")]
    [TestCase("select age('2000-01-01') > '20 years'", "t")]
    public async Task A_new_built_in_type_changes_no_statement(string statements, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { ShardCount = 2 });
        string answer = "";
        foreach (string statement in statements.Split("; "))
            answer = await node.RunAsync(statement);

        Assert.That(answer, Is.EqualTo(expected));
    }

    [TestCase("select $1 from t where id = $1::int")]
    [TestCase("select $1::text from t where id = $1")]
    public async Task A_parameter_with_conflicting_uses_has_the_type_of_its_condition(string query)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync($"create table t (id int); prepare q as {query}");

        Assert.That(await session.RunAsync("select parameter_types::text from pg_prepared_statements"), Is.EqualTo("{integer}"));
    }

    [TestCase("(ARRAY[value] <@ '{1}')", "array[value] <@ '{1}'", false, true)]
    [TestCase("(ARRAY[value] <@ '{1}')", "array[value] <@ '{1}'", true, false)]
    [TestCase("(ARRAY[value] <@ '{1}')", "array[value] <@ '{2}'", false, false)]
    [TestCase("(((value)[1])[2] > 0)", "value[1][2] > 0", true, true)]
    [TestCase("(((value)[1 : 2])[1] IS NULL)", "(value[1:2])[1] is null", false, false)]
    public void A_released_check_equals_a_new_one_of_the_same_meaning(string stored, string written, bool hasArrayDomains, bool expected)
    {
        Expression check = ((SelectBody)((Query)SqlParser.Parse($"select {written}")[0].Statement).Body).Items[0].Value;

        Assert.That(StoredSpelling.AreSame(stored, ExpressionText.Write(check), hasArrayDomains), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_table_outside_the_search_path_references_itself_by_its_unqualified_name()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { ShardCount = 2 });
        await node.RunAsync("create schema app; create table app.tree (id int primary key, parent int references tree)");

        Assert.That(await node.RunAsync("insert into app.tree values (1, 2)").StateAsync(), Is.EqualTo("23503"));
    }

    [Category("Slow")]
    [TestCase("create table u (id text default pg_current_xact_id()::text)", "0A000")]
    [TestCase("create table u (mac text check (mac::macaddr is not null))", "0A000")]
    [TestCase("create table u (body text check (length(to_tsvector('simple', body)) > 0))", "0A000")]
    [TestCase("create table u (id int primary key deferrable)", "0A000")]
    [TestCase("create index on t (undeclared(a))", "0A000")]
    [TestCase("create index on t (declared(a))", "done")]
    [TestCase("create index on t (queried(a))", "0A000")]
    [TestCase("create index on t (a) where wrapped(a) > 0", "0A000")]
    [TestCase("create index on t (countdown(a))", "0A000")]
    [TestCase("create index on t (declared(declared(a)))", "done")]
    [TestCase("create table u (a int, b int generated always as (queried(a)) stored)", "0A000")]
    [TestCase("create table u (a int default queried(1) check (queried(a) > 0))", "done")]
    [TestCase("create table u (a text check (words(a) > 0))", "0A000")]
    [TestCase("create domain d as int check (queried(value) > 0)", "0A000")]
    [TestCase("create domain d as int default queried(1) check (undeclared(value) > 0)", "done")]
    [TestCase("create domain d as text default pg_current_xact_id()::text", "0A000")]
    [TestCase("create domain d as text; alter domain d add check (value::macaddr is not null)", "0A000")]
    [TestCase("create index on t (declared(a)); create or replace function declared(i int) returns int immutable return (select i)",
        "0A000")]
    [TestCase("create index on t (declared(a)); create or replace function declared(i int) returns int immutable return 1 + i", "done")]
    [TestCase("create index on t (declared(a)); alter function declared stable", "0A000")]
    [TestCase("create table u (money int check (money > 0), tsquery int default undeclared(1))", "done")]
    [TestCase("create table u (a int check (int4larger(a, 1) > 0))", "0A000")]
    [TestCase("create table u (a int default pg_trigger_depth())", "0A000")]
    [TestCase("create table u (a int default hashtext('a'))", "done")]
    [TestCase("create table u (a point)", "0A000")]
    [TestCase("create table u (a text check (a is not json))", "0A000")]
    [TestCase("create table u (a json default json_array(1))", "0A000")]
    [TestCase("create table u (a jsonb check (jsonb_array_element(a, 0) is null))", "0A000")]
    [TestCase("create table u (a jsonb default jsonb_insert('[]', '{0}', '1'))", "done")]
    [TestCase("create table u (a int4range check (isempty(multirange(a))))", "0A000")]
    [TestCase("create table u (a timestamptz, b timestamp generated always as (a) stored)", "0A000")]
    [TestCase("create table u (a timestamptz, b timestamptz generated always as (date_trunc('day', a, 'UTC')) stored)", "0A000")]
    [TestCase("create table u (a timestamptz); create index on u (date_trunc('day', a, 'UTC'))", "0A000")]
    [TestCase("create table u (a int, check (u.* is not null))", "0A000")]
    [TestCase("create table u (a int, b text generated always as (a + 1) stored)", "done")]
    [TestCase("create type r as range (subtype = uuid)", "0A000")]
    [TestCase("create rule r as on insert to t do instead nothing", "0A000")]
    [TestCase("create event trigger e on sql_drop execute function on_event()", "0A000")]
    [TestCase("create table u (item t)", "0A000")]
    [TestCase("create table u (a int); alter table u add items t[]", "0A000")]
    [TestCase("create type pair as (item t, n int)", "0A000")]
    [TestCase("create domain d as t", "0A000")]
    [TestCase("create function roles() returns setof pg_roles language sql as 'select * from pg_roles'", "0A000")]
    [TestCase("create function items() returns setof t language sql as 'select * from t'", "done")]
    [TestCase("create domain d as int[]; create table u (a d[])", "0A000")]
    [TestCase("create domain d as int[]; create view v as select cardinality(array['{1}'::d])", "0A000")]
    [TestCase("create table u (a int[] check ((a[2:3])[1] > 0))", "0A000")]
    [TestCase("create table u (a int[] check (a[2][1] > 0))", "done")]
    [TestCase("create table u (a int[]); create index on u ((a::text[]))", "0A000")]
    public async Task What_older_nodes_cannot_evaluate_is_refused_during_an_upgrade(string statement, string expected)
    {
        await using ShardForgeCluster node = await OpenBesideOlderNodeAsync();

        Assert.That(await node.RunAsync(statement).StateAsync(), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_column_in_collation_C_maps_case_as_older_nodes_do_during_an_upgrade()
    {
        await using ShardForgeCluster node = await OpenBesideOlderNodeAsync();
        await node.RunAsync("create table u (name text collate \"C\")");

        Assert.That(await node.RunAsync("insert into u values ('Ä') returning lower(name)"), Is.EqualTo("ä"));
    }

    [Test]
    public async Task An_update_of_pgcrypto_adds_the_password_functions_after_an_upgrade()
    {
        await using ShardForgeCluster node = await OpenBesideOlderNodeAsync();
        await node.RunAsync("create extension pgcrypto");
        Assert.That(await node.RunAsync("select gen_salt('bf')").StateAsync(), Is.EqualTo("42883"));
        Assert.That(await node.RunAsync("alter extension pgcrypto update").StateAsync(), Is.EqualTo("0A000"));

        node.Node.Transactions.Features = ClusterFeatures.All;
        await node.RunAsync("alter extension pgcrypto update");
        await node.RunAsync("alter extension pgcrypto update");

        Assert.That(await node.RunAsync("select length(crypt('a', gen_salt('bf', 4)))"), Is.EqualTo("60"));
    }

    private static async Task<ShardForgeCluster> OpenBesideOlderNodeAsync()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { ShardCount = 2 });
        await node.RunAsync("""
            create table t (a int); create function on_event() returns event_trigger language plpgsql as 'begin end';
            create function undeclared(i int) returns int return i + 1; create function declared(i int) returns int immutable return i + 1;
            create function queried(i int) returns int immutable return (select i);
            create function wrapped(i int) returns int immutable return queried(i);
            create function countdown(i int) returns int immutable language sql
                as 'select case when i > 0 then public.countdown(i - 1) else 0 end';
            create function words(t text) returns int immutable language sql as 'select length(to_tsvector(''simple'', t))'
            """);
        Func<int> older = static () => FeatureLevels.Namespaces;
        node.Node.Transactions.Features = new ClusterFeatures(older, older, static (_, _) => new(false));
        return node;
    }
}
