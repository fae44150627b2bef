using System.Diagnostics;
using System.Globalization;

namespace ShardForge.Benchmarks.Replication;

/// <summary>Measures the time from killing the leader of a key's shard until another node acknowledges a put of that key.</summary>
internal static class FailoverBenchmark
{
    public static async Task RunAsync(ShardForgeUnderTest cluster, int kills)
    {
        await cluster.MakeKillableAsync();
        byte[] key = "failover"u8.ToArray();
        await cluster.PutAsync(0, key, key);
        List<double> milliseconds = [];
        for (int kill = 0; kill < kills; kill++)
        {
            int leader = -1;
            for (int i = 0; i < cluster.Count; i++)
            {
                if (cluster[i].Node.FindLeadership(key) is not null)
                    leader = i;
            }

            if (leader < 0)
            {
                await Task.Delay(20);
                kill--;
                continue;
            }

            int other = (leader + 1) % cluster.Count;
            long begun = Stopwatch.GetTimestamp();
            Task killed = cluster.KillAsync(leader);
            while (true)
            {
                try
                {
                    await cluster.PutAsync(other, key, BitConverter.GetBytes(kill));
                    break;
                }
                catch (ShardForgeException)
                {
                    // Retry at once, because the time of the first acknowledged put is measured.
                }
            }

            milliseconds.Add(Stopwatch.GetElapsedTime(begun).TotalMilliseconds);
            await killed;
            await cluster.ReopenAsync(leader);
            await Task.Delay(500);
        }

        milliseconds.Sort();
        Console.WriteLine(
            string.Create(CultureInfo.InvariantCulture, $"failover, {kills} kills: median {milliseconds[kills / 2]:0} ms, worst "
            + $"{milliseconds[^1]:0} ms, best {milliseconds[0]:0} ms"));
    }
}
