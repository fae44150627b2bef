using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

public sealed class StatementTests
{
    [Test]
    public async Task Expressions_of_a_snapshot_are_printed_after_another_session_has_changed_them()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table whole (k int) partition by list (k); create table part partition of whole for values in (1)");
        await using ShardForgeConnection dump = await node.OpenAsync("begin isolation level repeatable read; select 1");
        await node.RunAsync("alter table whole detach partition part");

        Assert.That(await dump.RunAsync("select pg_get_expr(relpartbound, oid) from pg_class where relname = 'part'"),
            Is.EqualTo("FOR VALUES IN (1)"));
    }

    [Category("Slow")]
    [TestCase("update pg_database set datallowconn = false")]
    [TestCase("delete from pg_catalog.pg_enum")]
    [TestCase("create index on t (lookup(id))")]
    [TestCase("grant execute on function pg_sleep(float8) to public")]
    [TestCase("create domain d int; create function lookup(d) returns int return 1; select lookup(1::d)")]
    [TestCase("select xmlconcat('<?xml version=\"1.1\"?><a/>', '<b/>')")]
    [TestCase("select hash_array(array[1])")]
    [TestCase("explain (generic_plan) select 1")]
    public async Task Statement_that_only_PostgreSQL_accepts_is_refused_as_unsupported(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, "create table t (id int)");
        await SqlAnswers.AnswerAsync(connection, "create function lookup(int) returns int immutable language sql as 'select id from t'");

        Assert.That(await SqlAnswers.AnswerAsync(connection, statement), Does.Contain("0A000"));
    }
}
