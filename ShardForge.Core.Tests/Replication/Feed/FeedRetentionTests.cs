using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>What a replica keeps for change feeds, whom that serves, and when it is freed.</summary>
[Parallelizable(ParallelScope.All), FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class FeedRetentionTests
{
    private static readonly ChangeFilter s_all = new(KeyRange.All, SlotRange.All, PartitionRule.WholeKey);
    private static readonly string s_directory = Path.GetFullPath("/feeds");
    private readonly FakeTimeProvider _time = new();

    [Test]
    public async Task A_scan_is_shared_only_by_requests_for_the_same_slots_and_options_within_its_window()
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        ChangeCatchUps scans = new(_time);
        ChangeCatchUp first = Finish(scans, engine, watcher: 1, after: 5);
        Assert.That(scans.TryTake(new(0, 2), new(KeyRange.All, new(0, 9), PartitionRule.WholeKey), new(5), new(50)), Is.Not.SameAs(first));
        Assert.That(scans.TryTake(new(0, 3), s_all, new(5), new(50), mayOmit: true), Is.Not.SameAs(first));
        Assert.That(scans.TryTake(new(0, 4), s_all, new(5), new(50), tellsReplaced: true), Is.Not.SameAs(first));
        Assert.That(scans.TryTake(new(0, 1), s_all, new(50), new(60)), Is.Not.SameAs(first));
        Assert.That((scans.Begun, scans.Count), Is.EqualTo((5L, 4)), "the first scan's only watcher has moved on");
    }

    [Test]
    public async Task An_unused_scan_is_dropped_soon_if_it_is_unfinished_later_if_it_is_finished_and_never_while_it_is_borrowed()
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        ChangeCatchUps scans = new(_time);
        Finish(scans, engine, watcher: 1, after: 5);
        scans.Return(scans.TryTake(new(0, 2), s_all, new(4), new(50))!, isWhole: true);
        ChangeCatchUp borrowed = scans.TryTake(new(0, 3), s_all, new(3), new(50))!;
        Assert.That((CountAfter(seconds: 9), CountAfter(seconds: 2), CountAfter(seconds: 60)), Is.EqualTo((3, 2, 1)));
        scans.Return(borrowed, isWhole: true);
        Assert.That((CountAfter(seconds: 9), CountAfter(seconds: 2)), Is.EqualTo((1, 0)));

        int CountAfter(int seconds)
        {
            _time.Advance(TimeSpan.FromSeconds(seconds));
            scans.EndSilent();
            return scans.Count;
        }
    }

    [Test]
    public async Task Finished_scans_beyond_the_memory_limit_evict_the_one_that_was_used_longest_ago()
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        await engine.PutAsync(VersionKey([1], 30), VersionValue(new string('x', 3_500_000)));
        ChangeCatchUps scans = new(_time);
        foreach (ulong watcher in new ulong[] { 1, 2, 3, 4, 1, 5, 1, 3 })
        {
            _time.Advance(TimeSpan.FromSeconds(1));
            Finish(scans, engine, watcher, after: 10 - watcher);
        }

        Assert.That((scans.Begun, scans.Count), Is.EqualTo((5L, 4)));
        scans.End(new(0, 2));
        Assert.That(scans.Count, Is.EqualTo(4), "the scan of this watcher is the one that was evicted");
    }

    [Test]
    public async Task A_spilled_scan_waits_for_a_consumer_that_reconnects_and_is_deleted_once_it_was_read([Values] bool isRead)
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        await engine.PutAsync(VersionKey([1], 30), VersionValue(new string('x', 4_300_000)));
        InMemoryFileSystem files = new();
        ChangeCatchUps scans = new(_time, number => new(files, Path.Combine(s_directory, $"{number}")));
        ChangeCatchUp run = Finish(scans, engine, watcher: 1, after: 5);
        scans.End(new(0, 1));
        Assert.That(Finish(scans, engine, watcher: 2, after: 5), Is.SameAs(run));
        if (isRead) run.Read(new(5), new ChangePage(bytesMax: 1));
        scans.End(new(0, 2));
        Assert.That(files.ListFiles(s_directory), Has.Count.EqualTo(isRead ? 0 : 1));
        scans.EndAll();
        Assert.That(files.ListFiles(s_directory), Is.Empty);
    }

    [Test]
    public void A_spill_leaves_most_of_the_free_space_alone_and_notices_a_changed_byte()
    {
        InMemoryFileSystem files = new() { CapacityBytes = 20 << 20 };
        string path = Path.Combine(s_directory, "spill");
        using ChangeSpill spill = new(files, path);
        List<ChangeEvent> changes = [new(new(5), [1], [2, 3])];
        Assert.That(DiskErrors.IsDiskFull(Assert.Catch<IOException>(() => spill.Add(changes))!));
        files.CapacityBytes = 1 << 30;
        spill.Add(changes);
        Assert.That(spill.Open(default).TryPeek(out _));
        using (IFile file = files.Open(path, FileOpenMode.CreateOrTruncate)) file.Write([6, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 3], 0);
        Assert.Throws<IOException>(() => spill.Open(default));
    }

    [Test]
    public async Task A_buffer_that_was_stopped_while_it_started_covers_nothing()
    {
        ScriptedOracle oracle = new() { Holds = true };
        ChangeBuffer buffer = new(1_000, _time, TaskCreationOptions.None);
        ValueTask<Timestamp> starting = buffer.WatchAsync(NewId(), oracle.CreateSource(), default);
        buffer.Stop();
        oracle.Answer();
        Assert.That(buffer.TryCollect(await starting, new(50), s_all, new ChangePage(100), out _), Is.False);
        Assert.That(buffer.IsKnownUnchanged(KeyRange.All, oracle.Last, new(50)), Is.False);
    }

    [Test]
    public async Task A_feed_frees_its_scan_when_it_reaches_the_buffer_ends_or_falls_silent(
        [Values("reaches", "ends", "silent")] string how)
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await SendAsync(shard, Put("a", "1"));
        ChangesRequest request = Changes(shard);
        ShardResponse page = await SendAsync(shard, request);
        await SendAsync(shard, Put("b", "1"));
        Assert.That((ChangePage.Read(page.Value).Count, shard[1].HeldForFeeds.CatchUps), Is.EqualTo((1, 1)));
        if (how is "reaches") await SendAsync(shard, request with { After = page.Timestamp, UpTo = shard.Oracle.Take() });
        else if (how is "ends") await SendAsync(shard, new WatchRequest { Step = WatchStep.End, Watch = request.Watch });
        else shard.Time.Advance(TimeSpan.FromMinutes(2));
        shard[1].EndSilentWatchers();
        Assert.That((shard[1].HeldForFeeds.CatchUps, shard[1].CatchUpsBegun, shard[1].IsWatched), Is.EqualTo((0, 1L, how is "reaches")));
    }

    [Test]
    public async Task R07_A_page_that_has_waited_for_a_write_is_refused_if_the_range_or_the_leader_has_changed([Values] bool isDeposed)
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> writing = shard[1].ExecuteAsync(Put("a", "1"), default).AsTask();
        Task reading = SendAsync(shard, Changes(shard), isDeposed ? ShardStatus.NotLeader : ShardStatus.WrongShard);
        Assert.That(reading.IsCompleted, Is.False);
        if (isDeposed) shard.Group.Elect(shard[2].Replica, keptCount: 1);
        else shard[1].Reshape(new(2), new(0, 9));
        shard.Group.Commit();
        await Task.WhenAll(reading, writing);
    }

    [Test]
    public async Task A_long_poll_ends_when_a_lock_of_its_range_is_aborted_and_at_once_if_its_slots_have_moved()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        WriteRequest write = Put("a", "1");
        await SendAsync(shard, write with { Step = WriteStep.Prewrite, Prewrite = new() { Primary = Bytes("a"), SecondaryKeys = [] } });
        WatchRequest poll = new() { Step = WatchStep.Open, Watch = NewId(), Slots = SlotRange.All, Milliseconds = 1_000 };
        await SendAsync(shard, poll);
        poll = poll with { Step = WatchStep.Wait, After = shard.Oracle.Last };
        Task<ShardResponse> waiting = SendAsync(shard, poll);
        Assert.That(waiting.IsCompleted, Is.False);
        await SendAsync(shard, write with { Step = WriteStep.Resolve });
        Assert.That((await waiting.WaitAsync(TimeSpan.FromMinutes(1))).HasMore);
        shard[1].Reshape(new(2), new(0, 9));
        Assert.That((await SendAsync(shard, poll).WaitAsync(TimeSpan.FromMinutes(1))).HasMore);
        await SendAsync(shard, Changes(shard), ShardStatus.WrongShard);
    }

    private static ChangesRequest Changes(ScriptedShard shard) =>
        new() { Watch = NewId(), Range = KeyRange.All, Slots = SlotRange.All, After = default, UpTo = shard.Oracle.Take(), BytesMax = 100 };

    private static ChangeCatchUp Finish(ChangeCatchUps scans, IStorageEngine engine, ulong watcher, ulong after)
    {
        ChangeCatchUp run = scans.TryTake(new(0, watcher), s_all, new(after), new(50))!;
        while (!run.IsComplete) run.Continue(engine, entriesMax: 10);
        scans.Return(run, isWhole: true);
        return run;
    }
}
