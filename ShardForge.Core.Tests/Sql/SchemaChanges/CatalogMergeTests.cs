using ShardForge.Sql;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Two DDL transactions that no lock keeps apart, because the first has lost its locks.</summary>
public sealed class CatalogMergeTests
{
    [TestCase("create table s.x ()", "drop schema s")]
    [TestCase("drop schema s", "create sequence s.x")]
    [TestCase("create function s.f() returns int return 1", "drop schema s")]
    [TestCase("create sequence x", "create view x as select 1")]
    [TestCase("create index x on t (a)", "create table x ()")]
    [TestCase("create table x () inherits (t)", "drop table t")]
    [TestCase("drop table t", "create view x as select a from t")]
    [TestCase("alter table t drop a", "create view x as select a from t")]
    [TestCase("alter table t alter a type bigint", "create view x as select a from t")]
    [TestCase("alter table t drop constraint uq", "create table x (u int references t (u))")]
    [TestCase("create table x (u int references t (u))", "alter table t drop constraint uq")]
    [TestCase("create table x partition of parted default", "drop table parted")]
    public async Task R43_Changes_that_do_not_fit_together_fail_the_later_commit(string first, string second)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create schema s; create table t (id int primary key, a int, u int constraint uq unique);
            create table parted (k int) partition by list (k)
            """);
        await using ShardForgeConnection session = await node.OpenAsync($"begin; {first}");
        await session.LoseLocksAsync();
        await node.RunAsync(second);
        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task R43_A_rollback_to_a_savepoint_keeps_what_was_merged_after_it()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync("begin; create table own (); select from own; savepoint s");
        await node.RunAsync("create table other (n int); insert into other values (1)");
        Assert.That(await session.RunAsync("create table undone (); select n from other; rollback to s; select n from other; commit"),
            Is.EqualTo("1 1"));
        Assert.That(await node.RunAsync("select tablename from pg_tables where schemaname = 'public' order by 1"), Is.EqualTo("other own"));
    }
}
