using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Tests indexes whose expressions name the row type of a table, which the catalog needs while it is being built.</summary>
public sealed class RowTypeIndexTests
{
    private const string Objects = """
        create table t (id int primary key, b text); insert into t values (1, 'a');
        create function whole(t) returns text language sql immutable as 'select $1.b';
        create function inside(int) returns text immutable return (row($1, 'x')::t).b
        """;

    [TestCase("((row(id, b)::t))")]
    [TestCase("(((row(id, b)::t).b))")]
    [TestCase("(whole(t))")]
    [TestCase("(id) where whole(t) = 'a'")]
    [TestCase("(id) where t is not null")]
    public async Task An_index_on_a_whole_row_is_refused(string index)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync(Objects);

        Assert.That(await node.RunAsync($"create index on t {index}").StateAsync(), Is.EqualTo("0A000"));
        Assert.That(await node.RunAsync("select count(*) from pg_index where indrelid = 't'::regclass"), Is.EqualTo("1"));
    }

    [Test]
    public async Task An_index_can_call_a_function_that_uses_a_row_type()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync($"{Objects}; create index i on t (inside(id)); insert into t values (2, 'b')");

        Assert.That(await node.RunAsync("select atttypid = 'text'::regtype from pg_attribute where attrelid = 'i'::regclass"),
            Is.EqualTo("t"));
        Assert.That(await node.RunAsync("select id from t where inside(id) = 'x' order by id"), Is.EqualTo("1 2"));
        await node.RunAsync("drop index i; drop table t cascade");
    }
}
