using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Text;

public sealed class CitextTests
{
    [Test]
    public async Task A_view_that_a_restore_creates_without_a_search_path_keeps_its_meaning_and_its_type()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create extension citext; create table t (name citext); insert into t values ('ANN'), ('Bob')");

        await node.RunAsync("set search_path = ''; create view public.v as select nullif(name, 'ann') as name from public.t");

        Assert.That(await node.RunAsync("select string_agg(name, ',') from v where name in ('ann', 'bob')"), Is.EqualTo("Bob"));
    }

    [Test]
    public async Task Npgsql_finds_the_type_and_sends_it_in_binary_form()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.Cluster.RunAsync(
            "create extension citext; create table t (name citext primary key, tags citext[]); insert into t values ('Ann', '{Red}')");
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString());
        await using NpgsqlCommand query = source.CreateCommand("select name, tags from t where name = $1 and tags @> $2");
        query.Parameters.Add(new NpgsqlParameter { Value = "ANN", DataTypeName = "citext" });
        query.Parameters.Add(new NpgsqlParameter { Value = (string[])["red"], DataTypeName = "citext[]" });

        await using NpgsqlDataReader reader = await query.ExecuteReaderAsync();

        Assert.That(await reader.ReadAsync(), Is.True);
        Assert.That(new[] { reader[0], reader[1] }, Is.EqualTo(new object[] { "Ann", (string[])["Red"] }));
    }

    [Test]
    public async Task The_text_of_a_view_means_the_same_without_the_search_path()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create extension citext; create table t (a citext); insert into t values ('Ab');
            create view v as select a = ('a' || 'B')::citext as one, a not like 'a!%' escape '!' as two, a in ('x', 'AB') as three,
                a not in (select 'aB'::citext) as four, a = any ('{ab}') and a between 'aa' and 'ac' as five from t;
            set search_path = ''
            """);

        string text = await connection.RunAsync("select pg_get_viewdef('public.v'::regclass)");

        Assert.That(await connection.RunAsync(text), Is.EqualTo(await connection.RunAsync("table public.v")), text);
    }

    [Test]
    public async Task The_text_of_a_policy_with_a_subquery_means_the_same_without_the_search_path()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create extension citext; create table m (a citext); insert into m values ('AB');
            create table s (a citext); insert into s values ('Ab');
            create policy p on s using (a = 'aB' and a in (select a from m where a like 'ab') and not a <> 'ab');
            alter table s rename to t; set search_path = ''
            """);

        string text = await connection.RunAsync("select pg_get_expr(polqual, polrelid) from pg_policy");

        Assert.That(await connection.RunAsync($"select count(*) from public.t where {text}"), Is.EqualTo("1"), text);
    }

    [Test]
    public async Task A_standard_function_body_does_not_depend_on_the_search_path_of_its_caller()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync(
            "create extension citext; create function f(a citext) returns int return (a = 'A')::int; set search_path = ''");

        Assert.That(await connection.RunAsync("select public.f('a')"), Is.EqualTo("1"));
    }

    // The printer has no form for IS JSON, so these conditions are shown from their stored text.
    [TestCase("alter table t add check (a = 'A' and b::text is json)", "pg_get_constraintdef(oid) from pg_constraint where contype = 'c'")]
    [TestCase("create index i on t (a) where a = 'A' and a::text is json", "pg_get_indexdef('public.i'::regclass)")]
    [TestCase("create function f(a citext) returns bool return a = 'A'", "pg_get_function_sqlbody('public.f'::regproc)")]
    [TestCase("create procedure f() begin atomic select 1; delete from t where a = 'A'; end", "pg_get_functiondef('public.f'::regproc)")]
    public async Task A_dumped_definition_names_the_schema_of_its_operators(string definition, string query)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync(
            $"create extension citext; create table t (a citext, b int[]); {definition}; set search_path = ''");

        Assert.That(await connection.RunAsync($"select {query}"), Does.Contain("((a) OPERATOR(public.=) ('A'))"));
    }
}
