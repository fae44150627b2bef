using System.Buffers;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests exactly what compactions, purges and full rewrites remove from the disk.</summary>
public sealed class ReclaimedSpaceTests
{
    [Test]
    public async Task A_compaction_keeps_one_version_of_a_key_for_each_snapshot_that_is_still_open()
    {
        await using HandDrivenLsm lsm = await OpenAsync((0, 1), (0, 1));
        using IStorageSnapshot first = lsm.Engine.CreateSnapshot(), twin = lsm.Engine.CreateSnapshot();
        await lsm.AddTableAsync(0, 1);
        await lsm.AddTableAsync(0, 1);
        using IStorageSnapshot second = lsm.Engine.CreateSnapshot();
        await lsm.DeleteAsync(0, 1);
        List<(int, long, long)> kept = [];
        foreach (IStorageSnapshot closed in new[] { first, first, second, twin })
        {
            closed.Dispose();
            await lsm.Engine.CompactAsync();
            StorageStatistics now = lsm.Engine.GetStatistics();
            kept.Add((now.OpenSnapshots, now.Levels.Sum(static level => level.Entries), now.RangeDeletes));
        }

        Assert.That(kept, Is.EqualTo(new (int, long, long)[] { (2, 2, 1), (2, 2, 1), (1, 1, 1), (0, 0, 0) }));
    }

    [Test]
    public async Task A_compaction_that_finds_the_disk_full_deletes_the_SSTables_that_it_has_finished()
    {
        await using HandDrivenLsm lsm = await OpenAsync((0, 60), (0, 60));
        lsm.Options = lsm.Options with { TableBytes = 8_192 };
        await lsm.OpenAsync();
        string[] before = lsm.Tables;
        int writes = 0;
        lsm.Files.FailWhen(
            step => step.Kind == FileOperationKind.Write && HandDrivenLsm.IsTable(step.Path) && ++writes == 3, FileFault.DiskFull);
        await Assert.ThatAsync(() => lsm.Engine.CompactAsync().AsTask(), Throws.InstanceOf<OverloadedException>());
        await lsm.UntilTablesAsync(2);
        Assert.That(lsm.Tables, Is.EqualTo(before));
    }

    [Test]
    public async Task A_purge_removes_two_ranges_and_keeps_later_writes_and_untouched_SSTables([Values] bool isFlushed)
    {
        await using HandDrivenLsm lsm = await OpenAsync((0, 10), (10, 20), (20, 30), (30, 40));
        string[] before = lsm.Tables;
        await lsm.DeleteAsync(10, 20);
        await lsm.DeleteAsync(31, 39);
        await lsm.PutAsync(15, 16);
        if (isFlushed)
            await lsm.Engine.FlushAsync();
        Assert.That(await lsm.Engine.PurgeDeletedRangesAsync(default));
        Assert.That(await lsm.Engine.PurgeDeletedRangesAsync(default), Is.False);
        await lsm.UntilTablesAsync(4);
        Assert.That(lsm.Tables.Intersect(before), Is.EqualTo(new[] { before[0], before[2] }));

        await CutPowerAsync(lsm, seed: isFlushed ? 1 : 2);
        Assert.That(lsm.Scan(), Is.EqualTo(Enumerable.Range(0, 40).Where(static key => key is < 10 or 15 or (>= 20 and <= 30) or 39)));
        Assert.That(lsm.Engine.GetStatistics().RangeDeletes, Is.Zero);
    }

    [Test]
    public async Task A_purge_keeps_the_tombstone_while_one_SSTable_could_not_be_rewritten([Values(1, 2)] int failingWrite)
    {
        await using HandDrivenLsm lsm = await OpenAsync((0, 10), (10, 20));
        await lsm.DeleteAsync(1, 19);
        await lsm.Engine.FlushAsync();
        lsm.Files.FailWhen(
            step => step.Kind == FileOperationKind.Write && HandDrivenLsm.IsTable(step.Path) && --failingWrite == 0, FileFault.DiskFull);
        foreach (int tombstones in new[] { 1, 0 })
        {
            Assert.That(await lsm.Engine.PurgeDeletedRangesAsync(default));
            Assert.That(lsm.Scan(), Is.EqualTo(new[] { 0, 19 }));
            Assert.That(lsm.Engine.GetStatistics().RangeDeletes, Is.EqualTo(tombstones));
            await lsm.UntilTablesAsync(2 + tombstones);
        }
    }

    [Test]
    public async Task A_power_cut_during_a_purge_leaves_all_or_none_of_a_range_that_is_still_read()
    {
        for (int step = 1; ; step++)
        {
            await using HandDrivenLsm lsm = await OpenAsync((0, 4), (4, 8));
            await lsm.DeleteAsync(0, 7);
            int left = step;
            lsm.Files.FailWhen(
                each => each.Kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory && --left == 0, FileFault.PowerOff);
            Task purge = lsm.Engine.PurgeDeletedRangesAsync(KeyRange.All, default);
            await purge.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await CutPowerAsync(lsm, step);
            Assert.That(lsm.Scan().Count, purge.IsCompletedSuccessfully ? Is.EqualTo(1) : Is.AnyOf(1, 8), $"step {step}");
            if (purge.IsCompletedSuccessfully)
                return;
        }
    }

