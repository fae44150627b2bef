using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A deferrable primary key stays unique beside other sessions, although its rows are stored under a hidden key.</summary>
[Spread]
public sealed class DeferrablePrimaryKeyTests
{
    [Category("Slow")]
    [TestCase("insert into t values (3)", "insert into t values (3)", "23505", "1 2 3")]
    [TestCase("insert into t values (3)", "begin; set constraints all deferred; insert into t values (3); commit", "23505", "1 2 3")]
    [TestCase("insert into t values (3)", "update t set id = id + 1 where id < 3", "23505", "1 2 3")]
    [TestCase("delete from t where id = 2", "insert into t values (2)", "done", "1 2")]
    [TestCase("delete from t where id = 2", "begin; set constraints all deferred; insert into t values (2); commit", "done", "1 2")]
    [TestCase("update t set id = 3 where id = 2", "insert into t values (2)", "done", "1 2 3")]
    [TestCase("update t set id = id where id = 2", "insert into t values (2)", "23505", "1 2")]
    [TestCase("update t set id = 3 - id", "update t set id = id + 1", "done", "2 3")]
    public async Task The_second_writer_of_a_key_waits_for_the_first(string first, string second, string state, string keys)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync("create table t (id int primary key deferrable); insert into t values (1), (2)");
        await using ShardForgeConnection holder = await node.OpenAsync($"begin; {first}");

        Assert.That(await node.RunAfterCommitOfAsync(holder, second).StateAsync(), Is.EqualTo(state));
        Assert.That(await node.RunAsync("select string_agg(id::text, ' ' order by id) from t"), Is.EqualTo(keys));
    }

    [TestCase("1", "23505")]
    [TestCase("null", "23502")]
    public async Task Adding_the_key_waits_for_a_writer_and_finds_its_row(string id, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync("create table t (id int); insert into t values (1)");
        await using ShardForgeConnection holder = await node.OpenAsync($"begin; insert into t values ({id})");

        Assert.That(await node.RunAfterCommitOfAsync(holder, "alter table t add primary key (id) deferrable").StateAsync(),
            Is.EqualTo(state));
    }
}
