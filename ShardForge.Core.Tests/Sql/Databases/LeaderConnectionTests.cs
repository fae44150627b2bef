using System.Net;
using Npgsql;
using ShardForge.Network;
using ShardForge.Sql;
using ShardForge.Sql.Session.Clients;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>A driver that lists all nodes can ask for the leader of its database.</summary>
[Spread(false)]
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class LeaderConnectionTests
{
    private const string Shop = "shop";

    // Version 0.7 relays a session with the service 50, and runs the session itself after this error.
    [Test]
    public async Task A_relayed_session_of_an_older_node_is_declined_and_the_link_stays_open()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        PeerNetwork network = cluster[0].Node.Sql.Peers.Network;
        for (int session = 0; session < 2; session++)
        {
            PeerUnavailableException error = (await Assert.ThrowsAsync<PeerUnavailableException>(async () => await network.SendAsync(
                cluster[1].NodeId, (PeerService)50, new PeerBuffer(17), PeerPriority.Request, SqlCalls.Limit, CancellationToken.None)))!;
            Assert.That(error.Failure, Is.EqualTo(PeerFailure.NoHandler));
        }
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

    private static int NodeOf(ShardForgeTestCluster cluster, NpgsqlConnection connection) => Enumerable.Range(0, cluster.Count)
        .Single(node => cluster[node].Node.Sql.Clients.RunHere(new ClientRequest(connection.ProcessID)).Count > 0);

    private static async Task<object?> AskAsync(NpgsqlConnection connection, string text)
    {
        await using NpgsqlCommand command = new(text, connection);
        return await command.ExecuteScalarAsync();
    }
}
