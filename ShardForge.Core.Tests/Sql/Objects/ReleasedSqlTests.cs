using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>SQL that a released build accepted keeps its meaning.</summary>
public sealed class ReleasedSqlTests
{
    [TestCase("select trunc('1.5')", "1")]
    [TestCase("create table t (m text default '1'::money::text); create domain money as int; insert into t default values returning m",
        "$1.00")]
    [TestCase("select age('2000-01-01') > '20 years'", "t")]
    public async Task A_new_built_in_type_changes_no_statement(string statements, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        string answer = "";
        foreach (string statement in statements.Split("; "))
            answer = await node.RunAsync(statement);

        Assert.That(answer, Is.EqualTo(expected));
    }

    [Test]
    public async Task A_routine_from_before_the_upgrade_keeps_the_names_of_the_user_until_it_is_replaced()
    {
        const string Routines = """
            create or replace function plain() returns text language sql as $$select '1.25'::money::text$$;
            create or replace function lines() returns setof text stable language sql as $$select '1.25'::money::text$$;
            create or replace function block() returns text language plpgsql set work_mem = '8MB'
                as $$declare m money := '1.25'; begin return m::text || (uuidv7() = md5('own')::uuid); end$$
            """;
        const string Calls = "select plain(), l, block(), '1.25'::money::text from lines() l";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, InitialFeatureLevel = ShardForge.Metadata.FeatureLevels.BuiltInNamesFirst - 1 });
        await node.RunAsync("create domain money as numeric(12, 0); create function uuidv7() returns uuid return md5('own')::uuid");
        await node.RunAsync(Routines);
        await node.Admin.FinishUpgradeAsync();
        Assert.That(await node.RunAsync(Calls), Is.EqualTo("1|1|1true|$1.25"));

        await node.RunAsync(Routines);
        Assert.That(await node.RunAsync(Calls), Is.EqualTo("$1.25|$1.25|$1.25false|$1.25"));
    }

    [TestCase("select $1 from t where id = $1::int")]
    [TestCase("select $1::text from t where id = $1")]
    public async Task A_parameter_with_conflicting_uses_has_the_type_of_its_condition(string query)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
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
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync("create schema app; create table app.tree (id int primary key, parent int references tree)");

        Assert.That(await node.RunAsync("insert into app.tree values (1, 2)").StateAsync(), Is.EqualTo("23503"));
    }
}
