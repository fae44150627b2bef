using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Measures what a client node costs: its idle memory, its requests, and the DDL and failovers of a cluster with thirty.</summary>
internal static class ClientNodeBenchmark
{
    private const int StorageNodes = 3, Client = 3, Crowd = 30, Rounds = 3, Requests = 2_000, Rows = 10_000, Migrations = 10;

    public static async Task<int> RunAsync()
    {
        using NodeProcesses cluster = await NodeProcesses.StartListedAsync(StorageNodes, clients: 1);
        await Task.Delay(TimeSpan.FromSeconds(20));
        Console.WriteLine("idle MiB resident (private), the client node last: " + string.Join(", ", cluster.Processes.Select(MemoryOf)));
        await RunAsync(cluster, 0, [
            "create table items (id int primary key, owner int, n int); create index on items (owner); "
                + "create table visits (id uuid primary key default gen_random_uuid(), item int)",
            $"insert into items select i, i / 10, 0 from generate_series(0, {Rows}) i"]);
        for (int round = 0; round <= Rounds; round++)
        {
            int follower = (await FindLeaderAsync(cluster) + 1) % StorageNodes;
            foreach ((string name, int node) in new[] { ("follower", follower), ("client node", Client) })
            {
                await MeasureAsync(cluster, $"{(round == 0 ? "warm-up" : "web mix")}, {name}", Requests,
                    () => Task.WhenAll(Enumerable.Range(0, 4).Select(session => BrowseAsync(cluster, node, session, Requests / 4))));
            }
        }

        cluster.Processes[Client].StandardInput.Close();
        await cluster.Processes[Client].WaitForExitAsync();
        for (int run = 0; run < 2 * Rounds; run++)
            await MeasureCrowdAsync(cluster, run % 2 * Crowd);
        return 0;
    }

    private static async Task MeasureCrowdAsync(NodeProcesses cluster, int count)
    {
        List<ShardForgeCluster> clients = [];
        while (clients.Count < count)
        {
            // A node that has run a statement holds a lease on the catalog, which DDL has to revoke.
            clients.Add(await OpenClientAsync(cluster));
            await clients[^1].Sql.CreateCommand("select n from items where id = 1").ExecuteScalarAsync();
        }

        int leader = await FindLeaderAsync(cluster), follower = (leader + 1) % StorageNodes;
        string[] migration = ["create table t (id int primary key)", "alter table t add n int", "create index on t (n)", "drop table t"];
        await RunAsync(cluster, follower, migration);
        await MeasureAsync(cluster, $"DDL, {count} client nodes", Migrations * migration.Length,
            () => RunAsync(cluster, follower, Enumerable.Repeat(migration, Migrations).SelectMany(static each => each)));

        cluster.Processes[leader].Kill();
        await cluster.Processes[leader].WaitForExitAsync();
        await MeasureAsync(cluster, $"failover, {count} client nodes", 1,
            () => RunAsync(cluster, follower, ["update items set n = n + 1 where owner = 1"]));
        await Task.WhenAll(clients.Select(static client => client.DisposeAsync().AsTask()));
        await cluster.ReplaceAsync(leader);
    }

    /// <summary>Of ten requests, six read a row, two read ten rows by an index, one inserts and one updates.</summary>
    private static async Task BrowseAsync(NodeProcesses cluster, int node, int session, int requests)
    {
        await using NpgsqlConnection connection = new($"{cluster.ConnectionString(node)};Max Auto Prepare=10");
        await connection.OpenAsync();
        for (int i = 0; i < requests; i++)
        {
            await using NpgsqlCommand command = (i % 10) switch
            {
                < 6 => new("select * from items where id = $1", connection),
                < 8 => new("select * from items where owner = $1 / 10 order by id", connection),
                8 => new("insert into visits (item) values ($1)", connection),
                _ => new("update items set n = n + 1 where id = $1", connection),
            };
            command.Parameters.AddWithValue(((session * requests) + i) * 7_919 % Rows);
            await command.ExecuteNonQueryAsync();
        }
    }

    private static async Task RunAsync(NodeProcesses cluster, int node, IEnumerable<string> statements)
    {
        await using NpgsqlConnection connection = new($"{cluster.ConnectionString(node)};Server Compatibility Mode=NoTypeLoading");
        await connection.OpenAsync();
        foreach (string statement in statements)
        {
#pragma warning disable CA2100 // The statements are those above.
            await using NpgsqlCommand command = new(statement, connection);
#pragma warning restore CA2100
            await command.ExecuteNonQueryAsync();
        }
    }

    private static async Task MeasureAsync(NodeProcesses cluster, string name, int count, Func<Task> work)
    {
        (TimeSpan servers, TimeSpan own, long start) = (cluster.CpuTime, Environment.CpuUsage.TotalTime, Stopwatch.GetTimestamp());
        await work();
        Console.WriteLine($"{name,-28} {Each(Stopwatch.GetElapsedTime(start))} ms, CPU ms: {Each(Environment.CpuUsage.TotalTime - own)} "
            + $"in this process, {Each(cluster.CpuTime - servers)} in the others");

        string Each(TimeSpan time) => $"{time.TotalMilliseconds / count,8:F2}";
    }

    private static async Task<int> FindLeaderAsync(NodeProcesses cluster)
    {
        await using ShardForgeCluster client = await OpenClientAsync(cluster);
        return (await client.Admin.GetDatabasesAsync()).Single(static database => database.Name == "shardforge").Leaders[0][^1] - '0';
    }

    private static Task<ShardForgeCluster> OpenClientAsync(NodeProcesses cluster) =>
        ShardForgeCluster.OpenAsync(new() { NodeId = "web", StorageNodes = cluster.StorageNodes, ClusterSecret = NodeProcesses.Secret });

    private static string MemoryOf(Process process)
    {
        string[] status = File.ReadAllLines($"/proc/{process.Id}/status");
        return $"{Read("VmRSS")} ({Read("RssAnon")})";

        int Read(string name) => int.Parse(
            status.Single(line => line.StartsWith(name, StringComparison.Ordinal)).Split()[^2], CultureInfo.InvariantCulture) / 1024;
    }
}
