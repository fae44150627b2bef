using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>What a replica does when a step of its engine is slow or fails.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class ReplicaEngineStepTests
{
    private static readonly SplitSpec s_split = new(
        new ShardId(7), new Epoch(2), new Slot(10), new ReplicaId(71),
        [.. Enumerable.Range(1, 3).Select(static node => new RaftMember(new ReplicaId((ulong)(70 + node)), $"n{node}"))]);

    private readonly SteppedEngineFactory _engines = new();

    [TestCase(0, "flush checkpoint")]
    [TestCase(1, "flush failed")]
    [TestCase(2, "flush checkpoint failed")]
    public async Task R33_A_snapshot_is_written_only_when_its_flush_and_its_checkpoint_have_succeeded(int failing, string steps)
    {
        await using ScriptedShard shard = await OpenAsync();
        Assert.That(await _engines.TraceAsync(() => shard[1].WriteSnapshotAsync("/copy", default).AsTask(), failing), Is.EqualTo(steps));
    }

    [TestCase(0, "close")]
    [TestCase(1, "close failed")]
    public async Task R33_The_old_generation_is_removed_only_after_its_engine_has_closed(int failing, string steps)
    {
        await using ScriptedShard shard = await OpenAsync();
        ShardReplica replica = shard[1];
        LogIndex index = await replica.WriteSnapshotAsync(replica.GetGenerationDirectory(2), default);
        Assert.That(await _engines.TraceAsync(() => replica.InstallSnapshotAsync(2, index, default).AsTask(), failing), Is.EqualTo(steps));
        Assert.That(replica.Fault is not null, Is.EqualTo(failing > 0));
        Assert.That(replica.Options.FileSystem.ListDirectories(replica.Options.Directory!), Has.Exactly(1 + failing).Items);
    }

    [Test]
    public async Task A_replica_has_closed_its_engine_when_its_opening_fails_or_its_disposal_ends([Values] bool isUnreadable)
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        ShardReplicaOptions options = shard[1].Options with { StorageEngine = _engines };
        if (isUnreadable)
            _engines.OnScan = static _ => throw new IOException("unreadable");
        string steps = await _engines.TraceAsync(async () => await (await ShardReplica.OpenAsync(options)).DisposeAsync());
        Assert.That(steps, Is.EqualTo(isUnreadable ? "close failed" : "close"));
    }

    [TestCase(0, "write write")]
    [TestCase(1, "write failed")]
    [TestCase(2, "write write failed")]
    public async Task R40_A_large_replica_is_copied_one_batch_after_the_other_and_loses_no_entry(int failing, string steps)
    {
        await using ScriptedShard shard = await LeaderRequests.OpenServingAsync();
        foreach (char key in "abcde")
            await shard[1].Engine.PutAsync(VersionKey(Bytes($"{key}"), 1), new byte[1 << 20]);
        await using IStorageEngine target = await _engines.OpenAsync(new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });
        Assert.That(await _engines.TraceAsync(() => shard[1].CopyToAsync(target, default).AsTask(), failing), Is.EqualTo(steps));
        if (failing == 0)
            Assert.That(ListEntries(target).SequenceEqual(ListEntries(shard[1].Engine)));
    }

    [Test]
    public async Task R28_A_collection_whose_deletes_fail_is_repeated_and_no_compaction_counts_it_as_done()
    {
        await using ScriptedShard shard = await OpenAsync();
        ShardReplica replica = shard[1];
        await SendAsync(shard, Put("a", "1"));
        await SendAsync(shard, Put("a", "2"));
        await replica.RaiseHistoryLimitAsync(await PassTimeAsync(shard), default);
        Assert.That(await _engines.TraceAsync(CollectAsync, failing: 1), Is.EqualTo("write failed"));
        Assert.That(await replica.CompactAsync(replica.HistoryLimit, default), Is.False);
        Assert.That(await _engines.TraceAsync(CollectAsync), Is.EqualTo("write"));
        Assert.That((ListVersions(replica.Engine), replica.CollectionPasses), Is.EqualTo(("a=2", 1L)));
        Assert.That(await _engines.TraceAsync(() => replica.CompactAsync(replica.HistoryLimit, default).AsTask()), Is.EqualTo("compact"));

        Task CollectAsync() => replica.CollectVersionsAsync(entriesMax: 100, default).AsTask();
    }

    [TestCase(0, "compact flush report")]
    [TestCase(1, "compact failed")]
    [TestCase(2, "compact flush failed")]
    [TestCase(3, "compact flush report failed")]
    public async Task R263_A_purge_reports_its_progress_only_after_the_compaction_is_flushed(int failing, string steps)
    {
        await using ScriptedShard shard = await OpenAsync();
        string taken = await _engines.TraceAsync(async () =>
        {
            Task purging = shard[1].Versions.PurgeAsync(1 << 20, _ => _engines.StepAsync("report"), static _ => { }, default);
            Assert.That((shard[1].Versions.IsRewriting, shard[1].IsCollectionDue()), Is.EqualTo((true, true)));
            await shard[1].CollectVersionsAsync(entriesMax: 100, default);
            await purging;
        }, failing);
        Assert.That((taken, shard[1].Versions.IsRewriting), Is.EqualTo((steps, false)));
    }

    [TestCase(0, "write compact write")]
    [TestCase(1, "write failed")]
    [TestCase(2, "write compact failed")]
    [TestCase(3, "write compact write failed")]
    public async Task R40_A_cleanup_is_needed_until_all_its_steps_have_succeeded(int failing, string steps)
    {
        await using ScriptedShard shard = await OpenAsync();
        await SendAsync(shard, LeaderRequests.Write("v", TableKey("kept", 1), TableKey("moved", 50)));
        shard[1].Reshape(new(2), new(0, 9));
        Assert.That(await _engines.TraceAsync(() => shard[1].CleanAsync(default).AsTask(), failing), Is.EqualTo(steps));
        Assert.That(shard[1].NeedsCleaning, Is.EqualTo(failing > 0));
        await shard[1].CleanAsync(default);
        Assert.That((ListVersions(shard[1].Engine), shard[1].NeedsCleaning), Is.EqualTo(("kept=v", false)));
    }

    [Test, Category("Slow")]
    public async Task A_long_run_of_deleted_keys_is_compacted_once_when_the_history_limit_has_passed_it()
    {
        await using ScriptedShard shard = await OpenAsync();
        foreach (int[] part in Enumerable.Range(0, 60_000).Chunk(5_000))
            await SendAsync(shard, Batch([.. part.Select(static i => ($"k{i:D5}", (string?)null))]));
        Assert.That(await CollectAsync(), Is.Empty);
        await shard[1].RaiseHistoryLimitAsync(await PassTimeAsync(shard), default);
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(2));
        string steps;
        while ((steps = await CollectAsync()).Length == 0)
            await Task.Delay(10, limit.Token);
        Assert.That((steps, await CollectAsync()), Is.EqualTo(("compact", "")));

        Task<string> CollectAsync() => _engines.TraceAsync(() => shard[1].CollectVacantAsync(default).AsTask());
    }

    [Test, Category("Slow")]
    public async Task R40_The_search_for_a_split_point_and_the_cleanup_reach_every_key_of_a_large_replica()
    {
        await using ScriptedShard shard = await OpenAsync();
        StorageBatch batch = new();
        for (int i = 0; i < 44_000; i++)
            batch.Put(VersionKey(TableKey($"k{i:D5}", (ushort)(1_001 + (i / 11_000 * 10_000))), 1), VersionValue("v"));
        await shard[1].Engine.WriteAsync(batch);
        (Slot? middle, _) = await shard[1].SurveyForSplitAsync(default);
        Assert.That((int)middle!.Value.Value, Is.InRange(11_002, 21_001));
        shard[1].Reshape(new(2), new(0, (ushort)(middle.Value.Value - 1)));
        await shard[1].CleanAsync(default);
        string kept = string.Join(' ', Enumerable.Range(0, 22_000).Select(static i => $"k{i:D5}=v"));
        Assert.That(ListVersions(shard[1].Engine), Is.EqualTo(kept));
    }

    [TestCase(0, "flush write write")]
    [TestCase(1, "flush failed")]
    public async Task R40_A_split_begins_only_after_a_flush_and_is_not_repeated(int failing, string steps)
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        Assert.That(await _engines.TraceAsync(SplitAsync, failing), Is.EqualTo(steps));
        Assert.That(shard[1].AppliedShape.Epoch == s_split.Epoch, Is.EqualTo(failing == 0));
        await SplitAsync();
        Assert.That(await _engines.TraceAsync(SplitAsync), Is.Empty);

        async Task SplitAsync() => Assert.That(await shard[1].SplitAsync(s_split, default));
    }

    [Test]
    public async Task R40_A_split_waits_for_the_object_store_to_find_out_which_marks_stay()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        foreach (ushort slot in new ushort[] { 1, 50 })
            await SendAsync(shard, LeaderRequests.Write(null, TableKey("a", slot)) with { Step = WriteStep.Mark }, ShardStatus.Missing);
        LogIndex before = shard[1].AppliedIndex;
        int failures = 1;
        _engines.OnScan = range =>
        {
            if (range.Start.Span is [(byte)KeySpace.Operation] && failures-- > 0)
                throw new ObjectStoreUnavailableException("down");
        };

        Task<bool> splitting = shard[1].SplitAsync(s_split, default).AsTask();
        await TestData.UntilAsync(() => shard[1].Stall.Cause is ObjectStoreUnavailableException, "the split stalls");
        await LeaderRequests.AssertWaitsAsync(splitting);
        Assert.That(shard[1].AppliedIndex, Is.EqualTo(before));
        await AdvanceUntilAsync(shard, splitting);
        Assert.That((await splitting, shard[1].RecordCount), Is.EqualTo((true, 1L)));
        Assert.That(shard[1].Stall.Cause ?? shard[1].Fault, Is.Null);
    }

    [Test]
    public async Task A_feed_waits_while_another_runs_its_catch_up_scan_and_passes_over_no_change()
    {
        await using ScriptedShard shard = await OpenAsync();
        Timestamp written = (await SendAsync(shard, Put("a", "1"))).Timestamp;
        ChangesRequest request = new()
        {
            Watch = NewId(),
            Range = KeyRange.All,
            Slots = SlotRange.All,
            After = written.Previous,
            UpTo = await PassTimeAsync(shard),
            BytesMax = 100,
        };
        Task<ShardResponse>? queued = null;
        bool hasWaited = false;
        _engines.OnScan = _ =>
        {
            _engines.OnScan = static _ => { };
            queued = SendAsync(shard, request with { Watch = NewId() });
            hasWaited = !queued.IsCompleted;
        };

        Assert.That(ChangePage.Read((await SendAsync(shard, request)).Value), Has.Count.EqualTo(1));
        Assert.That(hasWaited);
        await AdvanceUntilAsync(shard, queued!);
        ShardResponse page = await queued!;
        Assert.That(ChangePage.Read(page.Value), Has.Count.EqualTo(page.Timestamp >= written ? 1 : 0));
    }

    private static Task AdvanceUntilAsync(ScriptedShard shard, Task task) => TestData.UntilAsync(() =>
    {
        shard.Time.Advance(TimeSpan.FromMilliseconds(50));
        return task.IsCompleted;
    }, "the pause is over");

    // Only the engines of the leader's node are stepped, which includes that of a split's child.
    private Task<ScriptedShard> OpenAsync(ScriptedChildren? children = null) => LeaderRequests.OpenServingAsync(options =>
    {
        if (children is not null)
            options = options with { Children = children, Epoch = new(1) };
        return options.NodeId != "n1" ? options
            : options with { StorageEngine = _engines, FileSystem = new InMemoryFileSystem(), Directory = "/shard" };
    });
}
