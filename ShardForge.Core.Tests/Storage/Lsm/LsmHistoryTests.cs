using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Immutable;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Manifest;
using Entries = System.Collections.Immutable.ImmutableSortedDictionary<byte[], byte[]>;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Compares every kind of read of versioned keys with a sorted map, through seeded histories that mix many features.</summary>
[Category("Slow")]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class LsmHistoryTests : EngineBench
{
    private const int NameCount = 40, SuffixBytes = 8;

    private readonly List<(IStorageSnapshot Snapshot, Entries Then)> _snapshots = [];
    private readonly List<(IStorageIterator Iterator, Entries Then)> _iterators = [];
    private readonly List<int> _usable = [.. Enumerable.Range(0, NameCount)];
    private Entries _entries = ImmutableSortedDictionary.Create<byte[], byte[]>(ByteOrder.Instance);
    private Random _random = new(0);
    private StorageEngineContext _context = new();
    private LsmOptions _options = TinyLsm.Options;
    private ulong _version;

    private LsmEngine Engine { get; set; } = null!;

    [Test]
    public Task Range_deletes_that_end_between_versions_hide_only_their_own([Values] LsmCompactionStyle style, [Values(1, 2)] int seed) =>
        RunAsync(style, seed, hasLog: false, DeleteRangeAsync, DeleteRangeAsync, CompactRangeAsync);

    [Test]
    public Task Ingestions_of_several_SSTables_keep_their_place_among_versions([Values] LsmCompactionStyle style) =>
        RunAsync(style, 3, hasLog: true, IngestAsync, IngestAsync, DeleteRangeAsync, CompactRangeAsync, CutPowerAsync);

    [Test]
    public Task Purges_change_nothing_that_any_reader_sees([Values] LsmCompactionStyle style, [Values(4, 5)] int seed) =>
        RunAsync(style, seed, hasLog: false, DropNameAsync, () => Engine.PurgeDeletedRangesAsync(default), IngestAsync, CutPowerAsync);

    [Test]
    public Task Writes_go_on_in_a_checkpoint_of_a_checkpoint([Values] LsmCompactionStyle style, [Values] bool hasLog) =>
        RunAsync(style, 6, hasLog, MoveToCheckpointAsync, IngestAsync, DeleteRangeAsync, CompactRangeAsync, CutPowerAsync);

    [Test]
    public Task Writes_go_on_in_a_repaired_directory([Values] LsmCompactionStyle style) =>
        RunAsync(style, 7, hasLog: true, () => MoveToRepairAsync(losesManifest: false), IngestAsync, DeleteRangeAsync, CompactRangeAsync);

    [Test]
    public Task A_repair_without_the_manifest_resurrects_nothing([Values] LsmCompactionStyle style) =>
        RunAsync(style, 8, hasLog: true, () => MoveToRepairAsync(losesManifest: true), DeleteRangeAsync, CompactRangeAsync);

    // Names differ in length, share more than the eight bytes of an abbreviated key, or end in the highest byte. None begins another.
    private static byte[] Name(int name) => (name % 4) switch
    {
        0 => [(byte)(name + 1), 0],
        1 => [.. "a long common prefix"u8, (byte)name, 0],
        2 => [.. "a long common prefix"u8, (byte)(name - 1), 0xFF],
        _ => [0xFF, 0xFF, (byte)name, .. new byte[name % 7]],
    };

    private static byte[] Key(int name, ulong version)
    {
        byte[] key = [.. Name(name), .. new byte[SuffixBytes]];
        BinaryPrimitives.WriteUInt64BigEndian(key.AsSpan(^SuffixBytes), ~version);
        return key;
    }

    private static string Show(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        $"{Convert.ToHexString(key)}={Convert.ToHexString(value)}";

    private static void CheckScan(IStorageIterator iterator, IEnumerable<KeyValuePair<byte[], byte[]>> expected)
    {
        List<string> forward = [], backward = [];
        for (bool found = iterator.SeekFirst(); found; found = iterator.MoveNext())
            forward.Add(Show(iterator.Key, iterator.Value));
        for (bool found = iterator.SeekLast(); found; found = iterator.MovePrevious())
            backward.Insert(0, Show(iterator.Key, iterator.Value));
        string all = string.Join(' ', expected.Select(static entry => Show(entry.Key, entry.Value)));
        Assert.That(string.Join(' ', forward), Is.EqualTo(all), "forward");
        Assert.That(string.Join(' ', backward), Is.EqualTo(all), "backward");
    }

    private async Task RunAsync(LsmCompactionStyle style, int seed, bool hasLog, params Func<Task>[] events)
    {
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 4, BlockCacheBytes = 1 << 20 });
        _random = new((10 * seed) + (int)style);
        _context = Logged with { WriteAheadLog = hasLog, VersionSuffixBytes = SuffixBytes, Resources = resources };
        _options = TinyLsm.Options with { CompactionStyle = style, TableBytes = 1024, LevelBaseBytes = 4096, BloomBitsPerKey = seed };
        Engine = await OpenAsync(_context, _options);
        try
        {
            for (int step = 0; step < 120; step++)
            {
                await WriteVersionsAsync();
                ChangeReaders();
                if (_random.Next(3) == 0)
                    await events[_random.Next(events.Length)]();
                if (step % 3 != 2)
                    continue;
                await CheckAsync(null, _entries);
                if (_snapshots.Count > 0 && _snapshots[_random.Next(_snapshots.Count)] is var (snapshot, then))
                    await CheckAsync(snapshot, then);
            }

            await Engine.CompactAsync();
            await CheckAsync(null, _entries);
        }
        finally
        {
            await CloseAsync();
        }

        Assert.That((await StorageEngines.VerifyAsync(_context)).Damage, Is.Empty);
    }

    private byte[] AnyKey() => Key(_random.Next(NameCount), (ulong)_random.Next((int)_version + 2));

    private byte[] NewValue()
    {
        byte[] value = new byte[_random.Next(50)];
        _random.NextBytes(value);
        return value;
    }

    private async Task WriteVersionsAsync()
    {
        // Like the applied index of a replica, one key is overwritten by every batch.
        StorageBatch batch = new();
        Put([0]);
        _version++;
        for (int count = _random.Next(1, 7); count > 0; count--)
        {
            if (_random.Next(4) > 0)
            {
                Put(Key(_usable[_random.Next(_usable.Count)], _version));
                continue;
            }

            byte[] old = _entries.Keys.ElementAt(_random.Next(_entries.Count));
            if (old.Length == 1)
                continue;
            batch.Delete(old);
            _entries = _entries.Remove(old);
        }

        await Engine.WriteAsync(batch, StorageDurability.Buffered);

        void Put(byte[] key)
        {
            _entries = _entries.SetItem(key, NewValue());
            batch.Put(key, _entries[key]);
        }
    }

    private void ChangeReaders()
    {
        int choice = _random.Next(12);
        if (choice < 2 && _snapshots.Count < 4)
        {
            _snapshots.Add((Engine.CreateSnapshot(), _entries));
        }
        else if (choice < 5 && _snapshots.Count > 0 && _random.Next(_snapshots.Count) is int at)
        {
            // An iterator outlives the snapshot that it was opened at.
            if (_iterators.Count < 2)
                _iterators.Add((Engine.Scan(KeyRange.All, new() { Snapshot = _snapshots[at].Snapshot }), _snapshots[at].Then));
            _snapshots[at].Snapshot.Dispose();
            _snapshots.RemoveAt(at);
        }
        else if (choice == 5 && _iterators is [var (iterator, then), ..])
        {
            CheckScan(iterator, then);
            iterator.Dispose();
            _iterators.RemoveAt(0);
        }
    }

    private Task DeleteRangeAsync()
    {
        byte[] start = AnyKey();
        byte[][] next = [.. _entries.Keys.Where(key => ByteOrder.Instance.Compare(key, start) > 0).Take(_random.Next(1, 12))];
        return next.Length == 0 ? Task.CompletedTask : DeleteRangeAsync(_random.Next(2) == 0 ? start : next[0], next[^1]);
    }

    private Task DeleteRangeAsync(byte[] start, byte[] end)
    {
        StorageBatch batch = new();
        batch.DeleteRange(start, end);
        _entries = _entries.RemoveRange(_entries.Keys.Where(key => KeyRange.Between(start, end).Contains(key)));
        return Engine.WriteAsync(batch, StorageDurability.Buffered).AsTask();
    }

    // The owner of an engine that purges never uses a deleted range again.
    private Task DropNameAsync()
    {
        int name = _usable[_random.Next(_usable.Count)];
        _usable.Remove(name);
        return DeleteRangeAsync(Name(name), [.. Key(name, 0), 0]);
    }

    private Task CompactRangeAsync()
    {
        byte[][] ends = [.. new[] { AnyKey(), AnyKey() }.Order(ByteOrder.Instance)];
        return Engine.CompactAsync(KeyRange.Between(ends[0], ends[1])).AsTask();
    }

    private async Task IngestAsync()
    {
        _version++;
        List<string> paths = [];
        foreach (int[] names in _usable.Where(_ => _random.Next(6) == 0).OrderBy(Name, ByteOrder.Instance).Chunk(2))
        {
            string path = Path.Combine(_context.Directory!, $"{_version}-{paths.Count}.load");
            paths.Insert(_random.Next(paths.Count + 1), path);
            using LsmTableWriter writer = new(path, _options, Files, SuffixBytes);
            foreach (byte[] key in names.Select(name => Key(name, _version)))
            {
                _entries = _entries.SetItem(key, NewValue());
                writer.Put(key, _entries[key]);
            }

            writer.Finish();
        }

        await Engine.IngestAsync(paths);
        paths.ForEach(Files.Delete);
    }

    private async Task CutPowerAsync()
    {
        await Engine.FlushAsync();
        Files.PowerOff();
        await CloseAsync();
        Files.PowerOn(_random.Next());
        Engine = await OpenAsync(_context, _options);
    }

    private async Task MoveToCheckpointAsync()
    {
        await Engine.CheckpointAsync(Copy + _version);
        await Engine.WriteAsync(Batch("only=original"));
        await CloseAsync();
        Files.PowerCut(_random.Next());
        Engine = await OpenAsync(_context = _context with { Directory = Copy + _version }, _options);
    }

    private async Task MoveToRepairAsync(bool losesManifest)
    {
        await CloseAsync();
        if (losesManifest)
            LoseManifest(_context.Directory!);
        StorageRepair repair = await StorageEngines.RepairAsync(_context, Copy + _version);
        Assert.That(repair.ManifestWasIntact, Is.EqualTo(!losesManifest));
        Engine = await OpenAsync(_context = _context with { Directory = Copy + _version }, _options);
    }

    // A reader of any engine in the process can keep an obsolete SSTable past the close, and only the manifest tells it from a live one.
    private void LoseManifest(string directory)
    {
        ManifestState manifest = ManifestState.Read(Files, directory, CurrentFile.Read(Files, directory));
        foreach ((string path, LsmFileKind kind, ulong number) in LsmFiles.List(Files, directory))
        {
            if (kind == LsmFileKind.Manifest)
                Flip(path, 20);
            else if (kind == LsmFileKind.Table && !manifest.Tables.Keys.Any(table => table.Number == number))
                Files.Delete(path);
        }
    }

    private async Task CloseAsync()
    {
        _snapshots.ForEach(static each => each.Snapshot.Dispose());
        _iterators.ForEach(static each => each.Iterator.Dispose());
        _snapshots.Clear();
        _iterators.Clear();
        await Engine.DisposeAsync();
    }

    private async Task CheckAsync(IStorageSnapshot? snapshot, Entries expected)
    {
        byte[][] ends = [.. new[] { AnyKey(), AnyKey() }.Order(ByteOrder.Instance)];
        foreach (KeyRange range in new[] { KeyRange.All, KeyRange.Between(ends[0], ends[1]) })
        {
            using IStorageIterator iterator = Engine.Scan(range, new() { Snapshot = snapshot });
            CheckScan(iterator, expected.Where(entry => range.Contains(entry.Key)));
        }

        byte[][] keys = [.. _entries.Keys.Where(_ => _random.Next(4) == 0), .. Enumerable.Range(0, 40).Select(_ => AnyKey())];
        _random.Shuffle(keys);
        byte[]?[] values = await Engine.GetManyAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)key)], snapshot);
        Assert.That(values, Is.EqualTo(keys.Select(key => expected.GetValueOrDefault(key))));

        KeyValuePair<byte[], byte[]>[] sorted = [.. expected];
        foreach (int count in new[] { 1, 2, 3, IMultiVersionGet.KeysMax })
            CheckVersions([.. Enumerable.Range(0, count).Select(_ => AnyKey())], snapshot, sorted);
    }

    private void CheckVersions(byte[][] keys, IStorageSnapshot? snapshot, KeyValuePair<byte[], byte[]>[] sorted)
    {
        ByteList asked = new(), values = new();
        int[] found = new int[keys.Length];
        Array.ForEach(keys, key => asked.Add(key));
        Engine.GetVersions(asked, SuffixBytes, values, found);
        foreach ((int at, byte[] key) in keys.Index())
        {
            (byte[]? next, byte[] stored) = Array.Find(sorted, entry => ByteOrder.Instance.Compare(entry.Key, key) >= 0);
            bool exists = next is not null && next.AsSpan().StartsWith(key.AsSpan(..^SuffixBytes));
            byte[] suffix = new byte[SuffixBytes];
            ArrayBufferWriter<byte> value = new();
            Assert.That(
                Engine.TryGetVersion(key, SuffixBytes, suffix, value, snapshot) ? Show(suffix, value.WrittenSpan) : null,
                Is.EqualTo(exists ? Show(next.AsSpan(^SuffixBytes), stored) : null));
            if (snapshot is null && found[at] != IMultiVersionGet.Unknown)
                Assert.That(found[at] == IMultiVersionGet.Absent ? null : values[found[at]].ToArray(), Is.EqualTo(exists ? stored : null));
        }
    }
}
