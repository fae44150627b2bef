using System.Buffers;
using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests at which moment readers and compactions take a value with a time to live as expired.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class ValueExpiryTests
{
    private static readonly TimeSpan s_life = TimeSpan.FromMinutes(1);
    private readonly FakeTimeProvider _time = new();

    [Test]
    public async Task Every_move_of_an_iterator_skips_the_values_that_had_expired_when_it_was_opened()
    {
        await using IStorageEngine engine = await OpenAsync();
        for (byte key = 0; key < 8; key++)
            await engine.PutAsync(new[] { key }, new[] { key });
        _time.Advance(TimeSpan.FromMilliseconds(1));
        await engine.PutAsync(new byte[] { 2 }, new byte[] { 2 });
        await engine.PutAsync(new byte[] { 5 }, new byte[] { 5 });
        _time.Advance(s_life - TimeSpan.FromMilliseconds(1));
        using IStorageIterator entries = engine.Scan(KeyRange.All);
        _time.Advance(s_life);
        await engine.CompactAsync();
        int[] found =
        [
            At(entries.SeekFirst()), At(entries.MoveNext()), At(entries.MoveNext()),
            At(entries.SeekLast()), At(entries.MovePrevious()), At(entries.MovePrevious()),
            At(entries.Seek([3])), At(entries.SeekForPrevious([4])), At(entries.Seek([6])), At(entries.SeekForPrevious([1])),
        ];
        Assert.That(found, Is.EqualTo(new[] { 2, 5, -1, 5, 2, -1, 5, 2, -1, -1 }));

        int At(bool isThere) => isThere ? entries.Value[0] : -1;
    }

    [Test]
    public async Task An_expired_value_is_reclaimed_when_the_last_reader_of_its_time_has_ended([Values] bool commits)
    {
        await using IStorageEngine engine = await OpenAsync();
        await engine.PutAsync(new byte[] { 1 }, new byte[3]);
        using IStorageSnapshot first = engine.CreateSnapshot();
        await using IStorageTransaction transaction = await engine.BeginTransactionAsync();
        _time.Advance(s_life);
        using IStorageSnapshot later = engine.CreateSnapshot();
        first.Dispose();
        first.Dispose();
        await engine.CompactAsync();
        Assert.That(await transaction.GetAsync(new byte[] { 1 }), Is.Not.Null);

        if (commits)
            await transaction.CommitAsync();
        else
            await transaction.DisposeAsync();
        await engine.CompactAsync();
        StorageStatistics now = engine.GetStatistics();
        Assert.That((now.OpenSnapshots, now.Levels.Sum(static level => level.Entries)), Is.EqualTo((1, 0L)));
    }

    [Test]
    public async Task A_batch_keeps_its_deletes_and_large_values_and_a_snapshot_serves_only_its_own_engine()
    {
        await using IStorageEngine engine = await OpenAsync(), other = await OpenAsync();
        StorageBatch batch = new();
        for (byte key = 0; key < 6; key++)
            batch.Put([key], new byte[key * 249]);
        batch.Delete([2]);
        batch.DeleteRange([3], [5]);
        await engine.WriteAsync(batch);
        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        await engine.DeleteAsync(new byte[] { 1 });
        _time.Advance(s_life);
        List<int> lengths = [];
        using IStorageIterator entries = engine.Scan(KeyRange.All, new StorageScanOptions { Snapshot = snapshot });
        while (entries.MoveNext())
            lengths.Add(entries.Value.Length);
        Assert.That(lengths, Is.EqualTo(new[] { 0, 249, 1_245 }));
        Assert.That(() => other.TryGet([0], new ArrayBufferWriter<byte>(), snapshot), Throws.ArgumentException);
    }

    private ValueTask<IStorageEngine> OpenAsync() => StorageEngines.Lsm(new LsmOptions { TimeToLive = s_life })
        .OpenAsync(new StorageEngineContext { Directory = "/db", FileSystem = new InMemoryFileSystem(), TimeProvider = _time });
}
