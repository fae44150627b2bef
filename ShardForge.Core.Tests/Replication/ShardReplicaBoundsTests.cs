using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Consensus.Scripted;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests a replica's queues, limits, faults, snapshots and full-disk handling.</summary>
internal sealed class ShardReplicaBoundsTests
{
    [Test]
    public async Task Waiting_commands_share_a_log_entry()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options => options with { EntriesInFlightMax = 1 });
        shard.Group.HoldsCommits = true;
        List<Task<ShardResponse>> writes = [.. Enumerable.Range(0, 100).Select(
            i => Write(shard, Put(i % 2 == 0 ? "hot" : $"k{i}", $"{i}")))];
        Assert.That(shard.Group.UncommittedCount, Is.EqualTo(1), "the first one alone, the others behind it");
        shard.Group.Commit();
        Assert.That(shard.Group.UncommittedCount, Is.EqualTo(1), "99 in one");
        shard.Group.Commit();
        Assert.That((await Task.WhenAll(writes)).Select(response => response.Status), Is.All.EqualTo(ShardStatus.Ok));
        Assert.That(
            writes.Where((_, i) => i % 2 == 0).Select(write => write.Result.Timestamp), Is.Ordered.And.Unique,
            "blind puts of one key, in the order in which they came");
        Assert.That(Text((await shard.Leader.ExecuteAsync(Get("hot"), CancellationToken.None)).Value), Is.EqualTo("98"));
    }

    [Test]
    public async Task A_few_writes_are_proposed_immediately_and_many_share_the_next_entry()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { EntriesInFlightMax = 100, ShareWait = TimeSpan.FromHours(1) });
        shard.Group.HoldsCommits = true;
        List<Task<ShardResponse>> writes = [.. Enumerable.Range(0, 10).Select(i => Write(shard, Put($"k{i}", $"{i}")))];
        Assert.That(shard.Group.UncommittedCount, Is.EqualTo(4), "four alone, the others behind them");
        shard.Group.Commit();
        Assert.That(shard.Group.UncommittedCount, Is.EqualTo(1), "six in one");
        shard.Group.Commit();
        Assert.That((await Task.WhenAll(writes)).Select(response => response.Status), Is.All.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task Writes_beyond_the_in_flight_byte_limit_are_refused_until_others_are_applied()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { Limits = new Limits { ProposalBytesMax = 300 } });
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> first = Write(shard, Put("a", new string('x', 200)));
        Assert.That((await Write(shard, Put("b", new string('x', 200)))).Status, Is.EqualTo(ShardStatus.Overloaded));
        shard.Group.Commit();
        Assert.That((await first).Status, Is.EqualTo(ShardStatus.Ok));
        shard.Group.HoldsCommits = false;
        Assert.That((await Write(shard, Put("b", new string('x', 200)))).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task A_write_larger_than_the_queue_is_accepted_when_the_queue_is_empty()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { Limits = new Limits { ProposalBytesMax = 300 } });
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> small = Write(shard, Put("a", "x"));
        Assert.That((await Write(shard, Put("b", new string('x', 400)))).Status, Is.EqualTo(ShardStatus.Overloaded));
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        await small;
        Assert.That((await Write(shard, Put("b", new string('x', 400)))).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task Writes_that_were_never_proposed_are_not_charged_after_the_leadership_is_lost()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { EntriesInFlightMax = 1, Limits = new Limits { ProposalBytesMax = 1000 } });
        for (int round = 0; round < 20; round++)
        {
            int leader = 1 + (round % 2);
            shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), leader));
            shard.Group.HoldsCommits = true;
            Task<ShardResponse>[] writes = [.. Enumerable.Range(0, 3).Select(i => Write(shard, Put($"k{i}", new string('x', 200))))];
            shard.Group.HoldsCommits = false;
            shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), 3 - leader));
            Assert.That(
                (await Task.WhenAll(writes)).Select(response => response.Status), Is.All.EqualTo(ShardStatus.NotLeader), $"round {round}");
        }
    }

    [Test]
    public async Task Input_over_a_limit_is_rejected_with_the_name_of_the_limit()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { Limits = new Limits { KeyBytesMax = 4, ValueBytesMax = 5, TransactionBytesMax = 12 } });
        Assert.That(
            async () => await Write(shard, Put("12345", "")),
            Throws.InstanceOf<LimitExceededException>().With.Property("Limit").EqualTo("KeyBytesMax"));
        Assert.That(
            async () => await Write(shard, Put("k", "123456")),
            Throws.InstanceOf<LimitExceededException>().With.Property("Limit").EqualTo("ValueBytesMax"));
        Assert.That(
            async () => await Write(shard, Batch([("1", "12345"), ("2", "12345"), ("3", "")])),
            Throws.InstanceOf<LimitExceededException>().With.Property("Limit").EqualTo("TransactionBytesMax"));
        Assert.That(async () => await Write(shard, Batch([("1", "a"), ("1", "b")])), Throws.ArgumentException);
        Assert.That(
            async () => await shard.Leader.ExecuteAsync(Get("12345"), CancellationToken.None), Throws.InstanceOf<LimitExceededException>());
    }

    [Test]
    public async Task R18_A_request_that_began_before_the_horizon_is_refused()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Oracle.AdvanceTo(new((ulong)TimeSpan.FromMinutes(11).TotalMilliseconds << Timestamp.CounterBits));
        Assert.That((await Write(shard, Put("k", "v"))).Status, Is.EqualTo(ShardStatus.TooOld));
        Assert.That((await Write(shard, Put("k", "v") with { KnownTimestamp = shard.Oracle.Last })).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task R11_An_epoch_change_refuses_writes_that_are_not_yet_proposed()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options => options with { EntriesInFlightMax = 1 });
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> proposed = Write(shard, Put("a", "1")), queued = Write(shard, Put("b", "1"));
        shard[1].Reshape(new Epoch(1), SlotRange.All);
        Assert.That((await queued).Status, Is.EqualTo(ShardStatus.WrongShard));
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That((await proposed).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(
            (await Write(shard, Put("b", "1"))).Status, Is.EqualTo(ShardStatus.Ok),
            "of a key it can be told that it stayed, whatever epoch its sender knows");
        Assert.That(
            (await shard[1].ExecuteAsync(Scan(shard.Oracle.Last.Value), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.WrongShard),
            "of a range it cannot");
    }

    [Test]
    public async Task R42_An_entry_of_a_newer_build_stops_the_replica_and_is_not_skipped()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("a", "1"));
        LogIndex before = shard[2].AppliedIndex;
        byte[] newer = new byte[ShardEntry.HeaderBytes];
        newer[0] = 2;
        Assert.That(shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].TryPropose(shard.Group.Term, newer, out _), Is.True);
        foreach (ShardReplica replica in shard.Replicas)
        {
            Assert.That(replica.Fault, Is.InstanceOf<ConfigurationException>());
            Assert.That(replica.Status.Fault, Is.SameAs(replica.Fault));
            Assert.That(replica.AppliedIndex, Is.EqualTo(before));
        }

        ShardResponse response = await shard[1].ExecuteAsync(Get("a"), CancellationToken.None);
        Assert.That((response.Status, response.Message), Is.EqualTo((ShardStatus.Faulted, response.Message)));
        Assert.That(response.Message, Does.Contain("version 2.0"));
    }

    [Test]
    public async Task A_malformed_entry_is_reported_as_corruption_with_its_index()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        byte[] damaged = new byte[ShardEntry.HeaderBytes + 2];
        damaged[0] = 1;
        damaged[ShardEntry.HeaderBytes] = (byte)ShardCommandKind.Writes;
        damaged[ShardEntry.HeaderBytes + 1] = 5;
        shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].TryPropose(shard.Group.Term, damaged, out LogIndex index);
        Assert.That(shard[1].Fault, Is.InstanceOf<CorruptionException>().With.Property("Offset").EqualTo(index.Value));
    }

    [Test]
    public async Task R34_With_a_full_disk_apply_waits_and_reads_continue()
    {
        bool isFull = false;
        HookedEngineFactory engines = new(StorageEngines.InMemory())
        { BeforeWrite = () => isFull ? ValueTask.FromException(DiskErrors.DiskFull("engine", bytes: 1, free: 0)) : default };
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options => options with { StorageEngine = engines });
        await Write(shard, Put("a", "1"));
        isFull = true;
        Task<ShardResponse> stalled = Write(shard, Put("b", "1"));
        Assert.That(stalled.IsCompleted, Is.False);
        Assert.That((await Write(shard, Put("c", "1"))).Status, Is.EqualTo(ShardStatus.Overloaded));
        Assert.That(Text((await shard.Leader.ExecuteAsync(Get("a"), CancellationToken.None)).Value), Is.EqualTo("1"));
        shard.Time.Advance(TimeSpan.FromSeconds(5));
        Assert.That(stalled.IsCompleted, Is.False);
        isFull = false;
        await Cluster.TestData.UntilAsync(
            () =>
            {
                shard.Time.Advance(TimeSpan.FromSeconds(1));
                return stalled.IsCompleted;
            },
            "the disk has room again");
        Assert.That((await stalled).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That((await Write(shard, Put("c", "1"))).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task R13_A_replica_that_always_lags_slightly_still_closes_timestamps()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group[shard[2].Replica].HoldsApplies = true;
        await Write(shard, Put("a", "1"));
        TransactionRequest close =
            new() { Question = TransactionRequestKind.Close, Transaction = default, Keys = [], Timestamp = shard.Oracle.Take() };
        ShardResponse promise = await shard[1].ExecuteAsync(close, CancellationToken.None);
        shard[2].NoteClosed(promise);
        shard[2].NoteClosed(
            promise with { Timestamp = shard.Oracle.Take(), Value = BitConverter.GetBytes(shard[1].AppliedIndex.Next.Value) });
        Assert.That(shard[2].ClosedTimestamp, Is.LessThan(promise.Timestamp));

        shard.Group[shard[2].Replica].HoldsApplies = false;
        Assert.That(shard[2].ClosedTimestamp, Is.EqualTo(promise.Timestamp));
    }

    [Test]
    public async Task R28_No_read_is_served_below_a_limit_that_the_engine_already_collects_by()
    {
        HookedEngineFactory engines = new(StorageEngines.Lsm());
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options.NodeId == "n1"
            ? options with { StorageEngine = engines, FileSystem = new InMemoryFileSystem(), Directory = "/shard" } : options);
        Timestamp old = (await Write(shard, Put("a", "old"))).Timestamp;
        await Write(shard, Put("a", "new"));
        Task<ShardResponse>? read = null;
        engines.AfterWrite = async () =>
        {
            engines.AfterWrite = static () => default;
            await shard[1].Engine.CompactAsync();
            read = shard[1].ExecuteAsync(Get("a", old.Value), CancellationToken.None).AsTask();
        };

        Assert.That(await shard[1].RaiseHistoryLimitAsync(shard.Oracle.Last, CancellationToken.None), Is.True);
        Assert.That((await read!).Status, Is.EqualTo(ShardStatus.HistoryGone));
    }

    [Test]
    public async Task R28_Versions_that_the_limit_passes_during_a_collection_round_go_in_the_next_round()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        Timestamp old = (await Write(shard, Put("a", "old"))).Timestamp;
        await Write(shard, Put("b", "1"));
        Assert.That(await shard[1].RaiseHistoryLimitAsync(old, CancellationToken.None), Is.True);
        Assert.That((await Write(shard, Put("a", "new") with { KnownTimestamp = shard.Oracle.Last })).Status, Is.EqualTo(ShardStatus.Ok));
        await shard[1].CollectVersionsAsync(entriesMax: 1, CancellationToken.None);
        Assert.That(await shard[1].RaiseHistoryLimitAsync(shard.Oracle.Last, CancellationToken.None), Is.True);
        for (int part = 0; part < 4; part++)
            await shard[1].CollectVersionsAsync(entriesMax: 1, CancellationToken.None);
        Assert.That(MvccReader.ReadHeader(shard[1].Engine, Bytes("a"), old).Timestamp.IsZero, Is.True);
    }

    [Test]
    public async Task R263_A_collection_that_a_purge_waits_for_goes_on_at_once_although_it_finds_nothing()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        for (int key = 0; key < 20; key++)
            await Write(shard, Put($"k{key}", "1"));
        Assert.That(await shard[1].RaiseHistoryLimitAsync(shard.Oracle.Last, CancellationToken.None), Is.True);
        Assert.That(await shard[1].CollectVersionsAsync(entriesMax: 4, CancellationToken.None), Is.False);

        using CancellationTokenSource stop = new();
        Task purge = shard[1].Versions.PurgeAsync(1 << 20, static _ => Task.CompletedTask, static _ => { }, stop.Token);
        Assert.That(await shard[1].CollectVersionsAsync(entriesMax: 4, CancellationToken.None), Is.True);
        await stop.CancelAsync();
        Assert.That(() => purge, Throws.InstanceOf<OperationCanceledException>());
    }

    [Test]
    public async Task R263_A_purge_gets_its_pass_although_the_history_limit_rises_no_further()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("k", "1"));
        Assert.That(await shard[1].RaiseHistoryLimitAsync(shard.Oracle.Last, CancellationToken.None), Is.True);
        await shard[1].CollectVersionsAsync(entriesMax: 100, CancellationToken.None);
        Assert.That(shard[1].IsCollectionDue(), Is.False);

        Task purge = shard[1].Versions.PurgeAsync(1 << 20, static _ => Task.CompletedTask, static _ => { }, CancellationToken.None);
        Assert.That(shard[1].IsCollectionDue(), Is.True);
        await shard[1].CollectVersionsAsync(entriesMax: 100, CancellationToken.None);
        await purge;
        Assert.That(shard[1].IsCollectionDue(), Is.False);
    }

    [Test]
    public async Task R33_A_replica_installs_a_snapshot_as_its_next_generation_and_continues_from_it()
    {
        InMemoryFileSystem files = new();
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { FileSystem = files, Directory = $"/shards/{options.Replica}" });
        shard.Group[ScriptedShard.ReplicaOf(new(1), 3)].HoldsApplies = true;
        await Write(shard, Put("a", "1"));
        await Write(shard, Put("b", "1"));
        await shard[1].ReleaseLogAsync(CancellationToken.None);
        LogIndex released = shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].ReleasedIndex;
        Assert.That(released, Is.EqualTo(shard[1].AppliedIndex));
        shard.Group.Compact(released);
        shard.Group[ScriptedShard.ReplicaOf(new(1), 3)].HoldsApplies = false;
        Assert.That(shard[3].AppliedIndex, Is.LessThan(released), "the log does not reach back to it");
        await shard.Group.SendSnapshotAsync(ScriptedShard.ReplicaOf(new(1), 1), ScriptedShard.ReplicaOf(new(1), 3), generation: 2);
        Assert.That(shard[3].AppliedIndex, Is.EqualTo(released));
        Assert.That(files.ListDirectories($"/shards/{shard[3].Replica}").Select(Path.GetFileName), Is.EqualTo(new[] { "2" }));
        await Write(shard, Put("b", "2"));
        Assert.That(Text(MvccReader.Read(shard[3].Engine, Bytes("a"), Timestamp.Max).Value), Is.EqualTo("1"));
        Assert.That(Text(MvccReader.Read(shard[3].Engine, Bytes("b"), Timestamp.Max).Value), Is.EqualTo("2"));
        shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), 3));
        Assert.That(Text((await shard[3].ExecuteAsync(Get("b"), CancellationToken.None)).Value), Is.EqualTo("2"));
    }

    // The follower has the snapshot's closed timestamp before it has its locks. A read would miss a lock that becomes a version below that
    // timestamp.
    [Test]
    public async Task R13_A_follower_serves_no_reads_while_it_installs_a_snapshot()
    {
        InMemoryFileSystem files = new();
        HookedEngineFactory engines = new(StorageEngines.InMemory());
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { StorageEngine = engines, FileSystem = files, Directory = $"/shards/{options.Replica}" });
        shard.Group[ScriptedShard.ReplicaOf(new(1), 3)].HoldsApplies = true;
        Timestamp start = shard.Oracle.Take();
        WriteRequest locked = Put("a", "1") with
        {
            Step = WriteStep.Prewrite,
            Prewrite = new PrewriteSpec { Primary = Bytes("a"), SecondaryKeys = [Bytes("z")], IsExplicit = false },
            Start = start,
            Age = start,
            KnownTimestamp = start
        };
        Assert.That((await Write(shard, locked)).Status, Is.EqualTo(ShardStatus.Ok));
        await Write(shard, Put("b", "1"));
        await Write(shard, Put("b", "2"));
        await shard[1].ReleaseLogAsync(CancellationToken.None);
        shard.Group.Compact(shard[1].AppliedIndex);
        shard.Group[ScriptedShard.ReplicaOf(new(1), 3)].HoldsApplies = false;
        Timestamp closed = shard[1].ClosedTimestamp;
        List<ShardResponse?> answers = [];
        engines.OnScan = _ => answers.Add(shard[3].ReadClosed(Get("a", closed.Value).To(shard: 1)));
        await shard.Group.SendSnapshotAsync(ScriptedShard.ReplicaOf(new(1), 1), ScriptedShard.ReplicaOf(new(1), 3), generation: 2);
        Assert.That(answers, Is.Not.Empty.And.All.Null);
        Assert.That(shard[3].ReadClosed(Get("a", closed.Value).To(shard: 1)), Is.Null, "there is a lock");
        Assert.That(Text(shard[3].ReadClosed(Get("b", closed.Value).To(shard: 1))?.Value), Is.Not.Null);
    }

    [Test]
    public async Task R33_A_snapshot_received_while_the_previous_one_is_being_opened_is_kept()
    {
        InMemoryFileSystem files = new();
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options with { FileSystem = files, Directory = $"/shards/{options.Replica}" });
        shard.Group[ScriptedShard.ReplicaOf(new(1), 3)].HoldsApplies = true;
        await Write(shard, Put("a", "1"));
        await shard[1].ReleaseLogAsync(CancellationToken.None);
        shard.Group.Compact(shard[1].AppliedIndex);
        shard.Group[ScriptedShard.ReplicaOf(new(1), 3)].HoldsApplies = false;
        files.CreateDirectory(shard[3].GetGenerationDirectory(3));
        await shard.Group.SendSnapshotAsync(ScriptedShard.ReplicaOf(new(1), 1), ScriptedShard.ReplicaOf(new(1), 3), generation: 2);
        Assert.That(files.ListDirectories($"/shards/{shard[3].Replica}").Select(Path.GetFileName).Order(), Is.EqualTo(new[] { "2", "3" }));
    }

    [Test]
    public async Task R32_The_log_releases_exactly_the_entries_that_the_engine_has_flushed_without_a_new_SSTable()
    {
        InMemoryFileSystem files = new();
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options =>
            options with { FileSystem = files, Directory = $"/shards/{options.Replica}", StorageEngine = StorageEngines.Lsm() });
        ScriptedRaftGroup member = shard.Group[ScriptedShard.ReplicaOf(new(1), 1)];
        await Write(shard, Put("a", "1"));
        await shard[1].FlushAsync(CancellationToken.None);
        LogIndex flushed = shard[1].AppliedIndex;
        await Write(shard, Put("b", "1"));

        await shard[1].ReleaseLogAsync(flushed, CancellationToken.None);
        Assert.That((member.ReleasedIndex, shard[1].EngineStatistics!.Flushes), Is.EqualTo((flushed, 1L)));

        await shard[1].ReleaseLogAsync(flushed.Next, CancellationToken.None);
        Assert.That((member.ReleasedIndex, shard[1].EngineStatistics!.Flushes), Is.EqualTo((shard[1].AppliedIndex, 2L)));
    }

    [Test]
    public async Task R32_Log_release_waits_for_an_SSTable_that_is_still_being_written()
    {
        FaultyFileSystem files = new();
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options =>
            options with { FileSystem = files, Directory = $"/shards/{options.Replica}", StorageEngine = StorageEngines.Lsm() });
        await Write(shard, Put("a", "1"));
        LogIndex flushed = shard[1].AppliedIndex;
        using ManualResetEventSlim mayWrite = new();
        files.BeforeOperation = operation => mayWrite.Wait(operation.Kind == FileOperationKind.Write ? Timeout.Infinite : 0);
        Task flushing = shard[1].FlushAsync(CancellationToken.None).AsTask();
        await Write(shard, Put("b", "1"));

        Task releasing = shard[1].ReleaseLogAsync(flushed, CancellationToken.None).AsTask();
        LogIndex meanwhile = shard.Group[shard[1].Replica].ReleasedIndex;
        files.BeforeOperation = null;
        mayWrite.Set();
        await Task.WhenAll(flushing, releasing);

        Assert.That(meanwhile, Is.LessThan(flushed));
        Assert.That((shard.Group[shard[1].Replica].ReleasedIndex, shard[1].EngineStatistics!.Flushes), Is.EqualTo((flushed, 1L)));
    }

    [Test]
    public async Task R32_A_reopened_replica_resumes_after_the_index_that_its_engine_covers()
    {
        InMemoryFileSystem files = new();
        ScriptedOracle oracle = new();
        ShardReplicaOptions options = new()
        {
            Shard = new(1),
            Replica = new(9),
            FileSystem = files,
            Directory = "/shards/r9",
            StorageEngine = StorageEngines.InMemory(),
            Timestamps = oracle.CreateSource(),
            TimestampSpacing = 1,
        };
        byte[] entry = new byte[ShardEntry.HeaderBytes + 16];
        ShardEntry.WriteHeader(entry, default, closed: new(7));
        int length = ShardEntry.HeaderBytes + ShardEntry.WriteLimit(entry.AsSpan(ShardEntry.HeaderBytes), new(5));
        await using (ShardReplica first = await ShardReplica.OpenAsync(options))
        {
            Assert.That(first.RecoveredIndex, Is.EqualTo(default(LogIndex)));
            await first.ApplyAsync(new CommittedEntry[] { new(new(1), new(1), RaftEntryKind.NoOp, default),
                new(new(2), new(1), RaftEntryKind.Command, entry.AsMemory(0, length)) }, CancellationToken.None);
            await first.Engine.FlushAsync();
            await first.ApplyAsync(new CommittedEntry[] { new(new(3), new(1), RaftEntryKind.NoOp, default) }, CancellationToken.None);
        }

        await using ShardReplica second = await ShardReplica.OpenAsync(options);
        Assert.That(second.RecoveredIndex.Value, Is.EqualTo(2).Or.EqualTo(3), "what was flushed, or more");
        Assert.That((second.HistoryLimit, second.ClosedTimestamp), Is.EqualTo((new Timestamp(5), new Timestamp(7))));
    }

    [Test]
    public async Task A_read_stops_waiting_when_its_token_is_cancelled_and_reports_that_nothing_was_done()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> write = Write(shard, Put("a", "1"));
        using CancellationTokenSource deadline = new();
        Task<ShardResponse> read = shard.Leader.ExecuteAsync(Get("a"), deadline.Token).AsTask();
        Task<ShardResponse> behind = shard.Leader.ExecuteAsync(CompareAndSet("a", null, "2"), deadline.Token).AsTask();
        await deadline.CancelAsync();
        Assert.That(((await read).Status, (await behind).Status), Is.EqualTo((ShardStatus.TimedOut, ShardStatus.TimedOut)));
        shard.Group.Commit();
        Assert.That((await write).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task Without_a_lease_a_read_is_served_after_a_read_barrier()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("a", "1"));
        shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].LeaseIsValid = false;
        Assert.That(Text((await shard[1].ExecuteAsync(Get("a"), CancellationToken.None)).Value), Is.EqualTo("1"));
        shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].ReachesMajority = false;
        Assert.That((await shard[1].ExecuteAsync(Get("a"), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.NotLeader));
    }

    [Test]
    public async Task R14_A_key_that_is_locked_is_neither_read_nor_written()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("a", "1"));
        byte[] key = new byte[64];
        int keyBytes = MvccKey.WriteLock(key, Bytes("a"));
        ulong minimum = shard.Oracle.Last.Value + 5;
        StorageBatch put = new(), delete = new();
        put.Put(key.AsSpan(0, keyBytes),
            new LockRecord
            {
                MinimumCommit = new(minimum),
                Transaction = new(1, 2),
                Start = new(1),
                Primary = Bytes("a"),
                Value = []
            }.Encode());
        delete.Delete(key.AsSpan(0, keyBytes));
        ProposeWithLocks(shard, put);
        shard.Oracle.AdvanceTo(new(minimum + 10));
        Assert.That((await shard[1].ExecuteAsync(Get("a"), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Locked));
        Assert.That((await shard[1].ExecuteAsync(Get("a", minimum), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Locked));
        Assert.That(
            (await shard[1].ExecuteAsync(Get("a", minimum - 1), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok),
            "M is above it");
        Assert.That((await shard[1].ExecuteAsync(Scan(minimum), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Locked));
        Assert.That((await Write(shard, Put("a", "2"))).Status, Is.EqualTo(ShardStatus.Locked));
        Assert.That(
            (await Write(shard, Put("b", "2") with { Start = shard.Oracle.Last, ReadKeys = [Bytes("a")] })).Status,
            Is.EqualTo(ShardStatus.Locked));
        Assert.That(await shard[1].RaiseHistoryLimitAsync(new(minimum + 3), CancellationToken.None), Is.True);
        Assert.That(shard[1].HistoryLimit, Is.EqualTo(new Timestamp(minimum - 1)), "below the smallest undecided M");
        shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), 2));
        Assert.That((await shard[2].ExecuteAsync(Get("a"), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Locked));
        ProposeWithLocks(shard, delete);
        Assert.That(Text((await shard[2].ExecuteAsync(Get("a"), CancellationToken.None)).Value), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_plain_get_under_a_lease_completes_synchronously_and_allocates_only_its_response()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("key", new string('v', 100)));
        GetRequest request = Get("key");
        for (int i = 0; i < 100; i++)
            Assert.That(shard[1].ExecuteAsync(request, CancellationToken.None).IsCompletedSuccessfully, Is.True);
        long get = Allocated(() => _ = shard[1].ExecuteAsync(request, CancellationToken.None).Result);
        long read = Allocated(() => _ = MvccReader.Read(shard[1].Engine, request.Key.Span, Timestamp.Max));
        // Apart from the engine's read, which allocates the value's array, only the response is allocated.
        Assert.That(get - read, Is.LessThanOrEqualTo(96));
    }

    [Test]
    public async Task R08_A_get_completes_synchronously_only_if_it_has_nothing_to_wait_for()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("a", "1"));
        Assert.That(shard[1].TryGetNow(Bytes("a"), default, out byte[]? value), Is.True);
        Assert.That(Text(value), Is.EqualTo("1"));
        Assert.That(shard[1].TryGetNow(Bytes("absent"), default, out value), Is.True);
        Assert.That(value, Is.Null);
        Assert.That(shard[1].TryGetNow(Bytes("a"), new Epoch(7), out _), Is.False, "another epoch");
        Assert.That(shard[2].TryGetNow(Bytes("a"), default, out _), Is.False, "it does not lead");

        shard.Group.HoldsCommits = true;
        Task<ShardResponse> write = Write(shard, Put("a", "2"));
        Assert.That(shard[1].TryGetNow(Bytes("a"), default, out _), Is.False, "a write of the key is on its way");
        Assert.That(shard[1].TryGetNow(Bytes("b"), default, out _), Is.True);
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        await write;
        Assert.That(shard[1].TryGetNow(Bytes("a"), default, out value), Is.True);
        Assert.That(Text(value), Is.EqualTo("2"));

        shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].LeaseIsValid = false;
        Assert.That(shard[1].TryGetNow(Bytes("a"), default, out _), Is.False, "no lease");
    }

    [Test]
    public async Task R34_With_a_full_disk_puts_are_refused_deletes_are_accepted_and_the_leader_stays()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Write(shard, Put("a", "1"));
        shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].HasRoom = false;
        Assert.That((await Write(shard, Put("b", "1"))).Status, Is.EqualTo(ShardStatus.Overloaded));
        Assert.That((await Write(shard, Put("a", null))).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That((await shard[1].ExecuteAsync(Get("a"), CancellationToken.None)).Value, Is.Null);
        shard.Group[ScriptedShard.ReplicaOf(new(1), 1)].HasRoom = true;
        Assert.That((await Write(shard, Put("b", "1"))).Status, Is.EqualTo(ShardStatus.Ok));
    }

    private static long Allocated(Action action) => Allocations.LeastOf(() =>
    {
        for (int i = 0; i < 100; i++)
            action();
    }) / 100;

    private static Task<ShardResponse> Write(ScriptedShard shard, WriteRequest request) =>
        shard.Leader.ExecuteAsync(request, CancellationToken.None).AsTask();

    private static void ProposeWithLocks(ScriptedShard shard, StorageBatch batch)
    {
        byte[] entry = new byte[ShardEntry.HeaderBytes + ShardEntry.CommandHeaderBytesMax + batch.Encoded.Length];
        ShardEntry.WriteHeader(entry, default, default);
        int at = ShardEntry.HeaderBytes + ShardEntry.WriteCommandHeader(
            entry.AsSpan(ShardEntry.HeaderBytes), ShardCommandKind.WritesWithLocks, batch.Encoded.Length);
        batch.Encoded.CopyTo(entry.AsSpan(at));
        Assert.That(
            shard.Group[shard.Group.Leader!.Value].TryPropose(shard.Group.Term, entry.AsMemory(0, at + batch.Encoded.Length), out _),
            Is.True);
    }
}
