using System.Buffers.Binary;

namespace ShardForge.Benchmarks.Peers.Disks;

/// <summary>Point reads of recently written keys on two single nodes, of which one has its older keys in cold storage.</summary>
internal static class HotReads
{
    private const int OldKeys = 100_000, HotKeys = 10_000, BatchKeys = 1_000, ReadsPerCall = 100, Rounds = 61;
    private static readonly TimeSpan s_round = TimeSpan.FromMilliseconds(50);

    public static async Task<int> RunAsync()
    {
        DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-cold-");
        try
        {
            ColdStorageOptions cold = new() { Folder = Path.Combine(folder.FullName, "store") };
            await using ShardForgeCluster off = await PrepareAsync(Path.Combine(folder.FullName, "off"), cold: null);
            await using ShardForgeCluster on = await PrepareAsync(Path.Combine(folder.FullName, "on"), cold);
            List<(double Off, double On)> rounds = [];
            for (int round = -Rounds / 2; round < Rounds; round++)
            {
                (double Off, double On) rates = (await MeasureAsync(off), await MeasureAsync(on));
                if (round >= 0)
                    rounds.Add(rates);
            }

            Console.WriteLine($"{await ColdBytesAsync(on):N0} bytes are cold; the medians of {Rounds} alternating rounds");
            Console.WriteLine($"off  {DeepReads.Median(rounds.Select(static it => it.Off)),11:N0} reads/s");
            Console.WriteLine($"on   {DeepReads.Median(rounds.Select(static it => it.On)),11:N0} reads/s   "
                + $"ratio {DeepReads.Median(rounds.Select(static it => it.On / it.Off)):0.00}");
            return 0;
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static async Task<long> ColdBytesAsync(ShardForgeCluster node) =>
        (await node.Admin.GetStatusAsync()).Nodes[0].Statistics?.ColdBytes ?? 0;

    private static async Task<ShardForgeCluster> PrepareAsync(string directory, ColdStorageOptions? cold)
    {
        ShardForgeConfig config = new() { DataDirectory = directory, ShardCount = 1, ColdStorage = cold };
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            config with { ColdStorage = cold is null ? null : cold with { After = TimeSpan.Zero } }))
        {
            await WriteAsync(node, 0, OldKeys);
            await node.Admin.CompactAsync();
            while (cold is not null && await ColdBytesAsync(node) == 0)
                await Task.Delay(100);
        }

        // Stopping flushes the hot keys to an SSTable.
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config))
            await WriteAsync(node, OldKeys, HotKeys);
        return await ShardForgeCluster.OpenAsync(config);
    }

    private static async Task WriteAsync(ShardForgeCluster node, int first, int count)
    {
        Random random = new(first);
        foreach (int[] numbers in Enumerable.Range(first, count).Chunk(BatchKeys))
        {
            WriteBatch batch = new();
            foreach (int number in numbers)
            {
                byte[] key = new byte[sizeof(long)], value = new byte[200];
                BinaryPrimitives.WriteInt64BigEndian(key, number);
                random.NextBytes(value);
                batch.Put(key, value);
            }

            await node.WriteAsync(batch);
        }
    }

    private static async Task<double> MeasureAsync(ShardForgeCluster node)
    {
        byte[] key = new byte[sizeof(long)];
        return ReadsPerCall * await DeepReads.MeasureAsync(s_round, async () =>
        {
            for (int read = 0; read < ReadsPerCall; read++)
            {
                BinaryPrimitives.WriteInt64BigEndian(key, OldKeys + Random.Shared.Next(HotKeys));
                if (await node.GetAsync(key) is null)
                    throw new InvalidOperationException("A key is missing.");
            }
        });
    }
}
