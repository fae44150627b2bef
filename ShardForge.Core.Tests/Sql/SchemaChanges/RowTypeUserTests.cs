namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests changes of a table whose row type an expression of another table uses.</summary>
public sealed class RowTypeUserTests
{
    [TestCase("default (row(1, 2)::t).b", "alter table t drop a", "0A000")]
    [TestCase("default (row(1, 2)::t).b", "alter table t alter a type text", "0A000")]
    [TestCase("default (row(1, 2)::t).b", "alter table t add c int", "0A000")]
    [TestCase("default (row(1, 2)::t).b", "drop table t", "2BP01")]
    [TestCase("default (jsonb_populate_record(null::t, '{\"b\": 2}')).b", "alter table t add c int", "done")]
    [TestCase("default 2 references t (b)", "alter table t drop a", "done")]
    public async Task A_change_that_the_expression_cannot_follow_is_refused(string clause, string change, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"create table t (a int, b int unique); insert into t values (1, 2); create table o (n int {clause})");

        Assert.That(await node.RunAsync(change).StateAsync(), Is.EqualTo(expected));
        Assert.That(await node.RunAsync("insert into o default values returning n"), Is.EqualTo("2"));
    }
}
