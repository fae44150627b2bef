using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests the limits of a replica's log: on reads, on its cache, and on a full disk.</summary>
public sealed class ReplicaLogLimitTests
{
    [Test]
    public async Task A_read_returns_what_fits_the_limits_but_at_least_one_entry_and_refuses_what_is_outside_the_log()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        await AppendAsync(log, 10, 10, 10, 10, 10);
        log.Compact(new(1));

        foreach ((long bytes, int most, int count) in ((long, int, int)[])[(0, 9, 1), (19, 9, 1), (20, 9, 2), (99, 2, 2), (99, 9, 3)])
            Assert.That(log.CountWithin(new(2), new(4), bytes, most), Is.EqualTo(count));
        using (ReplicaLogLease lease = log.Read(new(3), new(5), 29))
            Assert.That((lease.First.Value, lease.Entries.Length), Is.EqualTo((3L, 2)));
        foreach ((long first, long last) in ((long, long)[])[(1, 2), (5, 6), (4, 3)])
        {
            Assert.Throws<ArgumentOutOfRangeException>(() => log.Read(new(first), new(last), 1));
            Assert.Throws<ArgumentOutOfRangeException>(() => log.CountWithin(new(first), new(last), 1, 1));
        }

        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () => await log.WaitDurableAsync(new(6)));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () =>
            await log.AppendAsync(new(7), LogFixture.Entries((1, 1)), default));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () =>
            await log.AppendAsync(new(0), LogFixture.Entries((1, 1)), default));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () => await fixture.CreateAsync(0));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await fixture.Log.CreateReplicaAsync(new(2), new byte[65_537], default));
    }

    [Test]
    public async Task The_cache_evicts_the_oldest_commands_and_keeps_configurations_until_they_are_dropped()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, CacheBytesMax = 250 });
        IReplicaLog log = await fixture.CreateAsync(1);
        log.TryAppend(new(1), RaftEntryKind.Configuration, new byte[7], out _);
        await AppendAsync(log, 100, 100, 100, 100);
        log.TryAppend(new(1), RaftEntryKind.Configuration, new byte[9], out LogIndex last);
        await log.WaitDurableAsync(last);
        Assert.That((fixture.Log.CachedBytes, log.EntryBytes), Is.EqualTo((216L, 416L)));
        Assert.That((CountReads(fixture, log, 4, 6), CountReads(fixture, log, 2, 3)), Is.EqualTo((0, 1)));

        log.EvictPayloads(last);
        Assert.That(fixture.Log.CachedBytes, Is.EqualTo(16));
        await fixture.ReopenAsync();
        log = fixture.Replica(1);
        Assert.That((fixture.Log.CachedBytes, log.EntryBytes), Is.EqualTo((16L, 416L)));
        Assert.That(Enumerable.Range(0, 7).Select(index => log.ConfigurationAt(new(index)).Length), Is.EqualTo([3, 7, 7, 7, 7, 7, 9]));

        await log.SetHardStateAsync(new(2), default);
        await log.AppendAsync(last, LogFixture.Entries((2, 1)), default);
        Assert.That((fixture.Log.CachedBytes, log.EntryBytes, log.LastConfiguration.Index.Value), Is.EqualTo((8L, 408L, 1L)));
        log.Compact(new(2));
        Assert.That((fixture.Log.CachedBytes, log.EntryBytes, log.LastConfiguration.Index.Value), Is.EqualTo((1L, 301L, 2L)));
    }

    [Test]
    public async Task Neighbouring_entries_share_a_file_read_and_distant_ones_do_not()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, CacheBytesMax = 0 });
        IReplicaLog log = await fixture.CreateAsync(1), other = await fixture.CreateAsync(2);
        await AppendAsync(log, 10, 10);
        await AppendAsync(log, 10);
        await AppendAsync(other, 10_000, 10_000);
        await AppendAsync(log, 10, 10);

        Assert.That((CountReads(fixture, log, 1, 3), CountReads(fixture, log, 1, 5)), Is.EqualTo((1, 2)));
    }

    [Test]
    public async Task A_follower_s_log_copies_the_payloads([Values(10, 40_000)] int bytes)
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        byte[][] buffers = [LogFixture.Payload(1, bytes), LogFixture.Payload(2, bytes)];
        ReplicaLogEntry[] entries = [.. buffers.Select(static buffer => new ReplicaLogEntry(new(1), RaftEntryKind.Command, buffer))];

        Task durable = log.AppendAsync(new(1), entries, default).AsTask();
        Array.ForEach(buffers, static buffer => Array.Clear(buffer));
        await durable;

        LogFixture.AssertPayloads(log, bytes);
    }

    [Test]
    public async Task A_segment_outlives_its_entries_while_one_of_them_is_being_read([Values(100, 70_000)] int bytes)
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, CacheBytesMax = 0 });
        IReplicaLog log = await fixture.CreateAsync(1);
        await AppendAsync(log, bytes);
        using HeldFileOperation read = new(fixture.Files, FileOperationKind.Read);
        Task reading = Task.Factory.StartNew(
            () => LogFixture.AssertPayload(log, 1, LogFixture.Payload(1, bytes)), default, TaskCreationOptions.LongRunning,
            TaskScheduler.Default);
        await read.ReachedAsync();

        for (int i = 0; i < 12; i++)
        {
            await AppendAsync(log, 10_000);
            log.Compact(log.LastIndex);
        }

        await read.ReleaseAwaitedByAsync(reading);
        await AppendAsync(log, 1);
        await TestData.UntilAsync(() => !fixture.Files.FileExists(LogFixture.Directory + "/0000000000000002.seg"), "the segments to go");
    }

    [Test]
    public async Task R34_a_follower_on_a_full_disk_refuses_commands_but_takes_a_no_op_and_at_last_refuses_snapshots_and_replicas()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Files.CapacityBytes = 100 * 1024;
        await Assert.ThrowsAsync<OverloadedException>(async () =>
        {
            for (int i = 0; i < 100; i++)
                await AppendAsync(log, 1);
        });
        LogIndex last = log.LastIndex;
        ReplicaLogEntry noOp = new(new(1), RaftEntryKind.NoOp, default);
        ReplicaLogEntry[] mixed = [noOp, .. LogFixture.Entries((1, 1)), noOp];

        Assert.That(Assert.Throws<OverloadedException>(() => log.TryAppendNext(new(1), last, new(1), mixed))!.Reason,
            Is.EqualTo(OverloadReason.DiskFull));
        await Assert.ThrowsAsync<OverloadedException>(async () => await log.AppendAsync(last.Next, mixed, default));
        await log.AppendAsync(last, mixed.AsMemory(1), default);
        Assert.That(log.LastIndex, Is.EqualTo(last.Next), "a command that is there already needs no room");

        while (log.HasRoomForElections)
            await log.SetHardStateAsync(new(log.Term.Value + 1), default);
        await Assert.ThrowsAsync<OverloadedException>(async () =>
            await log.ResetToSnapshotAsync(new(99), new(1), new byte[9], generation: 2));
        await Assert.ThrowsAsync<OverloadedException>(async () => await fixture.CreateAsync(2));
        Assert.That((fixture.Log.WasCreated(new(2)), log.CompactedIndex.Value), Is.EqualTo((false, 0L)));
    }

    [Test]
    public async Task R34_a_log_that_waits_for_space_can_be_closed_and_fails_the_waiting_write([Values] bool isCopyOnWrite)
    {
        FaultyFileSystem files = new() { IsCopyOnWrite = isCopyOnWrite };
        int reports = 0;
        await using LogFixture fixture = new(
            new() { SegmentBytes = 64 * 1024, DiskIsFull = () => Interlocked.Increment(ref reports) }, files);
        IReplicaLog log = await fixture.CreateAsync(1);
        files.CapacityBytes -= files.GetFreeBytes("/data");
        Task waiting = AppendAsync(log, 100_000);
        await TestData.UntilAsync(() => Volatile.Read(ref reports) > 1, "the write to be retried");

        await fixture.Log.DisposeAsync().AsTask().WaitAsync(TimeSpan.FromSeconds(30));

        Assert.That(() => waiting, Throws.InstanceOf<IOException>());
        files.CapacityBytes = long.MaxValue;
        fixture.Reopen();
        Assert.That(fixture.Replica(1).LastIndex.Value, Is.Zero);
    }

    [Test]
    public async Task R263_a_renewal_of_an_idle_log_keeps_the_live_entries_and_no_byte_of_the_dropped_ones()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        byte[] secret = "a value that was deleted"u8.ToArray();
        for (int i = 0; i < 50; i++)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, secret, out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        log.Compact(log.LastIndex);
        await AppendAsync(log, 100, 100);

        long first = fixture.Log.BeginRenewal();
        await TestData.UntilAsync(() => fixture.Log.IsRenewed(fixture.Files, first), "the renewal to end");
        await fixture.Log.KillAsync();

        Assert.That(fixture.Files.ListFiles(LogFixture.Directory).Where(path => fixture.ReadAll(path).AsSpan().IndexOf(secret) >= 0),
            Is.Empty);
        await fixture.CutPowerAndReopenAsync(seed: 1);
        Assert.That(fixture.Replica(1).LastIndex.Value, Is.EqualTo(52));
        LogFixture.AssertPayloads(fixture.Replica(1), 100);
    }

    private static int CountReads(LogFixture fixture, IReplicaLog log, long first, long last)
    {
        int reads = 0;
        fixture.Files.BeforeOperation = operation => Interlocked.Add(ref reads, operation.Kind == FileOperationKind.Read ? 1 : 0);
        log.Read(new(first), new(last), long.MaxValue).Dispose();
        return reads;
    }

    private static async Task AppendAsync(IReplicaLog log, params int[] sizes) => await log.AppendAsync(log.LastIndex.Next, sizes.Select(
        (bytes, i) => new ReplicaLogEntry(log.Term, RaftEntryKind.Command, LogFixture.Payload((int)log.LastIndex.Value + 1 + i, bytes)))
        .ToArray(), default);
}
