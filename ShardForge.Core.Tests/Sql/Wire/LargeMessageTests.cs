using Npgsql;
using ShardForge.Common;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>A large statement that waits in the socket for memory can be seen and cancelled, like one that runs.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class LargeMessageTests
{
    private const string Waiters = "select count(*) from pg_stat_activity where state = 'active' and wait_event = 'Admission'";

    private static readonly string s_large = new('x', 300_000);

    [Test]
    public async Task A_cancelled_statement_does_not_run_and_the_session_goes_on([Values] bool isExtended, [Values] bool isTimeout)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection observer = await node.Cluster.ConnectAsync();
        await observer.AskAsync("create table t (s text)");
        using MemoryAccount.Reservation taken = TakeAllMemory(node);
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Query($"set statement_timeout = {(isTimeout ? 100 : 0)}"));
        await client.ReadAsync();

        string insert = $"insert into t values ('{s_large}')";
        string batch = Message("P", $"\0{insert}\0\0\0") + Message("B", "\0\0\0\0\0\0\0\0") + Message("E", "\0\0\0\0\0");
        Task sending = client.SendAsync(isExtended ? batch + batch + Message("S", "") : Query(insert)).AsTask();
        if (!isTimeout)
        {
            await observer.UntilAsync($"select ({Waiters}) = 1");
            await observer.AskAsync("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'Admission'");
        }

        await sending.WaitAsync(Connections.Patience);
        Assert.That(await client.ReadAsync(),
            Does.Contain("57014").And.Contain(isTimeout ? "statement timeout" : "user request").And.EndWith("ZI"));
        await client.SendAsync(Query("set statement_timeout = 0"));
        Assert.That(await client.ReadAsync(), Does.Contain("SET").And.EndWith("ZI"));
        Assert.That(await observer.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    [Platform("Linux")]
    public async Task A_client_that_has_gone_leaves_the_queue()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection observer = await node.Cluster.ConnectAsync();
        using MemoryAccount.Reservation taken = TakeAllMemory(node);
        using (RawClient client = await LogInAsync(node.Cluster))
        {
            await client.SendAsync(Query($"select '{s_large}'")[..1_000]);
            await observer.UntilAsync($"select ({Waiters}) = 1");
        }

        await observer.UntilAsync("select count(*) = 1 from pg_stat_activity");
        Assert.That(await observer.AskAsync(Waiters), Is.Zero);
    }

    [Test]
    [Category("Slow")]
    public async Task The_holder_of_a_lock_passes_the_statements_that_wait_for_memory([Values] bool isAdvisory)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync(), other = await node.Cluster.ConnectAsync();
        await using NpgsqlConnection observer = await node.Cluster.ConnectAsync();
        await holder.AskAsync("create table t (s text); insert into t values ('')");
        await holder.AskAsync(isAdvisory ? "select pg_advisory_lock(1)" : "begin; update t set s = 'held'");
        using MemoryAccount.Reservation taken = TakeAllMemory(node);
        Task waiting = other.AskAsync($"insert into t values ('{s_large}')");
        await observer.UntilAsync($"select ({Waiters}) = 1");

        await holder.AskAsync($"insert into t values ('{s_large}')").WaitAsync(Connections.Patience);
        await holder.AskAsync(isAdvisory ? "select pg_advisory_unlock(1)" : "commit");
        await waiting.WaitAsync(Connections.Patience);
        Assert.That(await observer.AskAsync("select count(*) from t"), Is.EqualTo(3));
    }

    [Test]
    public async Task An_upload_that_waits_holds_no_place(
        [Values("table", "row", "advisory", "head", "body", "no Sync", "unread answer")] string wait)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync();
        await holder.AskAsync("create table t (s text); create table u (s text); insert into u values ('')");
        await holder.AskAsync("begin; lock table t; update u set s = 'held'; select pg_advisory_lock(1)");
        WorkSpace space = node.Cluster.Sql.Engine.WorkSpace!;
        using RawClient client = await LogInAsync(node.Cluster);

        await client.SendAsync(wait switch
        {
            "table" => Query($"insert into t values ('{s_large}')"),
            "row" => Query($"update u set s = '{s_large}'"),
            "advisory" => Query($"select pg_advisory_lock(1), length('{s_large}')"),
            "head" => Query($"select '{s_large}'")[..5],
            "body" => Query($"select '{s_large}'")[..^1],
            "no Sync" => Message("P", $"\0select '{s_large}'\0\0\0"),
            _ => Query($"select '{s_large}' from generate_series(1, 1000)"),
        });

        await TestData.UntilAsync(() => space is { Messages.Bytes: 0, WaitingMessages.Bytes: > 0 }, "the upload has stepped aside");
        client.Dispose();
        await holder.AskAsync("rollback; select pg_advisory_unlock(1)");
        await TestData.UntilAsync(() => space is { Messages.Bytes: 0, WaitingMessages.Bytes: 0 }, "its memory is free");
    }

    [Test]
    public async Task An_upload_that_has_no_memory_to_wait_in_is_refused([Values] bool hasCommitted)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync();
        await holder.AskAsync("create table t (s text); create table u (s text)");
        await holder.AskAsync("begin; lock table t");
        WorkSpace space = node.Cluster.Sql.Engine.WorkSpace!;
        using MemoryAccount.Reservation others = space.WaitingMessages.Reserve();
        others.Resize(space.WaitingMessages.BytesMax);
        using RawClient client = await LogInAsync(node.Cluster);

        string before = hasCommitted ? "begin; insert into u values (''); commit; " : "";
        await client.SendAsync(Query($"{before}insert into t values ('{s_large}')"));
        Assert.That(await client.ReadAsync(), Does.Contain(hasCommitted ? "40003" : "40001").And.EndWith("ZI"));
        await TestData.UntilAsync(() => space.Messages.Bytes == 0, "its place is free");
    }

    [Test]
    public async Task A_handler_does_not_catch_the_refusal()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync();
        await holder.AskAsync("select pg_advisory_lock(1)");
        WorkSpace space = node.Cluster.Sql.Engine.WorkSpace!;
        using MemoryAccount.Reservation others = space.WaitingMessages.Reserve();
        others.Resize(space.WaitingMessages.BytesMax);
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Query($"do $$ begin perform pg_advisory_lock(1); exception when query_canceled then end $$ -- {s_large}"));
        Assert.That(await client.ReadAsync(), Does.Contain("40001").And.EndWith("ZI"));
    }

    [Test]
    [Category("Slow")]
    public async Task A_stalled_client_that_has_no_memory_to_wait_in_loses_its_connection([Values("body", "no Sync", "unread")] string wait)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection other = await node.Cluster.ConnectAsync();
        WorkSpace space = node.Cluster.Sql.Engine.WorkSpace!;
        using MemoryAccount.Reservation others = space.WaitingMessages.Reserve(), next = space.Messages.Reserve();
        others.Resize(space.WaitingMessages.BytesMax);
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(wait switch
        {
            "body" => Query($"select '{s_large}'")[..^1],
            "no Sync" => Message("P", $"\0select '{s_large}'\0\0\0"),
            _ => Query($"select '{s_large}' from generate_series(1, 1000)"),
        });
        await TestData.UntilAsync(() => space.Messages.Bytes > 0, "the upload has its place");

        using MemoryAccount.Reservation taken = TakeAllMemory(node);
        Assert.That(space.MessageQueue.Request(space.MessageQueue.NextOwner(), next, 1, holdsLocks: false), Is.Not.Null);
        await other.UntilAsync("select count(*) = 1 from pg_stat_activity");
        if (wait != "unread")
            Assert.That(await client.ReadAsync(), Does.Contain("57P01").And.Contain("stalled"));
    }

    [Test]
    public async Task A_message_that_has_paused_goes_on()
    {
        await using WireNode node = await WireNode.OpenAsync();
        WorkSpace space = node.Cluster.Sql.Engine.WorkSpace!;
        using RawClient client = await LogInAsync(node.Cluster);
        foreach (char[] part in Query($"select length('{s_large}')").Chunk(110_000))
        {
            long before = space.WaitingMessages.Bytes;
            await client.SendAsync(new string(part));
            await TestData.UntilAsync(() => space.WaitingMessages.Bytes != before && space.Messages.Bytes == 0, "the part has been read");
        }

        Assert.That(await client.ReadAsync(), Does.Contain("300000").And.EndWith("ZI"));
    }

    // The next statement would wait for hours.
    private static MemoryAccount.Reservation TakeAllMemory(WireNode node)
    {
        WorkSpace space = node.Cluster.Sql.Engine.WorkSpace!;
        MemoryAccount.Reservation taken = space.Messages.Reserve();
        Assert.That(space.MessageQueue.Request(space.MessageQueue.NextOwner(), taken, 100 * space.BytesMax, holdsLocks: false), Is.Null);
        return taken;
    }
}
