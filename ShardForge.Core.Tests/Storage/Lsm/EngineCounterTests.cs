using System.Globalization;
using System.Reflection;
using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Compares statistics, estimates and samples with what was written.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class EngineCounterTests : EngineBench
{
    [Test]
    public async Task The_counters_match_the_calls_and_the_files([Values("lsm", "InMemory")] string kind)
    {
        await using IStorageEngine engine = await Factory(kind).OpenAsync(Unlogged);
        long written = 0;
        Files.BeforeOperation = operation => Interlocked.Add(ref written, operation.Kind == FileOperationKind.Write ? operation.Bytes : 0);
        string[] batches = ["a=1 b=1 c=1 d=1", "a x..z"];
        await FlushAsync(engine, batches);
        await engine.WriteAsync(new StorageBatch());
        await engine.GetAsync("a"u8.ToArray());
        await engine.GetManyAsync(["b"u8.ToArray(), "q"u8.ToArray()]);

        StorageStatistics found = engine.GetStatistics();
        Assert.That((found.Writes, found.Reads, found.Flushes, found.KeyCountEstimate), Is.EqualTo((6L, 3L, 2L, 3L)));
        Assert.That(found.UserBytesWritten, Is.EqualTo(batches.Sum(static each => Batch(each).Encoded.Length)));
        Assert.That(found.DiskBytesWritten, Is.EqualTo(Interlocked.Read(ref written)));
        Assert.That(found.DiskBytes, Is.EqualTo(Named(".sst").Concat(Named("MANIFEST")).Concat(Named("image")).Sum(p => Read(p).Length)));
        if (kind != "lsm")
            return;
        long bytes = Named(".sst").Sum(path => Read(path).Length);
        Assert.That(found.Levels[0], Is.EqualTo(
            new StorageLevelStatistics(0, 2, bytes) { Entries = 5, Deletes = 1, RangeDeletes = 1, BytesWritten = bytes }));
        Assert.That(found.RangeDeletes, Is.EqualTo(1));
    }

    [Test]
    public async Task The_cache_reads_of_a_node_include_those_of_closed_engines()
    {
        using StorageResources resources = new();
        (long Hits, long Misses) sum = default;
        foreach (string directory in new[] { Root, Copy })
        {
            await using LsmEngine engine = await OpenAsync(Unlogged with { Directory = directory, Resources = resources });
            await FlushAsync(engine, "a=1");
            for (int read = 0; read < 4; read++)
                await engine.GetAsync("a"u8.ToArray());
            StorageStatistics found = engine.GetStatistics();
            Assert.That(new[] { found.BlockCacheHits, found.BlockCacheMisses }, Is.All.Positive);
            sum = (sum.Hits + found.BlockCacheHits, sum.Misses + found.BlockCacheMisses);
            Assert.That(resources.CacheReads, Is.EqualTo(sum));
        }

        Assert.That(resources.CacheReads, Is.EqualTo(sum));
    }

    [Test]
    public void The_statistics_of_engines_are_summed_except_for_the_shared_cache()
    {
        StorageStatistics sum = StatisticsSum.Of([Engine(1), Engine(100)]);
        StorageStatistics expected = Engine(101) with { BlockCacheBytes = Engine(100).BlockCacheBytes };

        Assert.That(sum.Levels, Is.EqualTo(expected.Levels));
        Assert.That(sum with { Levels = expected.Levels }, Is.EqualTo(expected));
        Assert.That(StatisticsSum.Of([Engine(1), new() { Engine = "memory" }]).Engine, Is.Empty);

        static StorageStatistics Engine(int scale) => Fill(new StorageStatistics
        {
            Engine = "lsm",
            WriteStallTime = TimeSpan.FromSeconds(scale),
            Levels = [Fill(new StorageLevelStatistics(0, 0, 0), scale) with { Level = 0 }, new(1, scale, scale)],
        }, scale);

        static T Fill<T>(T record, int scale)
        {
            int number = 0;
            foreach (PropertyInfo property in typeof(T).GetProperties().Where(static it => it.CanWrite && it.PropertyType.IsPrimitive))
                property.SetValue(record, Convert.ChangeType(++number * scale, property.PropertyType, CultureInfo.InvariantCulture));
            return record;
        }
    }

    [Test]
    public async Task An_estimate_is_close_to_the_number_of_keys_and_reads_only_the_edges_of_the_range()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, Rows(1000, 200), Rows(1200, 200), Rows(1400, 200));
        await WriteAsync(engine, $"{Rows(1600, 20)} 1700");
        Assert.That(Estimate(1600, 1800) with { Bytes = 0 }, Is.EqualTo(new RangeEstimate(0, Entries: 20, EntriesRead: 21)));
        Assert.That(Estimate(1200, 1400), Is.EqualTo(new RangeEstimate(Read(Named(".sst")[1]).Length, Entries: 200, EntriesRead: 0)));
        Assert.That(Estimate(1010, 1013).Entries, Is.EqualTo(3));
        for (int start = 1003; start < 1600; start += 97)
        {
            for (int end = start + 40; end < 1620; end += 83)
            {
                Assert.That(Estimate(start, end).Entries, Is.EqualTo(end - start).Within(8), $"{start} to {end}");
                Assert.That(Estimate(start, end).EntriesRead, Is.LessThan(50), $"{start} to {end}");
            }
        }

        RangeEstimate Estimate(int start, int end) =>
            engine.Estimate(KeyRange.Between(TestData.Bytes($"{start}"), TestData.Bytes($"{end}")));
    }

    [Test]
    public async Task A_sample_of_entries_stands_for_the_bytes_of_every_SSTable_and_skips_deletes()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, Rows(1000, 300), Rows(2000, 100));
        await WriteAsync(engine, "3000=abc 4000");
        long[] bytes = new long[5];
        await engine.SampleEntriesAsync(20, (key, _, weight) => bytes[key[0] - '0'] += weight, CancellationToken.None);

        int[] sizes = [.. Named(".sst").Select(path => Read(path).Length)];
        Assert.That(bytes[1..3], Is.EqualTo(sizes).Within(sizes.Sum() / 15));
        Assert.That(bytes[3..], Is.EqualTo([7L, 0L]));
    }

    private static string Rows(int first, int count) =>
        string.Join(' ', Enumerable.Range(first, count).Select(static key => $"{key}={new string('x', 20)}"));
}
