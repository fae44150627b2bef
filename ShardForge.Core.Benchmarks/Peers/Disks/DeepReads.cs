using System.Buffers.Binary;
using System.ComponentModel;
using System.Diagnostics;
using System.Text.Json;
using ShardForge.Storage;
using static ShardForge.Benchmarks.Peers.Engines.RocksDbNative;

namespace ShardForge.Benchmarks.Peers.Disks;

/// <summary>Random multi-key reads by one caller, with direct I/O and four times as much data as cache, beside RocksDB and fio.</summary>
internal static class DeepReads
{
    private const int Keys = 500_000, KeyBytes = 16, ValueBytes = 200, BatchKeys = 1_000, Rounds = 5;
    private const long CacheBytes = (long)Keys * (KeyBytes + ValueBytes) / 4;
    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1);

    public static async Task<int> RunAsync(int depth)
    {
        DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-reads-");
        try
        {
            using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = CacheBytes, DirectReads = true });
            await using IStorageEngine engine = await StorageEngines.Lsm().OpenAsync(
                new StorageEngineContext { Directory = Path.Combine(folder.FullName, "lsm"), Resources = resources });
            using Rocks rocks = new(Path.Combine(folder.FullName, "rocksdb"));
            await FillAsync(engine, rocks);
            await CompareAsync(engine, rocks, depth, Path.Combine(folder.FullName, "fio"));
            return 0;
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    public static double Median(IEnumerable<double> values) => values.Order().ElementAt(values.Count() / 2);

    /// <summary>Repeats a call for a while, and returns the calls per second.</summary>
    public static async Task<double> MeasureAsync(TimeSpan time, Func<ValueTask> call)
    {
        Stopwatch watch = Stopwatch.StartNew();
        long calls = 0;
        for (; watch.Elapsed < time; calls++)
            await call();
        return calls / watch.Elapsed.TotalSeconds;
    }

    private static async Task FillAsync(IStorageEngine engine, Rocks rocks)
    {
        Random random = new(1);
        byte[] key = new byte[KeyBytes], value = new byte[ValueBytes];
        StorageBatch batch = new();
        for (int number = 0; number < Keys; number++)
        {
            BinaryPrimitives.WriteInt64BigEndian(key, number);
            random.NextBytes(value);
            batch.Put(key, value);
            rocks.Put(key, value);
            if (batch.Count < BatchKeys && number < Keys - 1)
                continue;
            await engine.WriteAsync(batch, StorageDurability.Buffered);
            batch.Clear();
        }

        await engine.CompactAsync();
        rocks.Compact();
    }

    private static async Task CompareAsync(IStorageEngine engine, Rocks rocks, int depth, string fioFile)
    {
        Random random = new(2);
        byte[] buffer = new byte[depth * KeyBytes];
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, depth).Select(index => buffer.AsMemory(index * KeyBytes, KeyBytes))];
        List<(double Own, double Blocks, double Rocks, double Fio)> rounds = [];

        // The first two rounds fill the caches.
        for (int round = -2; round < Rounds; round++)
        {
            StorageStatistics before = engine.GetStatistics();
            double own = depth * await MeasureAsync(s_round, async () =>
            {
                Choose();
                if (Array.IndexOf(await engine.GetManyAsync(keys), null) >= 0)
                    throw new InvalidOperationException("A key is missing.");
            });
            StorageStatistics after = engine.GetStatistics();
            double blocks = own * (after.BlockCacheMisses - before.BlockCacheMisses) / (after.Reads - before.Reads);
            double peer = depth * await MeasureAsync(s_round, () =>
            {
                Choose();
                rocks.Get(buffer, depth);
                return default;
            });
            if (round >= 0)
                rounds.Add((own, blocks, peer, await RunFioAsync(fioFile, depth)));
        }

        Console.WriteLine($"{depth} keys in each read; the medians of {Rounds} alternating rounds");
        Console.WriteLine($"ShardForge  {Median(rounds.Select(static it => it.Own)),9:N0} keys/s, "
            + $"{Median(rounds.Select(static it => it.Blocks)):N0} blocks/s from the disk");
        Console.WriteLine($"RocksDB     {Median(rounds.Select(static it => it.Rocks)),9:N0} keys/s    "
            + $"ratio {Median(rounds.Select(static it => it.Own / it.Rocks)):0.00}");
        Console.WriteLine($"fio         {Median(rounds.Select(static it => it.Fio)),9:N0} reads/s   "
            + $"ratio of blocks {Median(rounds.Select(static it => it.Blocks / it.Fio)):0.00}");

        void Choose()
        {
            for (int index = 0; index < depth; index++)
                BinaryPrimitives.WriteInt64BigEndian(buffer.AsSpan(index * KeyBytes), random.Next(Keys));
        }
    }

    /// <summary>Returns fio's random reads of 4 KiB per second, with its queue always full, or NaN if fio is not installed.</summary>
    private static async Task<double> RunFioAsync(string file, int depth)
    {
        ProcessStartInfo start = new("fio",
        [
            "--name=reads", $"--filename={file}", $"--size={4 * CacheBytes}", "--rw=randread", "--bs=4k", "--direct=1",
            "--ioengine=io_uring", $"--iodepth={depth}", "--time_based", $"--runtime={s_round.TotalSeconds}", "--output-format=json",
        ])
        { RedirectStandardOutput = true, UseShellExecute = false };
        try
        {
            using Process fio = Process.Start(start)!;
            using JsonDocument result = await JsonDocument.ParseAsync(fio.StandardOutput.BaseStream);
            return result.RootElement.GetProperty("jobs")[0].GetProperty("read").GetProperty("iops").GetDouble();
        }
        catch (Win32Exception)
        {
            return double.NaN;
        }
    }

    [System.Diagnostics.CodeAnalysis.SuppressMessage("Usage", "CA2216", Justification = "The benchmark always disposes it.")]
    private sealed unsafe class Rocks : IDisposable
    {
        private readonly nint _db, _family, _read = rocksdb_readoptions_create(), _write = rocksdb_writeoptions_create();

        public Rocks(string path)
        {
            const int Lz4 = 4;
            nint options = rocksdb_options_create(), table = rocksdb_block_based_options_create();
            rocksdb_block_based_options_set_filter_policy(table, rocksdb_filterpolicy_create_bloom(10));
            rocksdb_block_based_options_set_block_cache(table, rocksdb_cache_create_lru((nuint)CacheBytes));
            rocksdb_options_set_block_based_table_factory(options, table);
            rocksdb_options_set_create_if_missing(options, 1);
            rocksdb_options_set_compression(options, Lz4);
            rocksdb_options_set_use_direct_reads(options, 1);
            rocksdb_readoptions_set_async_io(_read, 1);
            byte* error = null;
            fixed (byte* name = Name(path))
                _db = rocksdb_open(options, name, &error);
            Check(error);
            _family = rocksdb_get_default_column_family_handle(_db);
        }

        public void Put(byte[] key, byte[] value)
        {
            byte* error = null;
            fixed (byte* keyAt = key, valueAt = value)
                rocksdb_put(_db, _write, keyAt, KeyBytes, valueAt, ValueBytes, &error);
            Check(error);
        }

        public void Compact() => rocksdb_compact_range(_db, null, 0, null, 0);

        public void Get(byte[] buffer, int count)
        {
            nint[] keys = new nint[count], values = new nint[count], errors = new nint[count];
            nuint[] lengths = new nuint[count];
            fixed (byte* first = buffer)
            fixed (nint* keysAt = keys, valuesAt = values, errorsAt = errors)
            fixed (nuint* lengthsAt = lengths)
            {
                for (int index = 0; index < count; index++)
                    (keys[index], lengths[index]) = ((nint)(first + (index * KeyBytes)), KeyBytes);
                rocksdb_batched_multi_get_cf(_db, _read, _family, (nuint)count, (byte**)keysAt, lengthsAt, valuesAt, (byte**)errorsAt, 0);
            }

            foreach (nint value in values)
                rocksdb_pinnableslice_destroy(value != 0 ? value : throw new InvalidOperationException("RocksDB did not return a key."));
        }

        public void Dispose() => rocksdb_close(_db);
    }
}
