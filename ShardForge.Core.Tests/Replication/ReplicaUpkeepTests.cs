using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>What a replica removes in the background, and when it looks for something to remove.</summary>
internal sealed class ReplicaUpkeepTests
{
    [Test]
    public async Task A_search_for_garbage_is_due_only_when_a_limit_has_passed_a_write()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        ReplicaCore core = new(shard[1].Options, shard[1].Handle, CancellationToken.None);
        ((ScriptedTimestampSource)core.Options.Timestamps).Learn(new(10));
        AppliedVersions versions = new();
        GarbageWatch watch = new(core, versions);
        Assert.That(SearchesAt(0, 9, 10, 20), Is.EqualTo("0 10"), "at once, and when the limit has passed the opening");
        Write(50);
        Assert.That(SearchesAt(49), Is.Empty);
        Write(70);
        Assert.That(SearchesAt(50, 50, 70, 80), Is.EqualTo("50 70"));
        watch.Repeat();
        Assert.That(SearchesAt(80, 81), Is.EqualTo("80"));

        Write(90);
        core.Applied.RaiseHistoryLimit(new(81), new HeldHistory(1, new(85)));
        Assert.That(SearchesAt(95, 96), Is.EqualTo("95"));
        core.Applied.RaiseHistoryLimit(new(96), new HeldHistory(2, Timestamp.Max));
        Assert.That(SearchesAt(96, 110), Is.EqualTo("96"), "the end of the hold frees a tombstone");
        Write(100);
        Assert.That(watch.IsDue(versionsMin: 2), Is.False);
        Write(105);
        Assert.That(watch.IsDue(versionsMin: 2));

        void Write(ulong at) => versions.Note(VersionKey([1], at));

