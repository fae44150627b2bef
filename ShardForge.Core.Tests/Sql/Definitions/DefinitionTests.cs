using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

public sealed class DefinitionTests
{
    [TestCase("insert into t values (1, 2, '[5,6)')")]
    [TestCase("insert into t values (2, 1, '[5,6)')")]
    [TestCase("insert into t values (2, 2, '[1,6)')")]
    [TestCase("insert into t values (1, 1, '[1,2)') on conflict do nothing")]
    public async Task A_conflict_in_an_index_that_is_not_ready_is_refused_as_not_supported(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (a int primary key, b int unique, r int4range, exclude using gist (r with &&))");
        await node.RunAsync("insert into t values (1, 1, '[1,2)')");
        await node.RunAsync("update pg_index set indisready = false where indrelid = 't'::regclass");
        Assert.That(await SqlCalls.StateAsync(node.RunAsync(statement)), Is.EqualTo("0A000"));
    }
}
