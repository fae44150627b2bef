using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>A catch-up scan returns the changes of its window in commit order, however they are stored and however many they are.</summary>
[Parallelizable(ParallelScope.All), FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class ChangeCatchUpTests
{
    private static readonly ChangeFilter s_all = new(KeyRange.All, SlotRange.All, PartitionRule.WholeKey);
    private static readonly Timestamp s_after = new(20), s_upTo = new(280);
    private static readonly string s_directory = Path.GetFullPath("/tmp-of-feeds");

    private readonly FaultyFileSystem _files = new();
    private readonly List<ChangeEvent> _written = [];
    private int _scans;

    private IEnumerable<string> Expected =>
        _written.Where(static each => each.Timestamp > s_after && each.Timestamp <= s_upTo).Select(Show);

    [Test]
    public async Task A_backlog_of_any_size_takes_one_pass([Values("memory", "format 2", "format 3")] string kind,
        [Values(1, 2_000, 1 << 20)] int bytesMax)
    {
        await using IStorageEngine engine = await FillAsync(kind);
        Assert.That(ReadAll(engine, bytesMax).Select(Show), Is.EqualTo(Expected));
        Assert.That((_scans, _files.ListFiles(s_directory).Count), Is.EqualTo((1, 0)));
    }

    [Test]
    public async Task A_disk_that_refuses_the_spill_costs_more_passes_and_no_change([Values(0, 3, 70)] int goodWrites)
    {
        await using IStorageEngine engine = await FillAsync("format 3");
        int writes = 0;
        _files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Write && operation.Offset == 0)
                writes = 0;
            if (operation.Kind == FileOperationKind.Write && ++writes > goodWrites)
                throw new IOException("The disk is full.");
        };
        Assert.That(ReadAll(engine, bytesMax: 300).Select(Show), Is.EqualTo(Expected));
        Assert.That(_scans, Is.GreaterThan(1));
        Assert.That(_files.ListFiles(s_directory), Is.Empty);
    }

    [Test]
    public async Task A_spilled_scan_answers_requests_in_any_order()
    {
        await using IStorageEngine engine = await FillAsync("format 3");
        using ChangeCatchUp run = Scan(engine, s_after, bytesMax: 2_000);
        foreach (ulong after in new ulong[] { 200, 20, 20, 279, 90 })
        {
            ChangePage page = new(200);
            Timestamp end = run.Read(new(after), page) ? page.Last : s_upTo;
            Assert.That(ChangePage.Read(page.ToArray()).Select(Show),
                Is.EqualTo(_written.Where(each => each.Timestamp.Value > after && each.Timestamp <= end).Select(Show)));
        }
    }

    [Test]
    public async Task A_change_is_said_to_replace_a_value_only_if_it_does()
    {
        await using IStorageEngine engine = await FillAsync("format 3");
        ChangeEvent[] replacing = [.. ReadAll(engine, bytesMax: 2_000).Where(static each => each.Replaces)];
        Assert.That(replacing, Has.Length.GreaterThan(100));
        Assert.That(replacing.Select(change => _written.Last(
            each => each.Timestamp < change.Timestamp && each.Key.AsSpan().SequenceEqual(change.Key)).Value), Has.None.Null);
    }

    [Test]
    public async Task A_large_commit_is_omitted_and_the_same_scan_goes_on_after_it([Values(100_000, 1 << 24)] int bytesMax)
    {
        await using IStorageEngine engine = await OpenAsync(StorageEngines.Lsm(), isPartitioned: true);
        await WriteAsync(engine, [new(new(30), [9], [1])]);
        await WriteAsync(
            engine, [.. Enumerable.Range(0, 200).Select(static key => new ChangeEvent(new(40), [(byte)key], new byte[30_000]))]);
        await WriteAsync(engine, [new(new(50), [199], [2])]);
        await engine.FlushAsync();
        Assert.That(ReadAll(engine, bytesMax).Select(Show), Is.EqualTo(new[] { "30:09=01", "40:FF=-", "50:C7=02" }));
        Assert.That(_scans, Is.EqualTo(1));
    }

    private static string Show(ChangeEvent change) =>
        $"{change.Timestamp.Value}:{Convert.ToHexString(change.Key)}={(change.Value is null ? "-" : Convert.ToHexString(change.Value))}";

    private static ValueTask<IStorageEngine> OpenAsync(IStorageEngineFactory factory, bool isPartitioned) => factory.OpenAsync(
        new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes, MayPartitionTables = () => isPartitioned });

    private async Task<IStorageEngine> FillAsync(string kind)
    {
        IStorageEngine engine = await OpenAsync(kind is "memory" ? StorageEngines.InMemory() : TinyLsm.Factory, kind is "format 3");
        System.Random random = new(7);
        for (ulong at = 1; at <= 300; at++)
        {
            await WriteAsync(engine, [.. Enumerable.Range(0, random.Next(4)).Select(_ => (byte)random.Next(60)).Distinct().Order()
                .Select(key => new ChangeEvent(new(at), [key], random.Next(4) == 0 ? null : [(byte)at, key]))]);
        }

        return engine;
    }

    private ValueTask WriteAsync(IStorageEngine engine, ChangeEvent[] commit)
    {
        StorageBatch batch = new();
        foreach (ChangeEvent change in commit)
        {
            byte[] key = new byte[MvccKey.BytesMax(change.Key.Length)], header = new byte[1];
            new VersionHeader { IsDeleted = change.Value is null }.Write(header);
            batch.Put(key.AsSpan(0, MvccKey.WriteVersion(key, change.Key, change.Timestamp)), [.. header, .. change.Value ?? []]);
        }

        _written.AddRange(commit);
        return engine.WriteAsync(batch, StorageDurability.Buffered);
    }

    private ChangeCatchUp Scan(IStorageEngine engine, Timestamp after, int bytesMax)
    {
        Assert.That(++_scans, Is.LessThan(500));
        ChangeCatchUp run = new(s_all, after, s_upTo, bytesMax, () => new(_files, Path.Combine(s_directory, "spill")))
        {
            MayOmit = true,
            TellsReplaced = true,
        };
        while (!run.IsComplete)
            run.Continue(engine, entriesMax: 37);
        return run;
    }

    private List<ChangeEvent> ReadAll(IStorageEngine engine, int bytesMax)
    {
        List<ChangeEvent> read = [];
        for (Timestamp after = s_after; after < s_upTo;)
        {
            using ChangeCatchUp run = Scan(engine, after, bytesMax);
            Assert.That(run.HeldBytes, Is.LessThan(bytesMax + 1_000));
            while (after < run.Cut)
            {
                ChangePage page = new(120, mayOmit: true);
                after = run.Read(after, page) ? page.Last : run.Cut;
                read.AddRange(ChangePage.Read(page.ToArray()));
            }
        }

        return read;
    }
}