        string SearchesAt(params ulong[] limits) => string.Join(' ', limits.Where(limit =>
        {
            core.Applied.RaiseHistoryLimit(new(limit), core.Applied.Held);
            if (!watch.IsDue(versionsMin: 1)) return false;
            watch.NoteSearched(new(limit), core.Applied.TombstoneLimit);
            return true;
        }));
    }

    [Test]
    public async Task R55_Collection_keeps_the_visible_versions_and_the_tombstones_that_a_hold_needs([Values] bool isLsm)
    {
        await using ScriptedShard shard = await OpenAsync(isLsm);
        await SendAsync(shard, Batch([("a", "1"), ("b", "1"), ("c", "1"), ("d", "1")]));
        await SendAsync(shard, PutExpiring("d"));
        Timestamp held = (await SendAsync(shard, Put("a", null))).Timestamp;
        await SendAsync(shard, Put("b", null));
        await PassTimeAsync(shard);
        Timestamp limit = (await SendAsync(shard, Put("c", "2"))).Timestamp;
        await SendAsync(shard, Put("c", "3"));
        Assert.That(await CollectAsync(shard, list: 1, limit, held), Is.EqualTo("b=- c=3 c=2"));
        Assert.That((Gave(limit.Previous, held), Gave(limit, held), Gave(limit.Previous, held.Next)), Is.EqualTo((true, false, false)));
        limit = await PassTimeAsync(shard);
        Assert.That(await CollectAsync(shard, list: 2, limit, limit), Is.EqualTo("c=3"));

        bool Gave(Timestamp history, Timestamp deletes) => shard[2].Versions.HasGivenUp(history, deletes);
    }

    [Test]
    public async Task R55_A_value_that_has_expired_since_a_hold_is_kept_like_a_tombstone([Values] bool isLsm)
    {
        await using ScriptedShard shard = await OpenAsync(isLsm);
        Timestamp held = (await SendAsync(shard, Put("a", "1"))).Timestamp;
        await SendAsync(shard, PutExpiring("a"));
        Assert.That(await CollectAsync(shard, list: 1, await PassTimeAsync(shard), held), Is.EqualTo("a=expires"));
    }

    [Test]
    public async Task R28_The_history_limit_stays_below_a_write_in_flight_and_a_limit_that_changes_nothing_takes_no_entry()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> writing = SendAsync(shard, Put("a", "1"));
        ValueTask<bool> raising = shard[1].RaiseHistoryLimitAsync(await PassTimeAsync(shard), default);
        Assert.That(raising.IsCompleted, Is.False);
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        Assert.That(await raising);
        Assert.That(shard[1].HistoryLimit, Is.EqualTo((await writing).Timestamp.Previous));

        LogIndex before = shard.Group.CommitIndex;
        Assert.That(await shard[1].RaiseHistoryLimitAsync(shard[1].HistoryLimit, default));
        Assert.That(await shard[2].RaiseHistoryLimitAsync(Timestamp.Max, default), Is.False);
        Assert.That(shard.Group.CommitIndex, Is.EqualTo(before));
    }

    [Test]
    public async Task R49_A_range_is_erased_once_the_history_limit_has_reached_its_drop()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        foreach (char key in "abc") await SendAsync(shard, Put("a", "") with { Writes = [new(TableKey($"{key}1"), Bytes("v"))] });
        TransactionRequest erase = Erase(await PassTimeAsync(shard));
        await shard[1].RaiseHistoryLimitAsync(erase.Timestamp.Previous, default);
        Assert.That((await SendAsync(shard, erase)).Timestamp, Is.EqualTo(erase.Timestamp.Previous));
        await shard[1].RaiseHistoryLimitAsync(erase.Timestamp, default);
        Assert.That((await shard[1].ExecuteAsync(new(new(1), new(5), erase), default)).Status, Is.EqualTo(ShardStatus.WrongShard));
        foreach (ReadOnlyMemory<byte> prefix in new[] { Bytes("a user's key"), erase.Keys[0][..^1] })
            await Assert.ThatAsync(() => SendAsync(shard, erase with { Keys = [prefix] }), Throws.ArgumentException);
        Assert.That(ListVersions(shard[2].Engine), Is.EqualTo("a1=v b1=v c1=v"));
        Assert.That((await SendAsync(shard, erase)).Timestamp, Is.EqualTo(erase.Timestamp));
        Assert.That(ListVersions(shard[2].Engine), Is.EqualTo("a1=v c1=v"));
    }

    [Test]
    public async Task R49_An_erasure_is_not_confirmed_if_its_entry_is_lost_or_the_range_has_changed([Values] bool isLost)
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group.HoldsCommits = true;
        Task erasing = SendAsync(shard, Erase(default), isLost ? ShardStatus.NotLeader : ShardStatus.WrongShard);
        Assert.That(erasing.IsCompleted, Is.False);
        if (isLost) shard.Group.Elect(shard[2].Replica);
        else shard[1].Reshape(new(2), new(0, 9));
        shard.Group.Commit();
        await erasing;
    }

    [Test]
    public async Task R18_Old_marks_are_found_in_steps_and_removed_on_every_replica_even_after_a_search_that_found_none()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        List<ExpiredOperation> found = [];
        Assert.That(shard[1].FindExpiredOperations(Timestamp.Max, after: null, entriesMax: 1, found), Is.Null);
        WriteRequest[] marks = [.. "abc".Select(static key => Put($"{key}", null) with { Step = WriteStep.Mark })];
        foreach (WriteRequest mark in marks)
        {
            await PassTimeAsync(shard);
            await SendAsync(shard, mark, ShardStatus.Missing);
        }

        byte[]? next = shard[1].FindExpiredOperations(Timestamp.Max, after: null, entriesMax: 2, found);
        Assert.That(found, Has.Count.EqualTo(2));
        Assert.That(shard[1].FindExpiredOperations(Timestamp.Max, next, entriesMax: 2, found), Is.Null);
        Assert.That(found.Select(static each => each.Transaction), Is.EqualTo(marks.Select(static mark => mark.Id)));
        List<ExpiredOperation> older = [];
        shard[1].FindExpiredOperations(found[2].Written, after: null, entriesMax: 9, older);
        await shard[1].RemoveOperationsAsync([.. older.Select(static each => each.EngineKey)], default);
        Assert.That(shard.Replicas.Select(static each => each.RecordCount), Is.All.EqualTo(1));
    }

    [Test]
    public void R17_A_transaction_counts_as_ended_until_its_last_mark_in_the_shard_is_removed()
    {
        EndedOperations ended = new();
        ShardShape shape = new(new(2), new(0, 9), PartitionRule.WholeKey);
        OperationId id = new(3, 4);
        Assert.That(Apply(slot: 10, isPut: true), Is.EqualTo((false, 0L)), "the key has moved away");
        Assert.That((Apply(1, isPut: true), Apply(2, isPut: true)), Is.EqualTo(((true, 1L), (true, 2L))));
        Assert.That((Apply(1, isPut: false), Apply(2, isPut: false)), Is.EqualTo(((true, 1L), (false, 0L))));
        Assert.That(Apply(2, isPut: false), Is.EqualTo((false, 0L)));

        (bool, long) Apply(ushort slot, bool isPut)
        {
            byte[] key = new byte[64], value = new byte[OperationRecord.Bytes];
            key = key[..MvccKey.WriteOperation(key, TableKey("a", slot), OperationRecordKind.Mark, id)];
            default(OperationRecord).Write(value);
            StorageBatch batch = new();
            if (isPut) batch.Put(key, value);
            else batch.Delete(key);
            ended.Apply(batch.Encoded, shape);
            return (ended.Contains(id), ended.RecordCount);
        }
    }

    [Test]
    public async Task R27_Expired_values_whose_deletes_were_refused_get_their_tombstones_in_the_next_round()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await SendAsync(shard, PutExpiring("a"));
        await SendAsync(shard, PutExpiring("b"));
        await PassTimeAsync(shard);
        shard.Group[shard[1].Replica].RefusesProposals = true;
        await shard[1].DeleteExpiredAsync(NewId, default);
        Assert.That(ListVersions(shard[1].Engine), Is.EqualTo("a=expires b=expires"));
        shard.Group[shard[1].Replica].RefusesProposals = false;
        await shard[1].DeleteExpiredAsync(NewId, default);
        Assert.That(ListVersions(shard[1].Engine), Is.EqualTo("a=- a=expires b=- b=expires"));
    }

    [Test]
    public async Task R40_The_cleanup_removes_the_moved_locks_and_marks_and_is_needed_again_after_the_next_split([Values] bool isLsm)
    {
        await using ScriptedShard shard = await OpenAsync(isLsm);
        foreach (ushort slot in new ushort[] { 1, 50 })
        {
            await SendAsync(shard, Write("a"));
            await SendAsync(shard, Write("b") with { Step = WriteStep.Mark }, ShardStatus.Missing);
            PrewriteSpec spec = new() { Primary = TableKey("c", slot), SecondaryKeys = [] };
            await SendAsync(shard, Write("c") with { Step = WriteStep.Prewrite, Prewrite = spec });

            WriteRequest Write(string key) => Put(key, "") with { Writes = [new(TableKey(key, slot), Bytes("v"))] };
        }

        ShardReplica replica = shard[2];
        await Cluster.TestData.UntilAsync(() => replica.AppliedIndex == shard.Group.CommitIndex, "the follower has the writes");
        KeyRange rows = KeyRange.Prefix(new[] { (byte)KeySpace.Namespace });
        Assert.That(ListEntries(replica.Engine, rows), Has.Count.EqualTo(6));
        await replica.Engine.PutAsync(
            ShardShape.RecordKey, new ShardShape(new(2), new(0, 9), PartitionRule.WholeKey).Encode(replica.Shard));
        replica.Reshape(new(2), new(0, 9));
        await replica.CleanAsync(default);
        Assert.That((ListEntries(replica.Engine, rows).Count, replica.NeedsCleaning), Is.EqualTo((3, false)));
        replica.Reshape(new(3), new(0, 4));
        Assert.That(replica.NeedsCleaning);
    }

    private static TransactionRequest Erase(Timestamp dropped) => new()
    {
        Question = TransactionRequestKind.Erase,
        Transaction = default,
        Keys = [NamespaceKey.Prefix(KeyNamespace.Tables, "b"u8).Start],
        Timestamp = dropped,
    };

    private static Task<ScriptedShard> OpenAsync(bool isLsm) => ScriptedShard.OpenAsync(configure: options => isLsm
        ? options with { FileSystem = new InMemoryFileSystem(), Directory = "/shard", StorageEngine = StorageEngines.Lsm() }
        : options);

    private static async Task<string> CollectAsync(ScriptedShard shard, ulong list, Timestamp limit, Timestamp tombstoneLimit)
    {
        await SendAsync(shard, new TransactionRequest
        {
            Question = TransactionRequestKind.HeldLimit,
            Transaction = new(list, tombstoneLimit.Value),
            Keys = [],
            Timestamp = limit,
        });
        await Cluster.TestData.UntilAsync(() => shard[2].AppliedIndex == shard.Group.CommitIndex, "the follower has the limit");
        await shard[2].Options.Timestamps.NextAsync(default);
        while (!shard[2].CollectsInCompactions && shard[2].IsCollectionDue()) await shard[2].CollectVersionsAsync(entriesMax: 1, default);
        Assert.That(await shard[2].CompactAsync(limit, default));
        return ListVersions(shard[2].Engine);
    }
}
