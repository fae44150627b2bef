using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Testing;
using ShardForge.Tests.Storage.Lsm;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>Tests which SSTables and blocks move to the object store, and what a failed move leaves.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class ColdMoveTests
{
    private readonly ScriptedColdStore _store = new();
    private readonly FakeTimeProvider _time = new();

    [Test]
    public async Task An_SSTable_moves_only_if_it_is_old_and_no_older_one_lies_below_it([Values] bool isCompacted)
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        if (isCompacted)
            await lsm.Engine.CompactAsync();
        await lsm.AddTableAsync(50, 150);
        Assert.That(lsm.Engine.Cold.FindOld(_time.GetUtcNow().AddTicks(-1)), Is.Null);
        Assert.That(FindOld(lsm)!.Smallest, Is.EqualTo(KeyOf(0)));
        Assert.That(await MoveAsync(lsm, FindOld(lsm)!));
        Assert.That(FindOld(lsm), Is.Null);
    }

    [Test]
    public async Task An_SSTable_that_is_gone_or_has_too_little_to_move_is_not_uploaded()
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        TableFile gone = FindOld(lsm)!;
        await lsm.Engine.CompactAsync();
        Assert.That(await MoveAsync(lsm, gone), Is.False);
        Assert.That(await MoveAsync(lsm, FindOld(lsm)!, KeyRange.Between(KeyOf(50), KeyOf(55))), Is.False);
        Assert.That(FindOld(lsm), Is.Null, "it is not tried again");
        Assert.That(_store.Objects, Is.Empty);
    }

    [Test]
    public async Task A_corrupt_SSTable_is_neither_uploaded_nor_tried_again()
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        using (IFile file = lsm.Files.Open(lsm.Tables.Single(), FileOpenMode.ReadWrite))
            file.Write(new byte[16], 25_000);
        await Assert.ThatAsync(() => MoveAsync(lsm, FindOld(lsm)!), Throws.InstanceOf<CorruptionException>());
        Assert.That(FindOld(lsm), Is.Null);
        Assert.That(_store.Objects, Is.Empty);
    }

    [Test]
    public async Task Keys_outside_the_movable_ranges_are_scanned_without_the_store([Range(0, 7)] int shift)
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        (byte[] start, byte[] end) = (KeyOf(40 + shift), KeyOf(50 + shift));
        Assert.That(await MoveAsync(lsm, FindOld(lsm)!, KeyRange.Between(KeyOf(0), start), KeyRange.From(end)));
        _store.Reads.Clear();
        Assert.That(lsm.Scan(KeyRange.Between(start, end)), Is.EqualTo(Enumerable.Range(40 + shift, 10)));
        Assert.That(await lsm.Engine.GetManyAsync([KeyOf(0), KeyOf(99)]), Has.None.Null);
        Assert.That(_store.Reads, Is.Empty);
    }

    [Test]
    public async Task A_move_that_fails_before_its_rename_leaves_no_file_and_can_be_repeated(
        [Values(FileOperationKind.Write, FileOperationKind.Rename)] FileOperationKind kind)
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        lsm.Files.FailWhen(step => step.Kind == kind);
        await Assert.ThatAsync(() => MoveAsync(lsm, FindOld(lsm)!), Throws.InstanceOf<IOException>());
        await lsm.UntilTablesAsync(1);
        Assert.That(lsm.Engine.Cold.FindCold(), Is.Null);
        Assert.That(await MoveAsync(lsm, FindOld(lsm)!));

        // The failed move has not kept its hold on the SSTable.
        await lsm.Engine.CompactAsync();
        await lsm.UntilTablesAsync(1);
    }

    [Test]
    public async Task An_engine_that_may_still_need_the_object_of_a_returned_SSTable_fails([Values] bool isAtFsync)
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        await lsm.AddTableAsync(100, 200);
        await lsm.AddTableAsync(200, 300);
        await MoveAsync(lsm, FindOld(lsm)!);
        await MoveAsync(lsm, FindOld(lsm)!);
        bool isRenamed = false;
        lsm.Files.FailWhen(step => (isRenamed |= step.Kind == FileOperationKind.Rename)
            && step.Kind == (isAtFsync ? FileOperationKind.FlushDirectory : FileOperationKind.Open));
        await Assert.ThatAsync(() => lsm.Engine.Cold.BringBackAsync(lsm.Engine.Cold.FindCold()!, default), Throws.Exception);
        await Assert.ThatAsync(() => lsm.PutAsync(0, 1), Throws.Exception);
        Assert.That(new[] { FindOld(lsm), lsm.Engine.Cold.FindCold() }, Has.All.Null);
    }

    [Test]
    public async Task Rewritten_data_is_due_for_the_store_at_once_only_if_it_was_cold([Values] bool isCold)
    {
        await using HandDrivenLsm lsm = await OpenAsync();
        if (isCold)
            await MoveAsync(lsm, FindOld(lsm)!);
        await lsm.Engine.RewriteAsync(long.MaxValue, static _ => Task.CompletedTask, static _ => { }, default);
        Assert.That(lsm.Engine.Cold.FindOld(_time.GetUtcNow().AddDays(-30)) is not null, Is.EqualTo(isCold));
    }

    private static TableFile? FindOld(HandDrivenLsm lsm) => lsm.Engine.Cold.FindOld(DateTimeOffset.MaxValue);

    private static Task<bool> MoveAsync(HandDrivenLsm lsm, TableFile table, params KeyRange[] movable) =>
        lsm.Engine.Cold.MoveOutAsync(table, $"node/{table.Number}.sst", movable is [] ? [KeyRange.All] : movable, default);

    private async Task<HandDrivenLsm> OpenAsync()
    {
        HandDrivenLsm lsm = new(cold: new ColdTier(
            _store.Connect(), new ColdCache(new InMemoryFileSystem(), Path.GetFullPath("/cache"), 0, static () => true), _time));
        await lsm.OpenAsync();
        await lsm.AddTableAsync(0, 100);
        return lsm;
    }
}
