using System.Diagnostics;
using System.Globalization;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>Callers inside each node put a key and read it back. PostgreSQL has no such workload.</summary>
internal sealed class Keys : IWorkload
{
    private const int KeysOfCaller = 5_000;

    public string Name => "keys";

    public string Schema => Name;

    /// <summary>Runs in a node's process, for a line with the numbers of callers and seconds. Returns the number of puts.</summary>
    public static async Task<int> CallAsync(ShardForgeCluster node, string line)
    {
        int[] numbers = Array.ConvertAll(line.Split(' '), static word => int.Parse(word, CultureInfo.InvariantCulture));
        Stopwatch watch = Stopwatch.StartNew();
        return (await Task.WhenAll(Enumerable.Range(0, numbers[0]).Select(async caller =>
        {
            int count = 0;
            for (; watch.Elapsed.TotalSeconds < numbers[1]; count++)
            {
                (string key, string value) = ($"{node.NodeId}/{caller}/{Random.Shared.Next(KeysOfCaller)}", $"{count,100}");
                await node.PutAsync(key, value);
                if (await node.GetStringAsync(key) != value)
                    throw new InvalidOperationException($"The key {key} has lost its value.");
            }

            return count;
        }))).Sum();
    }

    public Task LoadAsync(SqlServers servers) => Task.CompletedTask;

    public async Task<Throughput> RunAsync(SqlServers servers, int clients, int seconds)
    {
        long count = (await ((NodeProcesses)servers).AskAllAsync($"{Math.Max(clients / servers.Ports.Count, 1)} {seconds}")).Sum();
        return new Throughput(count, (double)count / seconds, Retries: 0);
    }

    public void Check(SqlServers servers)
    {
        // Each value was checked after its put.
    }
}
