using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>Which error or notice a statement reports when several apply.</summary>
public sealed class ReportedErrorTests
{
    [TestCase("select * from looped", "42P17")]
    [TestCase("insert into looped values (1)", "42P17")]
    [TestCase("select missing from closed", "42703")]
    [TestCase("select * from closed, missing", "42P01")]
    [TestCase("select * from closed", "42501")]
    [TestCase("update closed set n = 1", "42501")]
    [TestCase("with x as (delete from closed) select 1", "42501")]
    public async Task A_mistake_in_a_statement_comes_before_a_missing_privilege(string statement, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create table closed (n int); create table looped (n int); alter table looped enable row level security;
            create policy itself on looped using (n in (select n from looped)); create role guest; set role guest
            """);

        Assert.That(await connection.RunAsync(statement).StateAsync(), Is.EqualTo(state));
    }

    [TestCase("select length(polqual) from pg_policy", "0A000")]
    [TestCase("select 1 from pg_attrdef where adbin like '%FUNCEXPR%'", "0A000")]
    [TestCase("select abs(polqual) from pg_policy", "42883")]
    [TestCase("select head(stavalues1) from pg_statistic", "42804")]
    [TestCase("select same(stavalues1) from pg_statistic", "0A000")]
    public async Task A_catalog_column_of_an_internal_type_is_no_ordinary_argument(string statement, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create function head(list anyarray) returns anyelement language plpgsql as 'begin return list[1]; end';
            create function same(list anyarray) returns anyarray language plpgsql as 'begin return list; end'
            """);

        Assert.That(await connection.RunAsync(statement).StateAsync(), Is.EqualTo(state));
    }

    // A database that has only tables and views takes a shorter path.
    [TestCase("create function unrelated() returns int return 1")]
    [TestCase("select")]
    public async Task A_cascade_does_not_list_the_partitions_of_a_table_that_it_drops(string before)
    {
        await using Wire.WireNode node = await Wire.WireNode.OpenAsync();
        await node.ExecuteAsync($"""
            {before};
            create schema old; create table old.events (n int) partition by list (n);
            create table old.first partition of old.events for values in (1); create table rest partition of old.events default
            """);
        await using NpgsqlConnection connection = new(node.ConnectionString().ToString());
        await connection.OpenAsync();
        List<string> notices = [];
        connection.Notice += (_, each) => notices.Add(each.Notice.MessageText);
        await using NpgsqlCommand command = new("drop schema old cascade", connection);

        await command.ExecuteNonQueryAsync();

        Assert.That(notices, Is.EqualTo(["drop cascades to table old.events"]));
    }
}
