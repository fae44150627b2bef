using System.Buffers.Binary;
using System.Diagnostics;
using System.Globalization;
using ShardForge.Replication;

namespace ShardForge.Benchmarks.Versions;

/// <summary>Measures how soon garbage collection frees the space of old versions, and whether gets are slower afterwards.</summary>
/// <remarks><code>
/// versions [--keys=1000000] [--versions=20] [--window=60] [--seconds=5]
/// </code>
/// One node with eight shards stores 16-byte keys with incompressible 100-byte values. One caller gets random keys. Both measurements read
/// from SSTables: the shards are compacted explicitly before the first, and by the node itself before the second.
/// </remarks>
internal static class CollectionBenchmark
{
    private const int BatchKeys = 1_000, ValueBytes = 100;
    private static readonly TimeSpan s_look = TimeSpan.FromSeconds(1);

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, string> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2)).ToDictionary(
            static parts => parts[0], static parts => parts.Length > 1 ? parts[1] : "");
        int Number(string name, int otherwise) =>
            options.TryGetValue(name, out string? text) ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;
        int keys = Number("keys", 1_000_000), versions = Number("versions", 20);
        TimeSpan window = TimeSpan.FromSeconds(Number("window", 60)), length = TimeSpan.FromSeconds(Number("seconds", 5));
        string folder = Directory.CreateTempSubdirectory("shardforge-versions-").FullName;
        try
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
                new ShardForgeConfig { DataDirectory = folder, HistoryWindow = window, ShardCount = 8 });
            await node.WaitUntilReadyAsync();
            byte[][][] byShard = [.. Enumerable.Range(0, keys).Select(KeyOf).GroupBy(key => node.Node.Router.Maps.Current!.Find(key).Shard)
                .Select(static shard => shard.ToArray())];
            await WriteAllAsync(node, byShard);
            foreach (ShardReplica shard in node.Node.Replicas)
                await shard.CompactAsync(default, CancellationToken.None);
            long first = DiskBytes(node);
            Console.WriteLine($"{keys:N0} keys, one version each: {first / 1e6:N0} MB");
            await GetAsync(node, keys, length);
            double before = await GetAsync(node, keys, length);

            Stopwatch writing = Stopwatch.StartNew();
            for (int version = 1; version < versions; version++)
                await WriteAllAsync(node, byShard);
            Console.WriteLine($"{versions} versions each, written in {writing.Elapsed.TotalSeconds:0} s: {DiskBytes(node) / 1e6:N0} MB");

            // Allow a quarter more than the size of one version, because compaction leaves some garbage in the upper levels.
            Stopwatch waiting = Stopwatch.StartNew();
            while (DiskBytes(node) > first * 5 / 4 && waiting.Elapsed < window * 4)
                await Task.Delay(s_look);
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                $"{DiskBytes(node) / 1e6:N0} MB {waiting.Elapsed.TotalSeconds:0} s after the last write, "
                    + $"{(waiting.Elapsed - window).TotalSeconds:0} s after the last old version left the window of "
                    + $"{window.TotalSeconds:0} s"));
            await GetAsync(node, keys, length);
            double after = await GetAsync(node, keys, length);
            Console.WriteLine(
                string.Create(CultureInfo.InvariantCulture, $"gets a second: {before:N0} before, {after:N0} after; ratio "
                + $"{after / before:0.00}"));
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }

        return 0;
    }

    private static long DiskBytes(ShardForgeCluster node) =>
        node.Node.Replicas.Sum(static shard => shard.EngineStatistics is { } engine ? engine.DiskBytes + engine.MemtableBytes : 0);

    // Each batch stays within one shard, because a batch across shards needs a two-phase commit.
    private static Task WriteAllAsync(ShardForgeCluster node, IEnumerable<byte[][]> byShard) =>
        Task.WhenAll(byShard.Select((keys, writer) => Task.Run(async () =>
    {
        Random random = new(writer);
        byte[] value = new byte[ValueBytes];
        foreach (byte[][] chunk in keys.Chunk(BatchKeys))
        {
            WriteBatch batch = new();
            foreach (byte[] key in chunk)
            {
                random.NextBytes(value);
                batch.Put(key, value);
            }

            await node.WriteAsync(batch);
        }
    })));

    private static async Task<double> GetAsync(ShardForgeCluster node, int keys, TimeSpan length)
    {
        Random random = new(1);
        long count = 0;
        Stopwatch watch = Stopwatch.StartNew();
        for (; watch.Elapsed < length; count++)
        {
            if (await node.GetAsync(KeyOf(random.Next(keys))) is not { Length: ValueBytes })
                throw new InvalidOperationException("A key that was written is not there.");
        }

        return count / watch.Elapsed.TotalSeconds;
    }

    private static byte[] KeyOf(int number)
    {
        byte[] key = new byte[16];
        BinaryPrimitives.WriteInt64BigEndian(key.AsSpan(sizeof(long)), number);
        return key;
    }
}
