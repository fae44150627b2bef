using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>Tests a spilled scan for changes that several feeds read from different positions.</summary>
internal sealed class SharedScanReaderTests
{
    [Test]
    public async Task A_page_with_only_an_omitted_commit_does_not_make_an_earlier_reader_skip_changes()
    {
        await using IStorageEngine engine = await StorageEngines.InMemory().OpenAsync(
            new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });
        StorageBatch batch = new();

        // The runs are (10, 50), (15, 20), and those of the large commit at 30.
        (byte Key, ulong At, int Bytes)[] versions = [(1, 10, 1), (2, 50, 1), (3, 15, 1), (4, 20, 1), (5, 30, 3 << 20), (6, 30, 3 << 20)];
        foreach ((byte user, ulong at, int bytes) in versions)
        {
            byte[] key = new byte[MvccKey.BytesMax(1)], value = new byte[1 + bytes];
            default(VersionHeader).Write(value);
            batch.Put(key.AsSpan(0, MvccKey.WriteVersion(key, [user], new(at))), value);
        }

        await engine.WriteAsync(batch, StorageDurability.Buffered);
        using ChangeCatchUp run = new(new(KeyRange.All, SlotRange.All, PartitionRule.WholeKey), new(1), new(60), bytesMax: 150,
            static () => new(new FaultyFileSystem(), Path.GetFullPath("/tmp-of-feeds/spill")))
        { MayOmit = true };
        while (!run.IsComplete)
            run.Continue(engine, entriesMax: 100);

        Assert.That(Read(after: 20), Is.EqualTo([30UL]));
        Assert.That(Read(after: 10), Is.EqualTo([15UL, 20UL, 30UL]));

        ulong[] Read(ulong after)
        {
            ChangePage page = new(1_000, mayOmit: true);
            run.Read(new(after), page);
            return [.. ChangePage.Read(page.ToArray()).Select(static change => change.Timestamp.Value)];
        }
    }
}
