using System.Net;
using Npgsql;
using ShardForge.Node;
using ShardForge.Sql;
using ShardForge.Testing;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Client sessions can be listed, counted, cancelled and terminated from any node.</summary>
public sealed class ClientControlTests
{
    private const string Sleep = "select pg_sleep(600)";
    private const string Sleeper = $"from pg_stat_activity where query = '{Sleep}' and state = 'active'";

    [Test]
    public async Task Other_nodes_can_list_count_cancel_and_terminate_a_client_session()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await using ShardForgeConnection admin = await cluster[1].Sql.OpenConnectionAsync();
        await admin.AskAsync("create role ann login connection limit 1");
        await using NpgsqlConnection ann = await cluster[2].ConnectAsync("Username=ann");
        Assert.That(await cluster[0].ConnectAsync("Username=ann").StateAsync(), Is.EqualTo("53300"));

        using RawClient client = await LogInAsync(cluster[0]);
        await client.SendAsync(Query(Sleep));
        await admin.UntilAsync($"select true {Sleeper}");
        const string Others = "from pg_stat_activity where usename <> 'ann'";
        Assert.That(await ann.AskAsync($"select query {Others}"), Is.EqualTo("<insufficient privilege>"));
        Assert.That(await ann.AskAsync($"select pg_terminate_backend(pid) {Others}").StateAsync(), Is.EqualTo("42501"));
        await CancelAsync(cluster[2], client.Key[..^1] + (char)(client.Key[^1] ^ 1));
        Assert.That(await admin.AskAsync($"select true {Sleeper}"), Is.True);
        await CancelAsync(cluster[2], client.Key);
        Assert.That(await client.ReadAsync(), Does.Contain("57014").And.EndWith("ZI"));

