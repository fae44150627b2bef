using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests the rules of the log (R29 to R36), each with the history that it forbids.</summary>
public sealed class LogRuleTests
{
    private const string First = LogFixture.Directory + "/0000000000000001.seg";

    [Test]
    public async Task R29_a_torn_batch_is_truncated_whole_and_its_records_never_reappear()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.SetHardStateAsync(new(6), default);
        long end = fixture.Log.DurablePosition;
        await fixture.Log.KillAsync();

        // Build an unacknowledged batch with a state record, and a vote for 10 in term 7 in the next sector. Only that second sector
        // reached the disk intact.
        byte[] segment = fixture.ReadAll(First);
        uint seed = LogFormat.Seed(LogFormat.ReadHeader(segment, First).LogId, 1);
        byte[] torn = new byte[2 * 4096];
        int voteAt = 4096;
        Record(
            torn.AsSpan(37, voteAt - 37), seed, end + 37, 1, LogRecordKind.Entry,
            LogBody.Entry(new(1), new(6), RaftEntryKind.Command, new byte[voteAt - 37 - 34]));
        Record(torn.AsSpan(voteAt, 33), seed, end + voteAt, 1, LogRecordKind.HardState, LogBody.HardState(new(7), new(10)));
        LogFormat.WritePromise(torn, seed, end, new LogPromise(new LogPosition(1, end), voteAt + 33));
        torn[100] ^= 1;
        fixture.Write(First, end, torn);
        Assert.That(
            LogFormat.TryReadRecord(fixture.ReadAll(First).AsSpan((int)end + voteAt), seed, end + voteAt, out _, out _),
            "the old vote is a valid record where it lies");

        fixture.Reopen();
        log = fixture.Replica(1);
        Assert.That((log.Term, log.VotedFor, log.LastIndex), Is.EqualTo((new Term(6), new ReplicaId(0), new LogIndex(0))));
        Assert.That(fixture.ReadAll(First).AsSpan((int)end).ContainsAnyExcept((byte)0), Is.False, "nothing is left of it");

