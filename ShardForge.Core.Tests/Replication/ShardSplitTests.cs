using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.Splits;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>
/// Tests splits (R40) on a scripted group: what the leader serves, what the split entry does on each replica, and the child's initial
/// state.
/// </summary>
[Parallelizable(ParallelScope.All)]
public sealed class ShardSplitTests
{
    private const int Middle = 0x8000;

    // Three keys of each half of the slot range.
    private static readonly string[] s_low = [.. Keys(isHigh: false).Take(3)], s_high = [.. Keys(isHigh: true).Take(3)];

    private static SplitSpec Spec { get; } = new(
        new ShardId(7), new Epoch(2), new Slot(Middle), new ReplicaId(71),
        [.. Enumerable.Range(1, 3).Select(node => new RaftMember(new ReplicaId((ulong)(70 + node)), $"n{node}"))]);

    [Test]
    public async Task R40_The_leader_stops_serving_the_moving_half_before_the_split_is_committed()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, s_low[0], s_high[0]);
        shard.Group.HoldsCommits = true;
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await UntilProposedAsync(shard, 1);

        Assert.That((await GetAsync(shard[1], s_high[0])).Status, Is.EqualTo(ShardStatus.WrongShard));
        Assert.That(Text((await GetAsync(shard[1], s_low[0])).Value), Is.EqualTo("v"));
        Assert.That(shard[1].TryGetNow(Bytes(s_high[0]), default, out _), Is.False);
        Assert.That((await shard[1].ExecuteAsync(Put(s_high[1], "w"), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.WrongShard));
        Assert.That(
            (await shard[1].ExecuteAsync(Scan(shard.Oracle.Last.Value), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.WrongShard),
            "half of it is not this shard's any more");

        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That(await splitting, Is.True);
        Assert.That((await GetAsync(shard[1], s_high[0])).Epoch, Is.EqualTo(new Epoch(2)));
        await UntilAsync(() => children.Count == 3);
    }

    [Test]
    public async Task R40_A_split_that_is_missing_from_the_log_of_the_next_leader_has_no_effect()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, s_high[0]);
        shard.Group.HoldsCommits = true;
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await UntilProposedAsync(shard, 1);

        shard.Group.Elect(shard[2].Replica, keptCount: 0);
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That(await splitting, Is.False);
        Assert.That(Text((await GetAsync(shard[2], s_high[0])).Value), Is.EqualTo("v"));
        shard.Group.Elect(shard[1].Replica);
        Assert.That(Text((await GetAsync(shard[1], s_high[0])).Value), Is.EqualTo("v"), "it serves the whole range again");
        Assert.That(children.Count, Is.Zero);
        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True, "and can be asked again");
        Assert.That((await GetAsync(shard[1], s_high[0])).Status, Is.EqualTo(ShardStatus.WrongShard));
    }

    [Test]
    public async Task R40_A_repeated_split_request_waits_for_the_split_in_progress()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        shard.Group.HoldsCommits = true;
        using CancellationTokenSource given = new();
        Task<bool> first = shard[1].SplitAsync(Spec, given.Token).AsTask();
        await UntilProposedAsync(shard, 1);
        Task<bool> second = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await given.CancelAsync();
        Assert.That(async () => await first, Throws.InstanceOf<OperationCanceledException>(), "it gave up");
        Task<bool> third = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();

        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That(await second, Is.True);
        Assert.That(await third, Is.True);
    }

    [Test]
    public async Task R40_A_new_leader_with_the_split_in_its_log_never_serves_the_moving_half()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, s_high[0]);
        shard.Group.HoldsCommits = true;
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await UntilProposedAsync(shard, 1);

        shard.Group.Elect(shard[2].Replica, keptCount: 1);
        Task<ShardResponse> early = GetAsync(shard[2], s_high[0]);
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That((await early).Status, Is.EqualTo(ShardStatus.WrongShard));
        await UntilAsync(() => children.Count == 3);
        Assert.That(await splitting, Is.True, "what became of it is told by the feed, whoever leads");
        Assert.That(await shard[2].SplitAsync(Spec, CancellationToken.None), Is.True, "it is done");
    }

    [Test]
    public async Task R40_A_split_that_the_log_refuses_leaves_the_range_unchanged()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, s_high[0]);
        shard.Group[shard[1].Replica].RefusesProposals = true;
        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.False);
        shard.Group[shard[1].Replica].RefusesProposals = false;
        Assert.That(Text((await GetAsync(shard[1], s_high[0])).Value), Is.EqualTo("v"), "it leads still, and serves the whole range");
        await WriteAsync(shard, s_high[1]);
        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True);
    }

    [Test]
    public async Task R40_The_child_is_a_copy_as_of_exactly_the_entry_before_the_split()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, s_low[0], s_high[0]);
        LogIndex before = shard[1].AppliedIndex;
        shard.Group.HoldsCommits = true;
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await UntilProposedAsync(shard, 1);
        Task<ShardResponse> behind = shard[1].ExecuteAsync(Put(s_low[1], "later"), CancellationToken.None).AsTask();
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That(await splitting, Is.True);
        Assert.That((await behind).Status, Is.EqualTo(ShardStatus.Ok), "what stays is written on");
        await UntilAsync(() => children.Count == 3);

        Assert.That(children.Begins.Index, Is.EqualTo(before));
        for (int node = 1; node <= 3; node++)
        {
            Assert.That(Text(MvccReader.Read(children[node], Bytes(s_high[0]), Timestamp.Max).Value), Is.EqualTo("v"));
            Assert.That(MvccReader.Read(children[node], Bytes(s_low[1]), Timestamp.Max).Value, Is.Null);
            Assert.That(shard[node].AppliedShape.Slots, Is.EqualTo(new SlotRange(0, Middle - 1)));
        }
    }

    [Test]
    public async Task R40_A_write_evaluated_before_the_split_but_not_yet_proposed_is_refused()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children, options => options with { EntriesInFlightMax = 1 });
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> proposed = shard[1].ExecuteAsync(Put(s_high[0], "1"), CancellationToken.None).AsTask();
        Task<ShardResponse> queued = shard[1].ExecuteAsync(Put(s_high[1], "1"), CancellationToken.None).AsTask();
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        Assert.That((await queued).Status, Is.EqualTo(ShardStatus.WrongShard));
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That((await proposed).Status, Is.EqualTo(ShardStatus.Ok), "it is in an entry before the split, so it is in the copy");
        Assert.That(await splitting, Is.True);
        await UntilAsync(() => children.Count == 3);
        Assert.That(Text(MvccReader.Read(children[1], Bytes(s_high[0]), Timestamp.Max).Value), Is.EqualTo("1"));
        Assert.That(MvccReader.Read(children[1], Bytes(s_high[1]), Timestamp.Max).Value, Is.Null);
    }

    [Test]
    public async Task R07_A_read_that_waited_for_a_write_before_the_split_is_redirected()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> write = shard[1].ExecuteAsync(Put(s_high[0], "1"), CancellationToken.None).AsTask();
        Task<ShardResponse> read = GetAsync(shard[1], s_high[0]);
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await UntilProposedAsync(shard, 2);
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That((await write).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That((await read).Status, Is.EqualTo(ShardStatus.WrongShard));
        Assert.That(await splitting, Is.True);
    }

    [Test]
    public async Task R40_The_child_serves_its_data_and_commits_above_every_earlier_read()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, s_low[0], s_high[0]);
        Timestamp readAt = shard.Oracle.Take();
        await shard[1].Options.Timestamps.NextAsync(CancellationToken.None);
        Assert.That(Text((await shard[1].ExecuteAsync(Get(s_high[0], readAt.Value), CancellationToken.None)).Value), Is.EqualTo("v"));
        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True);
        await UntilAsync(() => children.Count == 3);
        await children.OpenAsync();
        ShardReplica child = children.Replicas.First(replica => replica.IsServing);

        Assert.That(Text((await GetAsync(child, s_high[0])).Value), Is.EqualTo("v"));
        Assert.That((await GetAsync(child, s_low[0])).Status, Is.EqualTo(ShardStatus.WrongShard));
        Assert.That(child.HistoryLimit, Is.EqualTo(shard[1].HistoryLimit));
        Assert.That(child.ClosedTimestamp, Is.LessThanOrEqualTo(shard[1].ClosedTimestamp));
        ShardResponse written = await child.ExecuteAsync(
            Put(s_high[0], "w") with { KnownTimestamp = shard.Oracle.Last }, CancellationToken.None);
        Assert.That(written.Timestamp, Is.GreaterThan(readAt));
    }

    [Test]
    public async Task R40_Each_half_hides_the_keys_of_the_other()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await WriteAsync(shard, [.. s_low, .. s_high]);
        await LockAsync(shard, s_high[0], start: 1);
        ulong start = shard.Oracle.Last.Value;
        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True);
        await UntilAsync(() => children.Count == 3);
        await children.OpenAsync();
        ShardReplica child = children.Replicas.First(replica => replica.IsServing);
        ScanRequest scan = Scan(shard.Oracle.Last.Value);

        foreach (bool reverse in new[] { false, true })
        {
            string[] low = [.. s_low.Order(StringComparer.Ordinal)];
            if (reverse)
                Array.Reverse(low);
            ShardResponse page = await shard[1].ExecuteAsync(AfterSplit(scan with { Reverse = reverse }), CancellationToken.None);
            Assert.That(page.Entries.Select(entry => Text(entry.Key)), Is.EqualTo(low), "the lock that moved is not met either");
            ShardResponse one = await shard[1].ExecuteAsync(
                AfterSplit(scan with { Reverse = reverse, EntriesMax = 1 }), CancellationToken.None);
            Assert.That((Text(one.Entries.Single().Key), one.HasMore), Is.EqualTo((low[0], true)));
        }

        Assert.That(
            (await child.ExecuteAsync(AfterSplit(scan), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Locked), "there it is");

        // A pushdown that reads no keys must not see more entries than a scan.
        EntryCount count = new();
        await shard[1].ExecuteAsync(AfterSplit(scan with { Program = count }), CancellationToken.None);
        Assert.That(count.Value, Is.EqualTo(s_low.Length));

        // R16: writes to the other half since the transaction began are validated by the other half.
        ValidateRequest validate = new()
        { Transaction = NewId(), Start = new(start), Age = new(start), Commit = shard.Oracle.Last, ReadRanges = [KeyRange.All] };
        Assert.That((await shard[1].ExecuteAsync(AfterSplit(validate), CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok));

        static ShardCall AfterSplit(ShardRequest request) => request.To(shard: 1) with { Epoch = new Epoch(2) };
    }

    [Test]
    public async Task R13_R28_Locks_that_moved_to_the_child_hold_nothing_back_in_the_parent()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        await LockAsync(shard, s_high[0], start: 1);
        Timestamp locked = shard.Oracle.Last;
        shard.Oracle.AdvanceTo(new(locked.Value + 1_000));
        await WriteAsync(shard, s_low[0]);
        Timestamp wanted = new(locked.Value + 500);
        Assert.That(await shard[1].RaiseHistoryLimitAsync(wanted, CancellationToken.None), Is.True);
        Assert.That(shard[1].HistoryLimit, Is.LessThan(locked), "an undecided lock holds it");

        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True);
        Assert.That(await shard[1].RaiseHistoryLimitAsync(wanted, CancellationToken.None), Is.True);
        Assert.That(shard[1].HistoryLimit, Is.EqualTo(wanted));
        Assert.That(shard[1].LocksSeenBefore(long.MaxValue), Is.Empty);

        await UntilAsync(() => children.Count == 3);
        await children.OpenAsync();
        ShardReplica child = children.Replicas.First(replica => replica.IsServing);
        Assert.That(
            child.LocksSeenBefore(long.MaxValue).Select(held => Text(held.Key)), Is.EqualTo(new[] { s_high[0] }), "it went with its key");
        await child.RaiseHistoryLimitAsync(wanted, CancellationToken.None);
        Assert.That(child.HistoryLimit, Is.LessThan(locked));
    }

    [Test]
    public async Task R34_A_full_disk_delays_the_split_until_space_is_freed()
    {
        await using ScriptedChildren children = new();
        children.Failures.Enqueue(new OverloadedException("full"));
        await using ScriptedShard shard = await OpenAsync(children);
        Task<bool> splitting = shard[1].SplitAsync(Spec, CancellationToken.None).AsTask();
        await UntilAsync(() =>
        {
            shard.Time.Advance(TimeSpan.FromMilliseconds(50));
            return splitting.IsCompleted && children.Count == 3;
        });
        Assert.That(await splitting, Is.True);
        Assert.That(shard.Replicas.Select(replica => replica.Fault), Is.All.Null);
    }

    [Test]
    public async Task R42_A_split_of_a_newer_build_stops_the_replica()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenAsync(children);
        byte[] payload = Spec.Encode();
        payload[0] = 2;
        byte[] entry = new byte[ShardEntry.HeaderBytes + ShardEntry.CommandHeaderBytesMax + payload.Length];
        ShardEntry.WriteHeader(entry, default, default);
        int at = ShardEntry.HeaderBytes + ShardEntry.WriteCommandHeader(
            entry.AsSpan(ShardEntry.HeaderBytes), ShardCommandKind.Split, payload.Length);
        payload.CopyTo(entry, at);
        Assert.That(shard.Group[shard[1].Replica].TryPropose(shard.Group.Term, entry.AsMemory(0, at + payload.Length), out _), Is.True);
        Assert.That(shard.Replicas.Select(replica => replica.Fault), Is.All.InstanceOf<ConfigurationException>());
    }

    [Test]
    public void A_split_command_round_trips_and_a_truncated_one_is_corruption()
    {
        SplitSpec read = SplitSpec.Decode(Spec.Encode());
        Assert.That((read.Child, read.Epoch, read.At, read.FirstLeader), Is.EqualTo((Spec.Child, Spec.Epoch, Spec.At, Spec.FirstLeader)));
        Assert.That(read.Replicas, Is.EqualTo(Spec.Replicas));
        Assert.That(() => SplitSpec.Decode(Spec.Encode().AsSpan(0, 30)), Throws.InstanceOf<InvalidDataException>());
    }

    [TestCase(true)]
    [TestCase(false)]
    public async Task Only_the_moved_keys_are_dropped_in_the_background(bool isLsm)
    {
        await using ScriptedChildren children = new();
        InMemoryFileSystem files = new();
        await using ScriptedShard shard = await OpenAsync(children, options => isLsm
            ? options with { StorageEngine = StorageEngines.Lsm(), FileSystem = files, Directory = $"/shards/{options.Replica}" }
            : options);
        string[] low = [.. Keys(isHigh: false).Take(200)], high = [.. Keys(isHigh: true).Take(200)];
        await WriteAsync(shard, [.. low, .. high]);
        await LockAsync(shard, high[^1], start: 1);
        Assert.That(shard[1].NeedsCleaning, Is.False);
        Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True);
        Assert.That(shard[1].NeedsCleaning, Is.True);

        await shard[1].CleanAsync(CancellationToken.None);
        Assert.That(shard[1].NeedsCleaning, Is.False);
        foreach (string key in high)
            Assert.That(MvccReader.Read(shard[1].Engine, Bytes(key), Timestamp.Max).Value, Is.Null, key);
        Assert.That(MvccReader.ReadLock(shard[1].Engine, Bytes(high[^1])), Is.Null);
        foreach (string key in low)
            Assert.That(Text((await GetAsync(shard[1], key)).Value), Is.EqualTo("v"), key);
    }

    [Test]
    public async Task The_range_after_a_split_survives_a_restart()
    {
        await using ScriptedChildren children = new();
        InMemoryFileSystem files = new();
        ShardReplicaOptions[] options = new ShardReplicaOptions[4];
        await using (ScriptedShard shard = await OpenAsync(children, given =>
            options[int.Parse(given.NodeId[1..])] = given with
            {
                StorageEngine = StorageEngines.Lsm(),
                FileSystem = files,
                Directory = $"/shards/{given.Replica}"
            }))
        {
            Assert.That(await shard[1].SplitAsync(Spec, CancellationToken.None), Is.True);
            await shard[1].FlushAsync(CancellationToken.None);
        }

        await using ShardReplica again = await ShardReplica.OpenAsync(options[1]);
        Assert.That((again.AppliedShape.Epoch, again.AppliedShape.Slots), Is.EqualTo((new Epoch(2), new SlotRange(0, Middle - 1))));
        Assert.That(again.NeedsCleaning, Is.True);
    }

    [Test]
    public void The_split_point_halves_the_bytes_by_slot_where_possible()
    {
        SlotBytes bytes = new(new SlotRange(100, 199));
        Assert.That(bytes.FindMiddle(), Is.Null, "nothing is there");
        bytes.Add(new Slot(150), 1_000);
        Assert.That(bytes.FindMiddle(), Is.Null, "all in one slot");
        bytes.Add(new Slot(160), 400);
        Assert.That(bytes.FindMiddle(), Is.EqualTo(new Slot(151)));
        bytes.Add(new Slot(100), 5_000);
        Assert.That(bytes.FindMiddle(), Is.EqualTo(new Slot(101)));
    }

    private static IEnumerable<string> Keys(bool isHigh) =>
        Enumerable.Range(0, int.MaxValue).Select(static i => $"k{i:D4}").Where(
            key => PartitionRule.WholeKey.SlotOf(Bytes(key)).Value >= Middle == isHigh);

    private static Task<ScriptedShard> OpenAsync(
        ScriptedChildren children, Func<ShardReplicaOptions, ShardReplicaOptions>? configure = null) =>
        ScriptedShard.OpenAsync(
            configure: options => (configure is null ? options : configure(options)) with { Children = children, Epoch = new Epoch(1) });

    private static async Task WriteAsync(ScriptedShard shard, params string[] keys)
    {
        ShardResponse written = await shard[1].ExecuteAsync(
            Batch([.. keys.Select(key => (key, (string?)"v"))]) with { KnownTimestamp = shard.Oracle.Last }, CancellationToken.None);
        Assert.That(written.Status, Is.EqualTo(ShardStatus.Ok));
    }

    private static async Task LockAsync(ScriptedShard shard, string key, ulong start)
    {
        WriteRequest prewrite = Put(key, "locked") with
        {
            Step = WriteStep.Prewrite,
            Prewrite = new PrewriteSpec { Primary = Bytes(key), SecondaryKeys = [] },
            Age = new Timestamp(start),
            KnownTimestamp = shard.Oracle.Last,
        };
        Assert.That((await shard[1].ExecuteAsync(prewrite, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok));
    }

    private static Task<ShardResponse> GetAsync(ShardReplica replica, string key) =>
        replica.ExecuteAsync(Get(key), CancellationToken.None).AsTask();

    private static Task UntilProposedAsync(ScriptedShard shard, int count) => UntilAsync(() => shard.Group.UncommittedCount == count);

    private static Task UntilAsync(Func<bool> condition) => TestData.UntilAsync(condition, "what the group does");

    private sealed class EntryCount : IScanPushdown, IScanResult
    {
        public int Value { get; private set; }

        public bool ReadsKeys => false;

        public IScanResult Begin() => this;

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Value++;
    }
}