        foreach ((string verb, string state) in new[] { ("cancel", "57014"), ("terminate", "57P01") })
        {
            await client.SendAsync(Query(Sleep));
            await admin.UntilAsync($"select pg_{verb}_backend(pid) {Sleeper}");
            Assert.That(await client.ReadAsync(), Does.Contain(state));
        }
    }

    [Test]
    public async Task A_graceful_stop_lets_a_running_statement_commit()
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with { StopTimeout = Connections.Patience });
        using RawClient idle = await LogInAsync(node.Cluster), busy = await LogInAsync(node.Cluster);
        await busy.SendAsync(Query("create table t (id int); copy t from stdin"));
        await busy.ReadAsync('G');
        ValueTask stopping = node.Cluster.DisposeAsync();
        Assert.That(await idle.ReadAsync(), Does.Contain("57P01"));
        await busy.SendAsync(Message("d", "1\n") + Message("c", ""));
        Assert.That(await busy.ReadAsync(), Is.EqualTo("CCOPY 1\0ZI"));
        Assert.That(await busy.ReadAsync(), Does.Contain("57P01"));
        await stopping;
    }

    [Test]
    public async Task A_graceful_stop_does_not_wait_forever_for_a_statement_or_a_stalled_client()
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with { StopTimeout = TimeSpan.FromSeconds(0.1) });
        await using ShardForgeConnection admin = await node.Cluster.Sql.OpenConnectionAsync();
        using RawClient sleeping = await LogInAsync(node.Cluster), deaf = await LogInAsync(node.Cluster);
        await deaf.SendAsync(Query("select repeat('x', 1000) from generate_series(1, 1000000000)"));
        await deaf.ReadAsync('D');
        await sleeping.SendAsync(Query(Sleep));
        await admin.UntilAsync($"select true {Sleeper}");
        await node.Cluster.DisposeAsync().AsTask().WaitAsync(Connections.Patience);
        Assert.That(await sleeping.ReadAsync(), Does.Contain("57P01"));
    }

    [Test]
    public async Task A_stop_that_cannot_wait_still_reports_a_commit_that_was_under_way()
    {
        FaultyFileSystem files = new();
        PostgresListenerOptions listener = new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = "/data", Postgres = listener with { StopTimeout = TimeSpan.FromSeconds(0.1) } },
            new NodeEnvironment { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 0 }, CancellationToken.None);
        await using ShardForgeConnection admin = await node.Sql.OpenConnectionAsync();
        await admin.AskAsync("create table t (id int primary key)");
        using RawClient sleeping = await LogInAsync(node), writing = await LogInAsync(node);
        await sleeping.SendAsync(Query(Sleep));
        await admin.UntilAsync($"select true {Sleeper}");
        TaskCompletionSource flushing = new(TaskCreationOptions.RunContinuationsAsynchronously), aborted = new();
        files.BeforeOperation = operation =>
        {
            if (operation.Kind != FileOperationKind.Flush)
                return;
            flushing.TrySetResult();
            aborted.Task.Wait(Connections.Patience);
        };

        await writing.SendAsync(Message("P", "\0insert into t values (1)\0\0\0") + Message("B", new string('\0', 8))
            + Message("E", new string('\0', 5)) + Message("S", ""));
        await flushing.Task.WaitAsync(Connections.Patience);
        ValueTask stopping = node.DisposeAsync();
        Assert.That(await sleeping.ReadAsync(), Does.Contain("57P01"));
        aborted.SetResult();

        // If other work has caused the flush, the insert may have been cancelled in time.
        Assert.That(await writing.ReadAsync(), Is.EqualTo("12CINSERT 0 1\0ZI").Or.Not.Contain("INSERT"));
        await stopping;
    }

    [Test]
    public async Task A_listener_hears_of_its_commit_before_it_hears_of_lost_notifications()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using ShardForgeConnection other = await node.Cluster.Sql.OpenConnectionAsync();
        await other.AskAsync("create table t (id int)");
        using RawClient client = await LogInAsync(node.Cluster);
        await AskAsync("listen jobs");
        await AskAsync("begin; insert into t values (1)");

        // The session takes no notification inside its transaction, so its queue overflows with those of a channel that it leaves.
        await other.AskAsync("select count(pg_notify('jobs', i || repeat('x', 7000))) from generate_series(1, 1300) i");
        await using ShardForgeConnection witness = await node.Cluster.Sql.OpenConnectionAsync();
        await witness.AskAsync("listen marks");
        await other.AskAsync("notify marks");
        await witness.WaitForNotificationAsync(CancellationToken.None).AsTask().WaitAsync(Connections.Patience);

        Assert.That(await AskAsync("listen other; unlisten jobs; commit"), Does.EndWith("COMMIT\0ZI"));
        Assert.That(await client.ReadAsync(), Does.Contain("notifications were lost"));

        async Task<string> AskAsync(string text)
        {
            await client.SendAsync(Query(text));
            return await client.ReadAsync();
        }
    }

    [Test]
    public async Task A_command_that_has_committed_says_so_if_its_rows_cannot_be_read()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = "/data" },
            new NodeEnvironment { FileSystem = files, LogSegmentBytes = 4 << 20, DiskReserveBytes = 0 }, CancellationToken.None);
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.AskAsync("create table t (id int); set work_mem = '64kB'");
        await using ShardForgeCommand insert =
            new("insert into t select generate_series(1, 5000) returning id, lpad(id::text, 2000)", connection);
        await using (ShardForgeDataReader reader = await insert.ExecuteReaderAsync())
        {
            files.FailWhen(static operation => operation.Kind == FileOperationKind.Read);
            Assert.That(await ReadAllAsync(reader).StateAsync(), Is.EqualTo("40003"));
            files.FailNothing();
        }

        Assert.That(await connection.AskAsync("select 1 / 0").StateAsync(), Is.EqualTo("22012"));
        Assert.That(await connection.AskAsync("select count(*) from t"), Is.EqualTo(5_000));

        static async Task ReadAllAsync(ShardForgeDataReader reader)
        {
            while (await reader.ReadAsync())
                Assert.That(reader.GetInt32(0), Is.Positive);
        }
    }

    [Test]
    public async Task No_way_to_change_a_setting_gives_a_role_another_identity()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create role ann login");
        await using NpgsqlConnection ann = await node.Cluster.ConnectAsync("Username=ann");
        foreach (string name in (string[])["role", "ROLE", "session_authorization"])
        {
            Assert.That(await ann.AskAsync($"set \"{name}\" = shardforge").StateAsync(), Is.EqualTo("42501"));
            Assert.That(await ann.AskAsync($"select set_config('{name}', 'shardforge', false)").StateAsync(), Is.EqualTo("42501"));
            Assert.That(await node.Cluster.ConnectAsync($"Username=ann;Options=-c {name}=shardforge").StateAsync(), Is.EqualTo("42501"));
        }

        Assert.That(await ann.AskAsync("drop database shardforge with (force)").StateAsync(), Is.EqualTo("42501"));
    }

    private static async Task CancelAsync(ShardForgeCluster node, string key)
    {
        using RawClient request = await ConnectAsync(node);
        await request.SendAsync(Message("", Number(80_877_102) + key));
        Assert.That(await request.ReadAsync(), Is.EqualTo("<closed>"));
    }
}