        // The next run writes a batch of the same shape at that offset and loses power. Only one vote may be found.
        for (int seedOfCut = 1; seedOfCut < 10; seedOfCut++)
        {
            Assert.That(log.TryAppend(new(6 + seedOfCut - 1), RaftEntryKind.Command, new byte[voteAt - 37 - 34], out _));
            await log.SetHardStateAsync(new(6 + seedOfCut), new(20));
            await fixture.CutPowerAndReopenAsync(seedOfCut);
            log = fixture.Replica(1);
            Assert.That((log.Term, log.VotedFor), Is.EqualTo((new Term(6 + seedOfCut), new ReplicaId(20))));
        }
    }

    [Test]
    public async Task R29_log_bytes_inside_a_value_are_not_mistaken_for_a_durability_promise()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        long start = fixture.Log.DurablePosition;

        // The value spans a block boundary. At the boundary it holds a promise record that would be valid elsewhere and covers this whole
        // log.
        byte[] value = new byte[8192];
        int boundary = 4096 - 37 - 34;
        Guid logId = LogFormat.ReadHeader(fixture.ReadAll(First), First).LogId;
        LogFormat.WritePromise(
            value.AsSpan(boundary), LogFormat.Seed(logId, 2), start + 4096, new LogPromise(new LogPosition(1, 60_000), 37));
        log.TryAppend(new(1), RaftEntryKind.Command, value, out LogIndex index);
        await log.WaitDurableAsync(index);
        await fixture.Log.KillAsync();
        byte[] segment = fixture.ReadAll(First);
        ReadOnlySpan<byte> there = segment.AsSpan((int)start + 4096);
        Assert.That(
            LogFormat.TryReadPromise(there, LogFormat.Seed(logId, 2), start + 4096, out _),
            "without the segment's number in the checksum it would count");
        Assert.That(LogFormat.TryReadPromise(there, LogFormat.Seed(logId, 1), start + 4096, out _), Is.False);

        fixture.Write(First, start + 60, [0xEE]);
        fixture.Reopen();
        Assert.That(
            fixture.Replica(1).LastIndex, Is.EqualTo(new LogIndex(0)), "the torn tail is cut; the false promise does not make it damage");
    }

    [Test]
    public async Task R29_corruption_before_a_later_durability_promise_is_reported_and_nothing_is_changed()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        long start = fixture.Log.DurablePosition;
        for (int i = 1; i <= 3; i++)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 100), out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        await fixture.Log.KillAsync();
        fixture.Flip(First, start + 70);
        fixture.Files.KeepsLog = true;
        CorruptionException damage = Assert.Throws<CorruptionException>(fixture.Reopen)!;
        Assert.That((damage.Path, damage.Offset), Is.EqualTo((First, start)));
        Assert.That(fixture.Files.TakeLog().Where(static line => !line.StartsWith("open", StringComparison.Ordinal)), Is.Empty);
        fixture.Flip(First, start + 70);
        fixture.Reopen();
        Assert.That(fixture.Replica(1).LastIndex, Is.EqualTo(new LogIndex(3)));
    }

    [Test]
    public async Task R29_corruption_is_also_detected_from_the_next_segment()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        while (fixture.SegmentCount < 3)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 3000), out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        await fixture.Log.KillAsync();
        fixture.Flip(First, 64 * 1024 - 4096 + 50);
        Assert.That(Assert.Throws<CorruptionException>(fixture.Reopen)!.Path, Is.EqualTo(First));
        fixture.Flip(First, 64 * 1024 - 4096 + 50);
        fixture.Files.Rename(First, "/data/elsewhere");
        Assert.Throws<CorruptionException>(fixture.Reopen, "the oldest segment is missing: no record tells the replica's state");
        fixture.Files.Rename("/data/elsewhere", First);
        fixture.Reopen();
    }

    [Test]
    public async Task R29_the_last_batch_is_covered_by_a_promise_once_the_log_is_idle([Values] bool fallsIdle)
    {
        await using LogFixture fixture = new(
            new() { SegmentBytes = 64 * 1024, IdleDelay = fallsIdle ? TimeSpan.FromMilliseconds(1) : Timeout.InfiniteTimeSpan });
        IReplicaLog log = await fixture.CreateAsync(1);
        long start = fixture.Log.DurablePosition;
        log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 100), out LogIndex index);
        await log.WaitDurableAsync(index);
        if (fallsIdle)
        {
            long behind = fixture.Log.DurablePosition;
            await fixture.UntilAsync(() => fixture.Log.DurablePosition > behind || behind > start + 4096, "a promise follows");
        }

        await fixture.Log.KillAsync();
        // Idle promises may lie in between, so find the entry's batch by its bytes.
        long entryAt = fixture.ReadAll(First).AsSpan().IndexOf(LogFixture.Payload(1, 100));
        fixture.Flip(First, entryAt);
        if (fallsIdle)
        {
            Assert.Throws<CorruptionException>(fixture.Reopen);
            fixture.Flip(First, entryAt);
        }

        fixture.Reopen();
        Assert.That(
            fixture.Replica(1).LastIndex, Is.EqualTo(new LogIndex(fallsIdle ? 1 : 0)),
            "without the promise the loss is not noticed: the documented limit");
    }

    [Test]
    public async Task R29_data_left_in_the_page_cache_by_a_failed_fsync_is_rewritten_before_it_is_trusted()
    {
        LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
        await Assert.ThrowsAsync<IOException>(async () => await log.SetHardStateAsync(new(2), new(5)));
        await fixture.Log.KillAsync();

        // The process restarts. The page with the vote is readable from the cache, although no fsync will ever write it to the disk.
        fixture.Reopen();
        Assert.That((fixture.Replica(1).Term, fixture.Replica(1).VotedFor), Is.EqualTo((new Term(2), new ReplicaId(5))));
        await fixture.CutPowerAndReopenAsync(seed: 1);
        Assert.That(
            (fixture.Replica(1).Term, fixture.Replica(1).VotedFor), Is.EqualTo((new Term(2), new ReplicaId(5))),
            "it was answered from, so it must stay");
        await fixture.DisposeAsync();
    }

    [Test]
    public async Task R40_a_log_that_starts_from_a_snapshot_is_created_atomically()
    {
        LogFixture fixture = new();
        await fixture.CreateAsync(1);
        Task creating = fixture.Log.CreateReplicaAsync(
            new(2), new byte[] { 2 }, new byte[] { 1, 0, 0 }, new LogIndex(41), new Term(3)).AsTask();
        fixture.Files.PowerOff();
        await creating.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await fixture.Log.KillAsync();
        fixture.Files.PowerOn(5);
        fixture.Reopen();
        if (!fixture.Log.WasCreated(new(2)))
            await fixture.Log.CreateReplicaAsync(new(2), new byte[] { 2 }, new byte[] { 1, 0, 0 }, new LogIndex(41), new Term(3));

        // Check the state now that it is durable, and again after its first segment is gone.
        await fixture.CutPowerAndReopenAsync(seed: 6);
        for (int round = 0; round < 2; round++)
        {
            IReplicaLog child = fixture.Replica(2);
            Assert.That(
                (child.CompactedIndex, child.CompactedTerm, child.LastIndex, child.LastTerm),
                Is.EqualTo((new LogIndex(41), new Term(3), new LogIndex(41), new Term(3))));
            Assert.That(
                (child.Term, child.VotedFor, child.Generation, child.DurableIndex),
                Is.EqualTo((new Term(3), default(ReplicaId), 1L, new LogIndex(41))));
            Assert.That(child.CompactedConfiguration.ToArray(), Is.EqualTo(new byte[] { 1, 0, 0 }));
            Assert.That(fixture.Log.GetDescriptor(new(2)).ToArray(), Is.EqualTo(new byte[] { 2 }));
            IReplicaLog busy = fixture.Replica(1);
            for (int i = 0; i < 100 && round == 0; i++)
            {
                Assert.That(busy.TryAppend(busy.Term, RaftEntryKind.Command, LogFixture.Payload(i, 3000), out LogIndex index), Is.True);
                await busy.WaitDurableAsync(index);
                busy.Compact(index);
            }

            await fixture.ReopenAsync();
        }

        Assert.That(fixture.Replica(2).TryAppend(new Term(3), RaftEntryKind.Command, default, out LogIndex first), Is.True);
        Assert.That(first, Is.EqualTo(new LogIndex(42)));
        await fixture.Log.RemoveReplicaAsync(new(2));
        await fixture.ReopenAsync();
        Assert.That(fixture.Log.WasCreated(new(2)), Is.True, "its id is used for ever");
        await fixture.DisposeAsync();
    }

    [Test]
    public async Task Segments_freed_together_are_recycled_one_after_another([Values] bool restarts)
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, RetainedBytesMax = 1024 * 1024, CacheBytesMax = 10_000 });
        IReplicaLog replica = await fixture.CreateAsync(1);
        LogIndex last = default;
        async Task WriteAsync(int segments)
        {
            // Each entry is its own batch and takes a block. After the header, a segment has room for 15.
            for (int i = 0; i < segments * 15; i++)
            {
                Assert.That(replica.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 3000), out last));
                await replica.WaitDurableAsync(last);
            }
        }

        await WriteAsync(5);
        replica.Compact(last);
        await WriteAsync(2);        // with the records that say so, and what they leave to be carried
        Assert.That(fixture.SegmentCount, Is.LessThanOrEqualTo(4));
        if (restarts)
        {
            await fixture.ReopenAsync();
            replica = fixture.Replica(1);
        }

        int filled = 0;
        fixture.Files.BeforeOperation += operation => filled += operation.Kind == FileOperationKind.Resize ? 1 : 0;
        await WriteAsync(2);
        Assert.That(filled, Is.Zero, "each file was there already");
        await WriteAsync(8);
        Assert.That(filled, Is.Positive, "no more than a few are kept");
        await fixture.ReopenAsync();
        Assert.That(fixture.Replica(1).LastIndex, Is.EqualTo(last));
    }

    [Test]
    public async Task R30_a_slow_replica_does_not_pin_the_disk_and_keeps_all_its_entries()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, RetainedBytesMax = 256 * 1024, CacheBytesMax = 10_000 });
        List<WantedCompaction> wanted = [];
        fixture.Log.CompactionWanted += compaction =>
        {
            wanted.Add(compaction);
            throw new InvalidOperationException("A listener's error does not stop the log.");
        };
        IReplicaLog slow = await fixture.CreateAsync(1), removed = await fixture.CreateAsync(2), busy = await fixture.CreateAsync(3);
        await slow.SetHardStateAsync(new(4), new(9));
        await slow.ResetToSnapshotAsync(new(4), new(3), new byte[] { 7 }, generation: 3);
        await slow.AppendAsync(new(5), LogFixture.Entries((4, 5), (4, 6), (4, 7)), default);
        await fixture.Log.RemoveReplicaAsync(removed.Replica);
        await fixture.Log.CreateReplicaAsync(new(4), default, default);
        for (int i = 1; i <= 400; i++)
        {
            busy.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 3000), out LogIndex index);
            await busy.WaitDurableAsync(index);
            busy.Compact(index);
        }

        Assert.That(wanted, Does.Contain(new WantedCompaction(slow.Replica, UpTo: new(7))), "it was asked first");
        Assert.That(fixture.Log.RetainedBytes, Is.LessThan(512 * 1024));
        Assert.That(fixture.Files.FileExists(First), Is.False);
        Assert.That(LogFixture.Describe(slow), Is.EqualTo("4:5 4:6 4:7"));
        // On disk, entry 5 now comes after later entries. It fills its own index and is not a truncation.
        await slow.AppendAsync(new(8), LogFixture.Entries((4, 8)), default);
        await fixture.CutPowerAndReopenAsync(seed: 3);
        slow = fixture.Replica(1);
        Assert.That(LogFixture.Describe(slow), Is.EqualTo("4:5 4:6 4:7 4:8"));
        Assert.That(
            (slow.Term, slow.VotedFor, slow.Generation, slow.CompactedIndex, slow.CompactedTerm),
            Is.EqualTo((new Term(4), new ReplicaId(9), 3L, new LogIndex(4), new Term(3))));
        Assert.That(slow.CompactedConfiguration.ToArray(), Is.EqualTo(new byte[] { 7 }));
        Assert.That(fixture.Log.WasCreated(new(2)) && fixture.Log.WasCreated(new(4)));
        Assert.That(fixture.Log.Replicas.Select(static replica => replica.Replica.Value), Is.EquivalentTo(new ulong[] { 1, 3, 4 }));
    }

    [Test]
    public async Task R30_the_ids_of_removed_replicas_are_carried_forward_however_many_there_are()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, FragmentBytes = 1024 });
        IReplicaLog busy = await fixture.CreateAsync(1);
        await Task.WhenAll(Enumerable.Range(2, 300).Select(async id =>
        {
            await fixture.Log.CreateReplicaAsync(new((ulong)id), default, default);
            await fixture.Log.RemoveReplicaAsync(new((ulong)id));
        }));
        for (int i = 1; fixture.Files.FileExists(First); i++)
        {
            Assert.That(i, Is.LessThan(500), "the first segment goes");
            busy.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 900), out LogIndex index);
            await busy.WaitDurableAsync(index);
            busy.Compact(index);
        }

        await fixture.KillAndReopenAsync();
        Assert.That(Enumerable.Range(2, 300).Where(id => !fixture.Log.WasCreated(new((ulong)id))), Is.Empty);
        Assert.That(fixture.Log.Replicas, Has.Count.EqualTo(1));
    }

    [Test]
    public async Task R31_the_end_file_detects_a_missing_last_batch_and_is_removed_before_the_first_append()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        long start = fixture.Log.DurablePosition;
        await log.SetHardStateAsync(new(2), new(1));
        await fixture.Log.DisposeAsync();
        byte[] batch = fixture.ReadAll(First).AsSpan((int)start, 4096).ToArray();
        fixture.Write(First, start, new byte[4096]);
        Assert.Throws<CorruptionException>(fixture.Reopen);
        fixture.Write(First, start, batch);

        fixture.Files.KeepsLog = true;
        fixture.Reopen();
        Assert.That(
            fixture.Files.TakeLog().Where(static line => !line.StartsWith("open", StringComparison.Ordinal)), Is.Empty,
            "an open after a clean close writes nothing");
        await fixture.Replica(1).SetHardStateAsync(new(3), default);
        Assert.That(
            fixture.Files.TakeLog(),
            Is.EqualTo(new[] { "delete end", "flush-directory log", "write 0000000000000001.seg 12288+4096", "flush "
            + "0000000000000001.seg" }));
    }

    [TestCase(false, false)]
    [TestCase(true, false)]
    [TestCase(false, true)]
    public async Task R31_an_end_file_whose_removal_was_lost_does_not_hide_later_records(bool inNextSegment, bool isDamaged)
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.SetHardStateAsync(new(2), new(1));
        for (int i = 0; i < 13 && inNextSegment; i++)
            await log.SetHardStateAsync(new(3 + i), new(1));                // each takes a block: the segment is full
        await fixture.Log.DisposeAsync();
        byte[] end = fixture.ReadAll(LogFixture.Directory + "/end");
        fixture.Reopen();
        await fixture.Replica(1).SetHardStateAsync(new(30), new(7));
        long voteAt = fixture.Log.DurablePosition - 4096;               // in the first segment a position is an offset
        await fixture.Replica(1).SetHardStateAsync(new(31), default);
        await fixture.Log.KillAsync();
        using (fixture.Files.Open(LogFixture.Directory + "/end", FileOpenMode.CreateNew))
            fixture.Write(LogFixture.Directory + "/end", 0, end);
        if (isDamaged)
        {
            // The vote was durable, as the batch after it promises.
            fixture.Flip(First, voteAt + 50);
            Assert.Throws<CorruptionException>(fixture.Reopen);
            fixture.Flip(First, voteAt + 50);
        }

        fixture.Reopen();
        Assert.That(fixture.Replica(1).Term, Is.EqualTo(new Term(31)));
        await fixture.Replica(1).SetHardStateAsync(new(32), default);
        Assert.That(fixture.Files.FileExists(LogFixture.Directory + "/end"), Is.False, "it is gone before the log goes on");
        await fixture.CutPowerAndReopenAsync(seed: 4);
        Assert.That(fixture.Replica(1).Term, Is.EqualTo(new Term(32)));
    }

    [Test]
    public async Task R34_where_zeros_reserve_no_space_a_full_disk_stops_the_log_only_until_space_is_freed()
    {
        FaultyFileSystem files = new() { IsCopyOnWrite = true };
        files.CreateDirectory("/data");
        int reports = 0;
        await using LogFixture fixture = new(
            new() { SegmentBytes = 64 * 1024, DiskIsFull = () => Interlocked.Increment(ref reports) }, files);
        IReplicaLog log = await fixture.CreateAsync(1);
        log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 2000), out LogIndex first);
        await log.WaitDurableAsync(first);
        files.CapacityBytes -= files.GetFreeBytes("/data");
        Assert.That(log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(2, 2000), out LogIndex waiting), "nobody knows yet");
        await fixture.UntilAsync(() => Volatile.Read(ref reports) > 1, "it is tried again and again");
        Assert.That(fixture.Log.HasRoom || fixture.Log.HasRoomForElections, Is.False);
        Assert.That(
            () => log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(3, 2000), out _),
            Throws.InstanceOf<OverloadedException>());
        LogFixture.AssertPayload(log, 1, LogFixture.Payload(1, 2000));
        Assert.That((log.Failure, log.DurableIndex), Is.EqualTo(((Exception?)null, first)));
        files.CapacityBytes = long.MaxValue;
        await log.WaitDurableAsync(waiting);
        await fixture.UntilAsync(() => fixture.Log.HasRoom, "commands are admitted again");
        await fixture.CutPowerAndReopenAsync(seed: 2);
        LogFixture.AssertPayloads(fixture.Replica(1), 2000);
        Assert.That(fixture.Replica(1).LastIndex, Is.EqualTo(waiting));
    }

    [Test]
    public async Task R34_a_full_disk_refuses_commands_leaves_room_for_votes_and_recovers_by_compaction()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024 });
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Files.CapacityBytes = 64 * 1024 * 4;
        int count = 0;
        OverloadedException? refused = null;
        for (; refused is null && count < 1000; count++)
        {
            try
            {
                log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(count, 2000), out LogIndex index);
                await log.WaitDurableAsync(index);
            }
            catch (OverloadedException error)
            {
                refused = error;
            }
        }

        Assert.That(refused?.IsTransient, Is.True);
        Assert.That(fixture.Log.HasRoom, Is.False);
        await log.SetHardStateAsync(new(2), new(1));
        Assert.That(log.TryAppend(new(2), RaftEntryKind.NoOp, default, out LogIndex noOp), "a new leader's first entry has room");
        await log.WaitDurableAsync(noOp);
        using (ReplicaLogLease lease = log.Read(new(1), noOp, long.MaxValue))
            Assert.That(lease.Entries.Length, Is.EqualTo(noOp.Value), "reads go on");
        log.Compact(noOp.Previous);
        await fixture.UntilAsync(() => fixture.Log.HasRoom, "freed segments become room");
        log.TryAppend(new(2), RaftEntryKind.Command, LogFixture.Payload(1, 2000), out LogIndex last);
        await log.WaitDurableAsync(last);
        await fixture.ReopenAsync();
        Assert.That(fixture.Replica(1).LastIndex, Is.EqualTo(last));
    }

    /// <summary>Peers would treat a log that ends before its reported end as a restored copy.</summary>
    [Test]
    public async Task R38_after_a_power_cut_the_log_reaches_at_least_its_reported_end()
    {
        for (int seed = 1; seed <= 40; seed++)
        {
            Random random = new(seed);
            await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, IdleDelay = TimeSpan.FromMilliseconds(seed % 2) });
            await fixture.CreateAsync(1);
            for (int round = 0; round < 4; round++)
            {
                IReplicaLog log = fixture.Replica(1);
                for (int i = random.Next(1, 30); i > 0; i--)
                {
                    log.TryAppend(log.Term, RaftEntryKind.Command, LogFixture.Payload(i, random.Next(1, 6_000)), out LogIndex index);
                    if (random.Next(3) == 0)
                        await log.WaitDurableAsync(index);
                }

                long told = fixture.Log.DurablePosition;
                await fixture.CutPowerAndReopenAsync(seed + round);
                Assert.That(fixture.Log.DurablePosition, Is.GreaterThanOrEqualTo(told), $"seed {seed}, round {round}");
            }
        }
    }

    [Test]
    public async Task R38_the_reported_end_does_not_fall_when_the_torn_first_batch_of_a_segment_is_cut_off()
    {
        const int SegmentBytes = 64 * 1024;
        await using LogFixture fixture = new(new() { SegmentBytes = SegmentBytes });
        IReplicaLog log = await fixture.CreateAsync(1);
        while (fixture.Log.DurablePosition <= SegmentBytes)
            await log.AppendAsync(log.LastIndex.Next, LogFixture.Entries((0, 1)), default, default);
        await fixture.Log.KillAsync();

        // Only the promise at the start of the first batch has reached the disk.
        fixture.Write(First.Replace("1.seg", "2.seg", StringComparison.Ordinal), 4096 + LogFormat.PromiseBytes, new byte[4096]);
        fixture.Reopen();

        long told = fixture.Log.DurablePosition;
        await fixture.KillAndReopenAsync();
        Assert.That(fixture.Log.DurablePosition, Is.EqualTo(told));
    }

    [TestCase(60, 4)]
    [TestCase(0, 32)]
    public async Task R34_a_log_without_room_leaves_a_part_of_the_reserve(int patienceMinutes, int part)
    {
        const int Reserve = 1024 * 1024;
        await using LogFixture fixture = new(new()
        {
            SegmentBytes = 64 * 1024,
            DiskReserveBytes = Reserve,
            HasRoom = static () => false,
            FlushPatience = TimeSpan.FromMinutes(patienceMinutes),
        });
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Files.CapacityBytes = Reserve;

        for (int i = 0; fixture.Log.HasRoom; i++)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 2000), out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        Assert.That(fixture.Files.GetFreeBytes("/data"), Is.InRange(Reserve / part, (Reserve / part) + (128 * 1024)));
    }

    [Test]
    public async Task R34_a_log_without_room_asks_for_compaction_although_it_is_idle_and_within_its_budget()
    {
        bool hasRoom = true;
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, HasRoom = () => Volatile.Read(ref hasRoom) });
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Log.CompactionWanted += wanted => log.Compact(log.DurableIndex);
        for (int i = 0; i < 100; i++)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 2000), out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        Volatile.Write(ref hasRoom, false);
        fixture.Log.WantShrink();

        await fixture.UntilAsync(() => fixture.SegmentCount <= 2, "only the current and the next segment are left");
    }

    [Test]
    public async Task R34_a_log_without_room_rewrites_no_entry_that_needs_new_segments()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, HasRoom = static () => false });
        IReplicaLog log = await fixture.CreateAsync(1);
        for (int i = 0; i < 8; i++)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 2000), out LogIndex small);
            await log.WaitDurableAsync(small);
        }

        log.Compact(log.DurableIndex);
        log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(8, 500_000), out LogIndex large);
        await log.WaitDurableAsync(large);

        for (long term = 2; term < 6; term++)
        {
            fixture.Log.WantShrink();
            await log.SetHardStateAsync(new(term), new(1));
        }

        Assert.That(fixture.Log.DurablePosition, Is.LessThan(800_000));
    }

    [Test]
    public async Task R34_elections_on_a_full_disk_leave_space_for_the_records_that_free_segments()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024 });
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Files.CapacityBytes = 64 * 1024 * 4;
        LogIndex last = default;
        Assert.That(async () =>
        {
            for (int i = 0; i < 1000; i++)
            {
                log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 2000), out last);
                await log.WaitDurableAsync(last);
            }
        }, Throws.InstanceOf<OverloadedException>());
        Assert.That(log.HasRoomForElections, Is.True);

        // Each election writes a term. First the log reports that none should start, and later it refuses them.
        long term = 2;
        for (; log.HasRoomForElections; term++)
            await log.SetHardStateAsync(new(term), new(1));
        Assert.That(async () =>
        {
            for (int i = 0; i < 1000; i++)
                await log.SetHardStateAsync(new(++term), new(1));
        }, Throws.InstanceOf<OverloadedException>());

        log.Compact(log.DurableIndex);
        await fixture.UntilAsync(() => fixture.Log.HasRoom, "freed segments become room");
        await log.SetHardStateAsync(new(term), new(1));
    }

    [Test]
    public async Task R35_a_failed_fsync_is_fatal()
    {
        LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1), other = await fixture.CreateAsync(2);
        List<Exception> failures = [];
        fixture.Log.Failed += failures.Add;
        log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 100), out LogIndex durable);
        await log.WaitDurableAsync(durable);
        fixture.Files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
        log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(2, 100), out LogIndex lost);
        await Assert.ThrowsAsync<IOException>(async () => await log.WaitDurableAsync(lost));
        await fixture.UntilAsync(() => failures.Count == 1, "the event comes");
        Assert.That(log.DurableIndex, Is.EqualTo(durable));
        Assert.That(log.Failure, Is.SameAs(failures[0]));
        int flushes = fixture.FlushCount;
        await Assert.ThrowsAsync<IOException>(async () => await other.SetHardStateAsync(new(9), default));
        Assert.Throws<IOException>(() => other.TryAppend(new(1), RaftEntryKind.NoOp, default, out _));
        Assert.Throws<IOException>(() => log.Compact(durable));
        Assert.That(other.Term, Is.EqualTo(new Term(1)));
        await fixture.DisposeAsync();
        Assert.That(fixture.FlushCount, Is.EqualTo(flushes), "never flushed again");
        Assert.That(fixture.Files.FileExists(LogFixture.Directory + "/end"), Is.False);
    }

    [Test]
    public async Task R36_an_entry_larger_than_a_segment_round_trips_and_does_not_delay_others()
    {
        await using LogFixture fixture = new(
            new() { SegmentBytes = 64 * 1024, FragmentBytes = 8 * 1024, LargeBytesPerBatch = 16 * 1024, CacheBytesMax = 0 });
        IReplicaLog large = await fixture.CreateAsync(1), small = await fixture.CreateAsync(2);
        using ManualResetEventSlim smallIsDone = new();
        int flushes = 0;
        fixture.Files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Flush && ++flushes == 10)
                Assert.That(
                    smallIsDone.Wait(TimeSpan.FromSeconds(20)), "the small entry is durable while the large one is still being written");
        };
        byte[] payload = LogFixture.Payload(3, 700_000);
        large.TryAppend(new(1), RaftEntryKind.Command, payload, out LogIndex index);
        small.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(4, 10), out LogIndex smallIndex);
        await small.WaitDurableAsync(smallIndex);
        Assert.That(large.DurableIndex, Is.EqualTo(new LogIndex(0)));
        smallIsDone.Set();
        await large.WaitDurableAsync(index);
        large.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(5, 10), out index);
        await large.WaitDurableAsync(index);
        for (int i = 0; i < 2; i++)
        {
            using (ReplicaLogLease lease = large.Read(new(1), index, long.MaxValue))
            {
                Assert.That(lease.Entries.Span[0].Payload.Span.SequenceEqual(payload));
                Assert.That(lease.Entries.Span[1].Payload.Span.SequenceEqual(LogFixture.Payload(5, 10)));
            }

            await fixture.KillAndReopenAsync();
            large = fixture.Replica(1);
        }
    }

    [Test]
    public async Task R36_an_incomplete_chain_of_fragments_is_discarded()
    {
        LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, FragmentBytes = 4 * 1024, LargeBytesPerBatch = 4 * 1024 });
        IReplicaLog log = await fixture.CreateAsync(1);
        int writes = 0;
        fixture.Files.FailWhen(operation => operation.Kind == FileOperationKind.Write && ++writes == 5, FileFault.PowerOff);
        log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 60_000), out LogIndex index);
        await Assert.ThrowsAsync<IOException>(async () => await log.WaitDurableAsync(index));
        await fixture.CutPowerAndReopenAsync(seed: 2);
        log = fixture.Replica(1);
        Assert.That(log.LastIndex, Is.EqualTo(new LogIndex(0)));
        await log.SetHardStateAsync(new(2), default);
        log.TryAppend(new(2), RaftEntryKind.Command, LogFixture.Payload(9, 30_000), out index);
        await log.WaitDurableAsync(index);
        await fixture.CutPowerAndReopenAsync(seed: 3);
        LogFixture.AssertPayload(fixture.Replica(1), 1, LogFixture.Payload(9, 30_000));
        await fixture.DisposeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task Every_flipped_byte_is_detected_or_harmless()
    {
        LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, FragmentBytes = 4 * 1024 });
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.SetHardStateAsync(new(2), new(1));
        log.TryAppend(new(2), RaftEntryKind.Command, LogFixture.Payload(1, 300), out _);
        log.TryAppend(new(2), RaftEntryKind.Configuration, LogFixture.Payload(2, 30), out LogIndex index);
        await log.WaitDurableAsync(index);
        log.Compact(new(1));
        await log.AppendAsync(
            index.Next, new[] { new ReplicaLogEntry(new(2), RaftEntryKind.Command, LogFixture.Payload(3, 5_000)) }, default);
        string expected = ReplicaModel.Describe(log);
        await fixture.Log.DisposeAsync();
        int noticed = 0, harmless = 0;
        foreach (string path in fixture.Files.ListFiles(LogFixture.Directory))
        {
            byte[] bytes = fixture.ReadAll(path);
            for (int at = 0; at < bytes.Length; at += bytes[at] == 0 ? 61 : at % 4096 < 700 ? 1 : 9)
            {
                fixture.Flip(path, at);
                try
                {
                    fixture.Reopen();
                    Assert.That(ReplicaModel.Describe(fixture.Replica(1)), Is.EqualTo(expected), $"byte {at} of {path}");
                    await fixture.Log.KillAsync();
                    harmless++;
                }
                catch (CorruptionException)
                {
                    noticed++;
                }

                fixture.Flip(path, at);
            }
        }

        Assert.That(noticed, Is.GreaterThan(500));
        Assert.That(harmless, Is.GreaterThan(10));
    }

    [Test]
    public async Task A_record_corrupted_after_the_open_is_detected_by_the_read()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, CacheBytesMax = 0 });
        IReplicaLog log = await fixture.CreateAsync(1);
        for (int i = 1; i <= 3; i++)
        {
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(i, 500), out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        long at = fixture.ReadAll(First).AsSpan().IndexOf(LogFixture.Payload(2, 500));
        fixture.Flip(First, at + 100);
        CorruptionException damage = Assert.Throws<CorruptionException>(() => log.Read(new(1), new(3), long.MaxValue))!;
        Assert.That((damage.Path, damage.Offset), Is.EqualTo((First, at - 34)));
        fixture.Flip(First, at + 100);
        LogFixture.AssertPayloads(log, 500);
    }

    private static void Record(Span<byte> target, uint seed, long offset, ulong replica, LogRecordKind kind, byte[] body)
    {
        body.CopyTo(target[LogFormat.RecordHeaderBytes..]);
        LogFormat.SealRecord(target, seed, offset, new(replica), kind);
    }
}
