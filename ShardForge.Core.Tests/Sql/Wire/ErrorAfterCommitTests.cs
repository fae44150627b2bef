using System.Data.Common;
using ShardForge.Admin;
using ShardForge.Sql;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>No error that follows a commit tells the client to repeat it, and a result that cannot be sent is not committed.</summary>
public sealed class ErrorAfterCommitTests
{
    private const string Sleep = "select pg_sleep(600)", Commit = "begin; insert into t values (1); commit";
    private const string HasCommitted = "select count(*) = 1 from t";

    private static readonly string s_sync = Message("S", "");

    private static readonly Dictionary<string, string> s_batches = new()
    {
        ["simple"] = Query($"{Commit}; {Sleep}"),
        ["extended"] = string.Concat($"{Commit}; {Sleep}".Split(';').Select(static text => Execute(text))) + s_sync,
        ["without Sync"] = string.Concat(Commit.Split(';').Select(static text => Execute(text))),
        ["procedure"] = Query("do $$ begin insert into t values (1); commit; perform pg_sleep(600); end $$"),
    };

    [Test]
    public async Task A_stop_after_a_commit_in_a_batch_is_no_57P01(
        [Values("simple", "extended", "without Sync", "procedure")] string batch)
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with { StopTimeout = TimeSpan.FromSeconds(0.1) });
        await using ShardForgeConnection admin = await node.Cluster.Sql.OpenConnectionAsync();
        await admin.AskAsync("create table t (id int)");
        using RawClient client = await LogInAsync(node.Cluster), later = await LogInAsync(node.Cluster);
        await client.SendAsync(s_batches[batch]);
        await admin.UntilAsync(HasCommitted);
        await later.SendAsync(Query(Commit) + Query($"insert into t values (3); {Sleep}"));
        await later.ReadAsync();

        await node.Cluster.DisposeAsync();

        Assert.That(await client.ReadAsync(), Does.Contain("40003").And.Not.Contain("57P01").And.EndWith("<closed>"));
        Assert.That(await later.ReadAsync(), Does.Contain("57P01"), "the commit of an earlier batch does not count");
    }

    [Test]
    public async Task A_terminated_command_says_that_it_has_committed([Values] bool isOverWire)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using ShardForgeConnection admin = await node.Cluster.Sql.OpenConnectionAsync();
        await admin.AskAsync("create table t (id int)");
        await using DbConnection victim =
            isOverWire ? await node.Cluster.ConnectAsync() : await node.Cluster.Sql.OpenConnectionAsync();
        object? pid = await victim.AskAsync("select pg_backend_pid()");
        Task running = victim.AskAsync($"{Commit}; {Sleep}");
        await admin.UntilAsync(HasCommitted);

        // Only DROP DATABASE … FORCE ends a session in the node's process, and this is what it does.
        if (victim is ShardForgeConnection inProcess)
            inProcess.Session.Activity.Terminate();
        else
            await admin.AskAsync($"select pg_terminate_backend({pid})");

        Assert.That(await running.StateAsync(), Is.EqualTo("40003"));
    }

    [Test]
    public async Task An_error_of_a_later_statement_keeps_its_code()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using ShardForgeConnection inProcess = await node.Cluster.Sql.OpenConnectionAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        await inProcess.AskAsync("create table t (id int)");

        Assert.That(await inProcess.AskAsync($"{Commit}; select 1 / 0").StateAsync(), Is.EqualTo("22012"));
        await client.SendAsync(Query($"{Commit}; select 1 / 0"));
        Assert.That(await client.ReadAsync(), Does.Contain("22012").And.EndWith("ZI"));
    }

    [TestCase($"{Commit}; {Sleep}")]
    [TestCase("do $$ begin insert into t values (1); commit; perform pg_sleep(600); end $$")]
    public async Task A_cancellation_after_a_commit_is_not_transient(string batch)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using ShardForgeConnection admin = await node.Cluster.Sql.OpenConnectionAsync();
        await using ShardForgeConnection client = await node.Cluster.Sql.OpenConnectionAsync();
        await admin.AskAsync("create table t (id int)");
        await using DbCommand command = client.CreateCommand();
        command.CommandText = batch;
        Task running = command.ExecuteNonQueryAsync();
        await admin.UntilAsync(HasCommitted);

        command.Cancel();

        DbException error = (await Assert.CatchAsync<DbException>(() => running))!;
        Assert.That((error.SqlState, error.IsTransient), Is.EqualTo(("57014", false)));
        await client.AskAsync("set statement_timeout = 1");
        Assert.That((await Assert.CatchAsync<DbException>(() =>
            client.AskAsync(Sleep)))!.IsTransient, "the next command has committed nothing");
    }

    [TestCase("insert into t values (1) returning chr(8364)")]
    [TestCase("insert into t select generate_series(1, 3000) returning case id when 3000 then chr(8364) else lpad('', 500) end")]
    [TestCase("insert into t values (1) returning array[chr(8364)]")]
    [TestCase("insert into t values (1) returning id as U&\"\\20AC\"")]
    [TestCase("update t set id = 5 where id = 0 returning chr(8364)")]
    [TestCase("delete from t where id = 0 returning chr(8364)")]
    [TestCase("with added as (insert into t values (1) returning id) select chr(8364) from added")]
    [TestCase("select add()")]
    [TestCase("call add_and_tell(null)")]
    [TestCase("execute adding")]
    [TestCase("explain analyze insert into t select 1 from t as U&\"\\20AC\"")]
    [Category("Slow")]
    public async Task A_write_whose_result_cannot_be_encoded_is_rolled_back(string statement)
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Query("""
            create table t (id int primary key); insert into t values (0);
            create function add() returns text language sql as 'insert into t values (1) returning chr(8364)';
            create procedure add_and_tell(inout told text) language sql as 'insert into t values (1) returning chr(8364)';
            prepare adding as insert into t values (1) returning chr(8364);
            set client_encoding = latin1; set work_mem = '64kB'
            """));
        Assert.That(await client.ReadAsync(), Does.Not.Contain("ERROR"));

        // A repeated statement takes its fast path.
        string[] batches = [Query(statement), Query(statement), Execute(statement) + s_sync, Execute(statement, 1) + s_sync];
        foreach (string batch in batches)
        {
            await client.SendAsync(batch + Query("select 'rows: ' || string_agg(id::text, ',') from t"));
            Assert.That(await client.ReadAsync(), Does.Contain("22P05").And.EndWith("ZI"));
            Assert.That(await client.ReadAsync(), Does.Contain("rows: 0C"));
        }
    }

    [Test]
    public async Task Rows_that_were_checked_are_still_sent_and_wrong_formats_write_nothing()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Query("create table t (id int primary key); set client_encoding = latin1"));
        await client.ReadAsync();

        await client.SendAsync(Execute("insert into t values (1) returning id", 0, 0) + s_sync);
        Assert.That(await client.ReadAsync(), Does.Contain("08P01"));
        await client.SendAsync(Query("insert into t values (1) returning 'caf' || chr(233)"));
        Assert.That(await client.ReadAsync(), Does.EndWith("caf\u00e9CINSERT 0 1\0ZI"));
        await client.SendAsync(Query("explain analyze insert into t values (2)"));
        Assert.That(await client.ReadAsync(), Does.Contain("Insert"));
    }

    [Test]
    public async Task A_session_of_the_command_line_says_that_it_has_committed_when_its_node_stops()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection admin = await node.Sql.OpenConnectionAsync();
        await admin.AskAsync("create table t (id int)");
        await using IAdminSqlSession sql = await node.Admin.OpenSqlAsync();
        await using IAsyncEnumerator<SqlPart> parts = sql.RunAsync($"{Commit}; insert into t values (2)").GetAsyncEnumerator();
        while (await parts.MoveNextAsync() && parts.Current.Done != "COMMIT")
            Assert.That(parts.Current.IsInTransaction);

        await node.DisposeAsync();

        Assert.That(await parts.MoveNextAsync().AsTask().StateAsync(), Is.EqualTo("40003"));
    }

    private static string Execute(string text, params int[] resultFormats) => Message("P", $"\0{text}\0\0\0")
        + Message("B", new string('\0', 6) + string.Concat(resultFormats.Prepend(resultFormats.Length).Select(static n => Number(n)[2..])))
        + Message("D", "P\0") + Message("E", new string('\0', 5));
}
