using System.Net;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Sql.Session.Clients;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>A connection can ask for the leader of its database, in process and from outside.</summary>
[Spread(false)]
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class LeaderConnectionTests
{
    private const string Shop = "shop";

    [Test]
    public async Task Every_node_and_a_client_node_reach_the_leader_and_the_session_outlasts_its_leadership()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        int client = await cluster.AddClientNodeAsync();
        await LeadAsync(cluster, 1);
        for (int node = 0; node < cluster.Count; node++)
        {
            await using NpgsqlConnection each = await OpenAsync(cluster[node]);
            Assert.That(NodeOf(cluster, each), Is.EqualTo(1), $"from node {node}");
        }

        await using NpgsqlConnection connection = await OpenAsync(cluster[client]);
        await AskAsync(connection, "begin; insert into jobs values (1)");
        await LeadAsync(cluster, 2);
        await AskAsync(connection, "insert into jobs values (2); commit");

        await using NpgsqlConnection later = await OpenAsync(cluster[client]);
        Assert.That((NodeOf(cluster, connection), NodeOf(cluster, later)), Is.EqualTo((1, 2)));
        Assert.That(await AskAsync(later, "select count(*) from jobs"), Is.EqualTo(2));
    }

    [Test]
    public async Task A_relayed_session_copies_large_values_and_gets_errors_notifications_and_cancellations()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await LeadAsync(cluster, 1);
        await using NpgsqlConnection connection = await OpenAsync(cluster[0]);
        byte[] content = new byte[3_000_000];
        new Random(1).NextBytes(content);
        await using (NpgsqlBinaryImporter import = await connection.BeginBinaryImportAsync("copy jobs from stdin (format binary)"))
        {
            await import.WriteRowAsync(default, 1, content);
            await import.CompleteAsync();
        }

        Assert.That(((byte[])(await AskAsync(connection, "select content from jobs"))!).SequenceEqual(content), Is.True);
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => AskAsync(connection, "select 1 / 0")))!.SqlState,
            Is.EqualTo("22012"));

        await AskAsync(connection, "listen work");
        Task<bool> notified = connection.WaitAsync(SqlCalls.Limit);
        await cluster[2].RunInAsync(Shop, "notify work");
        Assert.That(await notified, Is.True);

        await using NpgsqlCommand sleep = new("select pg_sleep(600)", connection) { CommandTimeout = 1 };
        Assert.That((await Assert.ThrowsAsync<NpgsqlException>(sleep.ExecuteNonQueryAsync))!.InnerException, Is.TypeOf<TimeoutException>());
        Assert.That(await AskAsync(connection, "select 1"), Is.EqualTo(1));

        await using NpgsqlConnection missing = new($"{cluster[0].LeaderConnectionString};Database=none");
        Assert.That((await Assert.ThrowsAsync<PostgresException>(missing.OpenAsync))!.SqlState, Is.EqualTo("3D000"));
    }

    [Test]
    public async Task A_session_ends_with_either_node_or_their_link_and_leaves_no_locks(
        [Values("kill leader", "stop leader", "kill relay", "stop relay", "drop link", "close")] string how)
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await LeadAsync(cluster, 1);
        await using NpgsqlConnection connection = await OpenAsync(cluster[0]);
        await AskAsync(connection, "begin; insert into jobs values (1)");

        int node = how.EndsWith("leader", StringComparison.Ordinal) ? 1 : 0;
        if (how == "drop link")
            cluster.DropConnections(0);
        else
            await (how == "close" ? connection.CloseAsync() : how[0] == 'k' ? cluster.KillAsync(node) : cluster.StopAsync(node));

        if (how != "close")
        {
            NpgsqlException error = (await Assert.CatchAsync<NpgsqlException>(() => AskAsync(connection, "commit")))!;
            Assert.That(error.IsTransient, Is.True, error.ToString());
        }

        await using NpgsqlConnection next = await OpenAsync(cluster[2]);
        Assert.That(await AskAsync(next, "insert into jobs values (1) returning id"), Is.EqualTo(1));
    }

    [Test]
    public async Task A_statement_that_is_running_ends_when_the_node_of_its_client_is_killed()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await LeadAsync(cluster, 1);
        await using NpgsqlConnection doomed = await OpenAsync(cluster[0]), next = await OpenAsync(cluster[2]);
        await AskAsync(doomed, "begin; insert into jobs values (1)");
        Task sleeping = AskAsync(doomed, "select pg_sleep(3600)");
        await SqlCalls.UntilAsync(async () => await AskAsync(next,
            $"select state = 'active' from pg_stat_activity where pid = {doomed.ProcessID}") is true, "the statement to run");

        await cluster.KillAsync(0);
        await Assert.CatchAsync<NpgsqlException>(() => sleeping);
        Assert.That(await AskAsync(next, "insert into jobs values (1) returning id"), Is.EqualTo(1));
    }

    [TestCase(true)]
    [TestCase(false)]
    public async Task Followers_report_themselves_as_standbys_only_on_request_and_still_take_writes(bool reports)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(
            new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true, ReportFollowersAsStandby = reports });
        await LeadAsync(cluster, 1);
        string hosts = string.Join(',', Enumerable.Range(0, 3).Select(node => cluster[node].PostgresEndPoint));
        await using NpgsqlMultiHostDataSource source = new NpgsqlDataSourceBuilder(
            $"Host={hosts};Username=shardforge;Database={Shop};Host Recheck Seconds=0").BuildMultiHost();

        await using NpgsqlConnection first = await source.OpenConnectionAsync(TargetSessionAttributes.Primary);
        Assert.That(NodeOf(cluster, first), Is.EqualTo(reports ? 1 : 0));
        await AskAsync(first, "begin");
        await LeadAsync(cluster, 2);
        await AskAsync(first, "rollback; reset all; insert into jobs values (1)");

        Assert.That(await AskAsync(first, "select pg_is_in_recovery()"), Is.EqualTo(reports));
        Assert.That(first.PostgresParameters["in_hot_standby"], Is.EqualTo(reports ? "on" : "off"));
        await using NpgsqlConnection second = await source.OpenConnectionAsync(TargetSessionAttributes.Primary);
        Assert.That(NodeOf(cluster, second), Is.EqualTo(reports ? 2 : 0));

        // This is how pg_dump decides whether to leave out the rows of unlogged tables.
        await AskAsync(first, "SELECT pg_catalog.set_config('search_path', '', false)");
        Assert.That(await AskAsync(first, "SELECT pg_catalog.pg_is_in_recovery()"), Is.False);
    }

    private static async Task<ShardForgeTestCluster> StartAsync(PostgresListenerOptions? postgres = null)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Postgres = postgres, ElectionTimeout = TimeSpan.FromSeconds(2), OperationTimeout = TimeSpan.FromSeconds(30) });
        await cluster[0].RunAsync($"create database {Shop}");
        await cluster[0].RunInAsync(Shop, "create table jobs (id int primary key, content bytea)");
        return cluster;
    }

    private static async Task LeadAsync(ShardForgeTestCluster cluster, int node)
    {
        int shard = (await cluster[0].HomeAsync(Shop)).Shards.Single();
        await cluster[0].Admin.MoveLeaderAsync(shard, cluster[node].NodeId);
        await SqlCalls.UntilAsync(() => Task.FromResult(Enumerable.Range(0, 3)
            .All(each => cluster[each].Node.Router.GetLeader(new ShardId(shard)) == cluster[node].NodeId)), "all nodes know the leader");
    }

    private static async Task<NpgsqlConnection> OpenAsync(ShardForgeCluster node)
    {
        NpgsqlConnection connection = new($"{node.LeaderConnectionString};Database={Shop};Pooling=false;Command Timeout=90");
        await connection.OpenAsync();
        return connection;
    }

    private static int NodeOf(ShardForgeTestCluster cluster, NpgsqlConnection connection) => Enumerable.Range(0, cluster.Count)
        .Single(node => cluster[node].Node.Sql.Clients.RunHere(new ClientRequest(connection.ProcessID)).Count > 0);

    private static async Task<object?> AskAsync(NpgsqlConnection connection, string text)
    {
        await using NpgsqlCommand command = new(text, connection);
        return await command.ExecuteScalarAsync();
    }
}
