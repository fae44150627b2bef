using System.Data.Common;
using System.Net;
using System.Runtime.Versioning;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Sql.PgWire;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Databases;

namespace ShardForge.Tests.Sql.Wire;

[Parallelizable(ParallelScope.All)]
public sealed class PrivateSocketTests
{
    [Test]
    [Platform("Linux")]
    [SupportedOSPlatform("linux")]
    public async Task Each_node_has_a_socket_that_only_its_user_reaches_and_that_disposal_removes()
    {
        await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, ClusterName = "a" });
        await using ShardForgeCluster other = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, ClusterName = "b" });
        string[] asked = await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => Task.Run(() => first.ConnectionString)));
        string directory = new NpgsqlConnectionStringBuilder(asked[0]).Host!;

        Assert.That(asked, Is.All.EqualTo(asked[0]));
        Assert.That(first.PostgresEndPoint, Is.Null);
        Assert.That(File.GetUnixFileMode(directory), Is.EqualTo(UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute));
        Assert.That(await QueryAsync(first.ConnectionString, "select current_database()"), Is.EqualTo("a"));
        Assert.That(await QueryAsync(other.ConnectionString, "select current_database()"), Is.EqualTo("b"));

        await first.DisposeAsync();
        Assert.That(directory, Does.Not.Exist);
        Assert.That(() => first.ConnectionString, Throws.InstanceOf<ObjectDisposedException>());

        // A cleaner of the temporary directory does not keep a node from stopping.
        Directory.Delete(new NpgsqlConnectionStringBuilder(other.ConnectionString).Host!, recursive: true);
        await other.DisposeAsync();
    }

    [Test]
    [Spread(false)]
    public async Task A_node_that_has_been_ready_takes_its_first_connection_while_a_shard_is_down()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 3, ReplicationFactor = 1 });
        IReadOnlyList<ShardGroupStatus> shards = cluster[0].GetStatus().Shards;
        int system = shards.Single(static shard => shard.FirstSlot <= SystemTables.Slot.Value && SystemTables.Slot.Value <= shard.LastSlot)
            .ShardId;
        int[] catalogs = [system, .. (await cluster[0].HomeAsync()).Shards];
        int unneeded = Enumerable.Range(0, cluster.Count)
            .First(node => !shards.Any(shard => shard.Replicas[0].NodeId == cluster[node].NodeId && catalogs.Contains(shard.ShardId)));
        ShardForgeCluster survivor = cluster[(unneeded + 1) % cluster.Count];
        await survivor.WaitUntilReadyAsync();
        await cluster.KillAsync(unneeded);

        Assert.That(await QueryAsync(survivor.ConnectionString, "select 'in'"), Is.EqualTo("in"));
    }

    [Test]
    [Platform("Linux")]
    public void A_temporary_directory_that_cannot_hold_the_socket_is_passed_over()
    {
        DirectoryInfo root = Directory.CreateTempSubdirectory("shardforge-");
        try
        {
            string[] unfit = [root.CreateSubdirectory(new string('x', 90)).FullName, Path.Combine(root.FullName, "missing")];
            using PrivateSocketDirectory found = new([.. unfit, "/tmp"]);
            using PrivateSocketDirectory none = new(unfit);
            Assert.That(Path.GetDirectoryName(found.GetOrCreate()), Is.EqualTo("/tmp"));
            Assert.That(none.GetOrCreate, Throws.InstanceOf<IOException>().With.Message.Contains("TMPDIR"));
        }
        finally
        {
            root.Delete(recursive: true);
        }
    }

    [Test]
    public async Task Nodes_that_listen_for_peers_have_the_same_host_and_sockets_of_their_own()
    {
        Assume.That(PrivateSocketDirectory.TryCreateInHome(), Is.Not.Null, "the user has a home directory");
        ShardForgeConfig config =
            new() { Durable = false, ShardCount = 1, ListenEndPoint = new(IPAddress.Loopback, 0), ClusterSecret = TestPorts.Secret };
        await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config with { ClusterName = "a" });
        await using ShardForgeCluster other = await ShardForgeCluster.OpenAsync(config with { ClusterName = "b" });
        NpgsqlConnectionStringBuilder address = new(first.ConnectionString);
        Assert.That(new NpgsqlConnectionStringBuilder(other.ConnectionString).Host, Is.EqualTo(address.Host));
        Assert.That(await QueryAsync(first.ConnectionString, "select current_database()"), Is.EqualTo("a"));

        await first.DisposeAsync();
        Assert.That(PrivateSocketDirectory.PathOf(address.Host!, address.Port), Does.Not.Exist);
        Assert.That(await QueryAsync(other.ConnectionString, "select current_database()"), Is.EqualTo("b"));
    }

    [Test]
    public async Task A_test_cluster_fails_over_and_its_nodes_keep_their_addresses()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        (string any, string first) = (cluster.ConnectionString, cluster[0].ConnectionString);
        await QueryAsync(any, "create table t as select 7 as n");

        await cluster.KillAsync(0);
        Assert.That(await QueryAsync(any, "select n from t"), Is.EqualTo(7), $"seed {cluster.Seed}");

        await cluster.RestartAsync(0);
        Assert.That(await QueryAsync(first, "select n from t"), Is.EqualTo(7), $"seed {cluster.Seed}");

        await cluster.DisposeAsync();
        Assert.That(new NpgsqlConnectionStringBuilder(first).Host, Does.Not.Exist);
    }

    [Test]
    public async Task A_test_cluster_has_a_connection_string_for_any_number_of_nodes_and_a_path_with_a_colon([Values(1, 3)] int nodes)
    {
        // On Windows the drive letter brings the colon.
        DirectoryInfo parent = Directory.CreateTempSubdirectory(OperatingSystem.IsWindows() ? "c" : "c:");
        try
        {
            await using ShardForgeTestCluster cluster =
                await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, SocketParent = parent.FullName });
            Assert.That(await QueryAsync(cluster.ConnectionString, "select 7"), Is.EqualTo(7));
        }
        finally
        {
            parent.Delete(recursive: true);
        }
    }

    [Test]
    public async Task A_host_provides_the_data_source_and_accepts_connections_before_it_has_started()
    {
        await using ServiceProvider services =
            new ServiceCollection().AddShardForge(new ShardForgeConfig { Durable = false, ShardCount = 1 }).BuildServiceProvider();
        await QueryAsync(services.GetRequiredService<ShardForgeCluster>().ConnectionString, "create table t as select 7 as n");

        await using DbCommand command = services.GetRequiredService<DbDataSource>().CreateCommand("select n from t");
        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(7));
    }

    private static async Task<object?> QueryAsync(string connectionString, string text)
    {
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(connectionString);
        await using NpgsqlCommand command = source.CreateCommand(text);
        return await command.ExecuteScalarAsync();
    }
}
