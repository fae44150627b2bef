using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>Tests names and rows that are spelled out in literals and casts. The expected results are PostgreSQL's.</summary>
public sealed class StoredNameTests
{
    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("""
            create role reader; create schema s; create table s.t (a int); create type s.e as enum ('a'); create sequence s.q;
            create function s.f() returns int return 1; grant usage on s.q to reader; create table "order" (); create table "a-b" ();
            create table numbered (n int default nextval('s.q') check ('s.t'::regclass is not null)); grant all on numbered to reader;
            create view named as select 's.t'::regclass; grant select on named to reader;
            create function g() returns regclass return 's.t'::regclass
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [TestCase("create cast (c as int) with function f; create index on t ((x::int)); drop cast (c as int) cascade")]
    [TestCase("create function ok(t) returns bool return true; alter table t add check (ok(t)); alter table t alter n type numeric")]
    [TestCase("create function shrink(x c) returns c language plpgsql as 'begin alter type c drop attribute b; return x; end';"
        + "select shrink((1, 2))")]
    [TestCase("create function kind(int) returns text immutable language plpgsql as 'begin return pg_typeof($1); end';"
        + "create table k as select 1 as n; create index on k (kind(n))")]
    [TestCase("create domain d as int; create table k as select 1::d; create index on k (((-d)::d)); alter domain d add check (value > 0)")]
    public async Task A_change_that_a_definition_or_variable_cannot_follow_is_refused(string statements)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync(
            "create type c as (a int, b int); create table t (x c, n int); create function f(c) returns int immutable return 1");

        Assert.That(await node.RunAsync(statements).StateAsync(), Is.EqualTo("0A000"));
    }

    [TestCase("select 's.t'::regclass", "42501")]
    [TestCase("select 's.t'::text::regclass", "42501")]
    [TestCase("select to_regclass('s.missing')", "42501")]
    [TestCase("select 's.e'::regtype", "42501")]
    [TestCase("select to_regtype('s.e')", "42501")]
    [TestCase("select 's.f'::regproc", "42501")]
    [TestCase("select to_regprocedure('s.f()')", "42501")]
    [TestCase("select nextval('s.q')", "42501")]
    [TestCase("select has_table_privilege('s.t', 'select')", "42501")]
    [TestCase("select 's'::regnamespace, 'pg_catalog.pg_class'::regclass, 'public.numbered'::regclass", "done")]
    [TestCase("insert into numbered default values; table named; select g(), pg_get_viewdef('named')", "done")]
    public async Task A_name_in_a_string_needs_usage_on_its_schema_unless_it_is_stored(string statement, string expected) =>
        Assert.That(await _node.RunAsync($"set role reader; {statement}").StateAsync(), Is.EqualTo(expected));

    [TestCase("'Mi x'::regclass", "42602")]
    [TestCase("''::regclass", "42602")]
    [TestCase("'s.'::regclass", "42602")]
    [TestCase("'\"t'::regclass", "42602")]
    [TestCase("'Mi x'::regproc", "42602")]
    [TestCase("'a.b'::regnamespace", "42602")]
    [TestCase("to_regclass('Mi x'), to_regproc('s.'), to_regnamespace('a.b')", "done")]
    [TestCase("to_regclass('a.b.c')", "0A000")]
    [TestCase("to_regclass('a.b.c.d')", "42601")]
    [TestCase("'Order'::regclass, 'a-b'::regclass, ' S . \"t\" '::regclass, (current_database() || '.s.t')::regclass", "done")]
    public async Task A_name_in_a_string_is_split_at_its_dots(string value, string expected) =>
        Assert.That(await _node.RunAsync($"select {value}").StateAsync(), Is.EqualTo(expected));

    [Test]
    public async Task A_view_that_casts_to_a_row_type_follows_its_columns()
    {
        await _node.RunAsync("""
            create table r (a int, b text); create type pair as (a int);
            create view v as select row(1, 'a')::r::text x, '(2,b)'::r::text y, '{"(3,c)"}'::r[]::text z, row(4)::pair::text p
            """);
        Assert.That(await _node.RunAsync("alter table r add c int; alter type pair add attribute b int; table v"),
            Is.EqualTo("(1,a,)|(2,b,)|{\"(3,c,)\"}|(4,)"));
        Assert.That(await _node.RunAsync("alter table r drop a; alter table r rename to renamed; table v"),
            Is.EqualTo("(a,)|(b,)|{\"(c,)\"}|(4,)"));
    }
}