    [Test]
    public async Task A_rewrite_pauses_after_each_range_and_replaces_every_SSTable_and_the_manifest()
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        for (int first = 0; first < 30; first += 10)
        {
            await lsm.PutAsync(first, first + 10);
            await lsm.Engine.CompactAsync(KeyRange.From(KeyOf(first)));
        }

        await lsm.UntilTablesAsync(3);
        string[] before = [.. lsm.Files.ListFiles(lsm.Context.Directory!).Where(static path => Path.GetFileName(path).Any(char.IsDigit))];
        long bytes = lsm.Engine.GetStatistics().Levels.Sum(static level => level.Bytes);
        List<(long Bytes, int Replaced)> ranges = [];
        long earlier = lsm.Engine.GetStatistics().Compactions;
        await lsm.Engine.RewriteAsync(rangeBytes: 1, async done =>
        {
            await Task.Delay(20);
            ranges.Add((done, (int)(lsm.Engine.GetStatistics().Compactions - earlier)));
        }, static _ => { }, default);
        Assert.That(ranges.Select(static range => range.Replaced), Is.EqualTo(new[] { 1, 2, 3 }));
        Assert.That(ranges.Sum(static range => range.Bytes), Is.EqualTo(bytes));
        Assert.That(before, Has.Length.EqualTo(4).And.None.Matches<string>(lsm.Files.FileExists!));
    }

    [TestCase("A read of the replica is under way")]
    [TestCase("A reader still uses")]
    [TestCase("cannot be deleted")]
    public async Task A_rewrite_names_its_obstacle_and_waits_until_that_is_gone(string obstacle)
    {
        await using HandDrivenLsm lsm = await OpenAsync((0, 10));
        string old = lsm.Tables.Single();
        using IDisposable? reader = obstacle.StartsWith("A read ", StringComparison.Ordinal) ? lsm.Engine.CreateSnapshot()
            : obstacle.StartsWith("A reader", StringComparison.Ordinal) ? lsm.Engine.Scan(KeyRange.All) : null;
        lsm.Files.BeforeOperation = step =>
        {
            if (reader is null && step.Kind == FileOperationKind.Delete && step.Path == old)
                throw new IOException("The file is busy.");
        };
        await lsm.PutAsync(0, 1);
        string? reason = null;
        Task rewrite = lsm.Engine.RewriteAsync(long.MaxValue, static _ => Task.CompletedTask, now => reason = now, default);
        await TestData.UntilAsync(
            () => rewrite.IsCompleted || reason?.Contains(obstacle, StringComparison.Ordinal) == true, HealthWaits.Patience, obstacle);
        await Task.Delay(20);
        Assert.That(!rewrite.IsCompleted && lsm.Files.FileExists(old));
        reader?.Dispose();
        lsm.Files.BeforeOperation = null;
        await rewrite.WaitAsync(HealthWaits.Patience);
        Assert.That(reason is null && !lsm.Files.FileExists(old));
    }

    [Test]
    public async Task A_rewrite_repeats_a_range_whose_filter_a_new_snapshot_has_kept_from_running()
    {
        await using HandDrivenLsm lsm = await OpenAsync((0, 10));
        lsm.Context = lsm.Context with { CompactionFilter = new KeepsOnlyLimit() };
        await lsm.OpenAsync();
        IStorageSnapshot? snapshot = null;
        List<int> counts = [];
        await lsm.Engine.RewriteAsync(long.MaxValue, _ =>
        {
            snapshot!.Dispose();
            counts.Add(lsm.Scan().Count);
            return Task.CompletedTask;
        }, _ =>
        {
            if (snapshot is not null)
                return;
            snapshot = lsm.Engine.CreateSnapshot();
            lsm.PutAsync(0, 1).Wait();
        }, default);
        Assert.That(counts, Is.EqualTo(new[] { 10, 1 }));
    }

    private static async Task<HandDrivenLsm> OpenAsync(params (int First, int End)[] tables)
    {
        HandDrivenLsm lsm = new();
        await lsm.OpenAsync();
        foreach ((int first, int end) in tables)
            await lsm.AddTableAsync(first, end);
        return lsm;
    }

    private static async Task CutPowerAsync(HandDrivenLsm lsm, int seed)
    {
        lsm.Files.PowerOff();
        await lsm.Engine.DisposeAsync();
        lsm.Files.PowerOn(seed);
        lsm.Files.FailNothing();
        await lsm.OpenAsync();
    }

    /// <summary>Reads the first key, as a replica reads its history limit, and drops all others.</summary>
    private sealed class KeepsOnlyLimit : ICompactionFilterSource, ICompactionFilter
    {
        public ICompactionFilter? Begin(CompactionScope scope) =>
            scope.TryGetDurable(KeyOf(0), new ArrayBufferWriter<byte>()) ? this : null;

        public CompactionVerdict Decide(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isBottom) =>
            key.SequenceEqual(KeyOf(0)) ? CompactionVerdict.Keep : CompactionVerdict.Drop;
    }
}
