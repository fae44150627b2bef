using Npgsql;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>A statement ends with its connection, unless its client has said goodbye or still waits for the answer.</summary>
[Parallelizable(ParallelScope.All)]
[Spread(false)]
public sealed class LostClientTests
{
    private const string Waiters = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";

    private static readonly string s_goodbye = Message("X", "");

    [TestCase("update t set n = n + 1")]
    [TestCase("select pg_sleep(600)")]
    [TestCase("select count(*) from generate_series(1, 100000) a, generate_series(1, 100000) b where a + b < 0")]
    public async Task A_statement_is_cancelled_when_its_client_closes_the_connection(string text)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await LoseAsync(node.Cluster, await LogInAsync(node.Cluster), text);
    }

    [Test]
    public async Task What_was_sent_before_a_goodbye_runs_although_nobody_reads_the_answers()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await SayGoodbyeAsync(node.Cluster, await LogInAsync(node.Cluster));
    }

    [Test]
    public async Task A_client_that_only_ends_its_sending_gets_its_answer()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Query("select 'answer' from pg_sleep(0.2)"));
        client.EndSending();
        Assert.That(await client.ReadAsync(), Does.Contain("answer").And.EndWith("ZI"));
    }

    private static async Task<NpgsqlConnection> LockRowAsync(ShardForgeCluster node)
    {
        NpgsqlConnection holder = await node.ConnectAsync();
        await holder.AskAsync("create table t (n int); insert into t values (0)");
        await holder.AskAsync("begin; update t set n = 10");
        return holder;
    }

    private static async Task LoseAsync(ShardForgeCluster node, RawClient client, string text)
    {
        await using NpgsqlConnection holder = await LockRowAsync(node);
        await client.SendAsync(Query(text) + Query("insert into t values (100)"));
        await holder.UntilAsync($"select count(*) = 1 from pg_stat_activity where query = '{text}'");
        client.Dispose();
        await holder.UntilAsync("select count(*) = 1 from pg_stat_activity");
        await holder.AskAsync("commit");
        Assert.That(await holder.AskAsync("select sum(n) from t"), Is.EqualTo(10));
    }

    // The statements fill more than the session's buffer, so the goodbye is still in the socket when the connection ends.
    private static async Task SayGoodbyeAsync(ShardForgeCluster node, RawClient client)
    {
        await using NpgsqlConnection holder = await LockRowAsync(node);
        string update = Query($"update t set n = n + 1 /* {new string('x', 2_000)} */");
        await client.SendAsync(string.Concat(Enumerable.Repeat(update, 10)) + s_goodbye);
        client.Dispose();
        await holder.UntilAsync($"select ({Waiters}) = 1");
        await holder.AskAsync("commit");
        await holder.UntilAsync("select count(*) = 1 from pg_stat_activity");
        Assert.That(await holder.AskAsync("select n from t"), Is.EqualTo(20));
    }
}
