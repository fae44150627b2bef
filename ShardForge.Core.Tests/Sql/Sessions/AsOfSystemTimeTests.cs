using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A statement with AS OF SYSTEM TIME reads the past or is refused, and leaves no other statement in the past.</summary>
public sealed class AsOfSystemTimeTests
{
    private const string Past = "as of system time '-1 ms'";

    private WireNode _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await WireNode.OpenAsync();
        await _node.ExecuteAsync("create table t (n int)");
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase($"select * into saved from t {Past}")]
    [TestCase($"(select * into temp saved from t {Past}) limit 1")]
    [TestCase($"with w as (select * from t {Past}) select * into saved from w")]
    [TestCase($"create table saved as select * from t {Past}")]
    [TestCase($"insert into t select * from t {Past}")]
    [TestCase($"copy (select * from t {Past}) to stdout")]
    [TestCase($"explain analyze select * from t {Past}")]
    [TestCase($"prepare p as select * from t {Past}")]
    [TestCase($"declare c cursor with hold for select * from t {Past}")]
    [TestCase($"create view v as select * from t {Past}")]
    [TestCase($"begin read write {Past}")]
    [TestCase($"begin {Past} read write")]
    [TestCase($"create function f() returns int language sql as $$select n from t {Past}$$")]
    [TestCase($"set check_function_bodies = off; create function f() returns int language sql as $$select 1 from t {Past}$$;"
        + "select f()")]
    [TestCase($"do $$declare x int := (select n from t {Past}); begin end$$")]
    [TestCase($"do $$declare c cursor for select n from t {Past}; begin open c; end$$")]
    [TestCase($"do $$begin execute $q$select n from t {Past}$q$; end$$")]
    [TestCase($"select * from ts_stat($$select 'a'::tsvector from t {Past}$$)")]
    public async Task A_statement_that_cannot_read_the_past_is_refused(string statement)
    {
        await using ShardForgeConnection session = await _node.Cluster.Sql.OpenConnectionAsync();
        Assert.That(await SqlCalls.StateAsync(session.RunAsync(statement)), Is.EqualTo("0A000"));
        Assert.That(await session.RunAsync("show transaction_read_only"), Is.EqualTo("off"));
    }

    [Test]
    public async Task The_rest_of_a_batch_does_not_run_in_the_past([Values("select 2", "begin")] string next)
    {
        await using NpgsqlConnection client = await _node.Clients.OpenConnectionAsync();
        await using NpgsqlBatch batch = new(client) { BatchCommands = { new($"select 1 from pg_am {Past}"), new(next) } };
        await Assert.ThatAsync(
            () => batch.ExecuteNonQueryAsync(), Throws.InstanceOf<PostgresException>().With.Property("SqlState").EqualTo("25001"));
    }
}
