using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Tests the limits of columns that have the row type of a table. <c>RowTypes.txt</c> has PostgreSQL's answers.</summary>
public sealed class StoredRowTypeTests
{
    private const string Objects = """
        create table t (id int primary key, name text); create type pair as (item t, n int);
        create table history (id int primary key, p pair); insert into history values (1, row(row(1, 'a'), 2))
        """;

    [TestCase("alter table t drop column name")]
    [TestCase("alter table t alter column name type varchar(3)")]
    [TestCase("create table other (r pg_roles)")]
    [TestCase("create temp table own (n int); create table other (r own)")]
    public async Task What_would_make_stored_rows_unreadable_is_refused(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync(Objects);

        Assert.That(await node.RunAsync(statement).StateAsync(), Is.EqualTo("0A000"));
        Assert.That(await node.RunAsync("select ((p).item).name from history"), Is.EqualTo("a"));
    }

    [TestCase("create table r (a int)", "alter table r add b int")]
    [TestCase("create view r as select 1 as a", "create or replace view r as select 1 as a, 2 as b")]
    public async Task A_row_type_gains_no_field_while_a_default_lists_its_fields(string create, string widen)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync($"{create}; create table t (id int); insert into t values (1); alter table t add item r default '(5)'");

        Assert.That(await node.RunAsync(widen).StateAsync(), Is.EqualTo("0A000"));
        await node.RunAsync($"alter table t alter item drop default; {widen}");
        Assert.That(await node.RunAsync("select item::text from t"), Is.EqualTo("(5,)"));
    }

    [Test]
    public async Task Stored_rows_are_read_after_a_restart()
    {
        using TempFolder folder = new();
        ShardForgeConfig config = new() { ShardCount = 2, DataDirectory = folder };
        await using (ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config))
            await first.RunAsync($"{Objects}; alter table t add column more int; alter table t rename column name to title");
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);

        Assert.That(await node.RunAsync("select ((p).item).title || p::text from history"), Is.EqualTo("a(\"(1,a,)\",2)"));
    }
}
