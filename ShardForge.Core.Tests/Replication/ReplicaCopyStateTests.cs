using ShardForge.Common;
using ShardForge.Consensus.Snapshots;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Copies;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Reading, comparing and replacing the whole state of a replica.</summary>
internal sealed class ReplicaCopyStateTests
{
    [Test]
    public async Task R66_A_reader_gets_the_state_of_exactly_its_index_and_is_told_if_it_cannot()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group[shard[2].Replica].HoldsApplies = true;
        await SendAsync(shard, Put("a", "1"));
        LogIndex index = shard[1].AppliedIndex;
        using ReplicaStateReader late = shard[1].ReadAt(index), displaced = shard[2].ReadAt(index), reader = shard[2].ReadAt(index);
        Assert.That((late.Opened.IsCompleted, displaced.Opened.IsCompleted), Is.EqualTo((true, true)));
        await SendAsync(shard, Put("b", "1"));
        shard.Group[shard[2].Replica].HoldsApplies = false;
        Assert.That((await late.Opened, await displaced.Opened, await reader.Opened), Is.EqualTo((false, false, true)));
        Assert.That(reader.Begin(isDescending: false).AppliedIndex, Is.EqualTo(index));
        int count = 0;
        reader.Read(int.MaxValue, (_, _) => count++);
        Assert.That(count, Is.EqualTo(1));
    }

    [Test]
    public void R66_The_hash_covers_everything_that_no_replica_may_have_dropped()
    {
        byte[] locked = new byte[64], marked = new byte[64];
        locked = locked[..MvccKey.WriteLock(locked, TableKey("a"))];
        marked = marked[..MvccKey.WriteOperation(marked, TableKey("a"), OperationRecordKind.Mark, new(1, 2))];
        (byte[] Key, byte[] Value, bool Counts)[] entries =
        [
            (ReplicaStateRecord.Key, [1], false), (locked, [1], true), (marked, [1], true),
            Version("a", 70, null, true), Version("a", 60, "v", true), Version("a", 30, "v", false),
            Version("b", 50, null, false), Version("c", 50, "v", false, expiry: 60), Version("d", 50, "v", true, expiry: 61),
            (VersionKey(TableKey("e", slot: 10), 70), VersionValue("moved away"), false),
        ];
        Assert.That(entries.Select((_, changed) => Hash(changed) != Hash(changed: -1)),
            Is.EqualTo(entries.Select(static it => it.Counts)));

        static (byte[], byte[], bool) Version(string key, ulong at, string? value, bool counts, ulong expiry = 0) =>
            (VersionKey(TableKey(key), at), VersionValue(value, expiry), counts);

        string Hash(int changed)
        {
            ReplicaHash hash = new(new(60), new ShardShape(new(2), new(0, 9), PartitionRule.WholeKey));
            for (int i = 0; i < entries.Length; i++)
                hash.Add(entries[i].Key, i == changed ? [.. entries[i].Value, 0] : entries[i].Value);
            return Convert.ToHexString(hash.Result);
        }
    }

    [Test]
    public async Task R33_A_converted_snapshot_arrives_in_any_pieces_and_a_stream_with_a_wrong_end_is_refused()
    {
        await using ScriptedShard shard = await OpenAsync(StorageEngines.Lsm());
        await SendAsync(shard, Batch([("a", "1"), ("b", "1")]));
        await SendAsync(shard, Put("a", null));
        List<string> expected = ListEntries(shard[1].Engine);
        await shard[1].Engine.PutAsync(SplitCleanup.RecordKey, Bytes("the sizes of another engine"));
        await shard[1].WriteSnapshotAsync("/checkpoint", default);
        byte[] stream = new byte[4_096];
        await using (ISnapshotExport export = await shard[1].SnapshotConverter.ExportAsync("/checkpoint", default))
        {
            int length = 0;
            for (bool isLast = false; !isLast;)
            {
                (int bytes, isLast) = export.Read(stream.AsSpan(length, 7));
                length += bytes;
            }

            stream = stream[..length];
        }

        Import(generation: 2, stream);
        await using (IStorageEngine engine = (await ShardReplica.OpenEngineAsync(shard[2].Options, 2, default)).Engine)
            Assert.That(ListEntries(engine), Is.EqualTo(expected));
        byte[][] wrong = [stream[..^1], stream[..^4], [.. stream, 0], [0xFF, 0xFF, 0xFF, 0xFF, 0]];
        for (int i = 0; i < wrong.Length; i++) Assert.Throws<InvalidDataException>(() => Import(3 + i, wrong[i]));

        void Import(long generation, byte[] bytes)
        {
            using ISnapshotImport import = shard[2].SnapshotConverter.Import(generation);
            foreach (byte[] piece in bytes.Chunk(3)) import.Write(piece);
            import.Complete();
        }
    }

    [Test]
    public async Task R33_A_snapshot_brings_its_marks_and_expiring_values_and_ends_the_buffering_for_feeds()
    {
        await using ScriptedShard shard = await OpenAsync(StorageEngines.InMemory());
        await shard[3].ExecuteAsync(new WatchRequest { Step = WatchStep.Follow, Watch = NewId() }, default);
        EngineHandle replaced = shard[3].Handle;
        Assert.That(shard[3].IsWatched);
        shard.Group[shard[3].Replica].HoldsApplies = true;
        await SendAsync(shard, PutExpiring("a"));
        await SendAsync(shard, Put("b", null) with { Step = WriteStep.Mark }, ShardStatus.Missing);
        shard.Group.Compact(shard[1].AppliedIndex);
        shard.Group[shard[3].Replica].HoldsApplies = false;
        await shard.Group.SendSnapshotAsync(shard[1].Replica, shard[3].Replica, generation: 2);
        Assert.That((shard[3].IsWatched, shard[3].RecordCount, replaced.IsClosing), Is.EqualTo((false, 1L, true)));
        shard.Group.Elect(shard[3].Replica);
        await PassTimeAsync(shard);
        await shard[3].DeleteExpiredAsync(NewId, default);
        Assert.That(ListVersions(shard[3].Engine), Is.EqualTo("a=- a=expires"));
    }

    [Test]
    public async Task An_engine_is_closed_only_when_its_last_reader_has_left()
    {
        EngineHandle handle = new(await OpenMemoryAsync(), generation: 1);
        Assert.That((handle.TryEnter(), handle.TryEnter()), Is.EqualTo((true, true)));
        Task closing = handle.CloseAsync().AsTask();
        Assert.That(handle.TryEnter(), Is.False);
        handle.Exit();
        await Task.Delay(20);
        Assert.That(closing.IsCompleted, Is.False);
        handle.Exit();
        await closing;
        Assert.Throws<ObjectDisposedException>(() => ListEntries(handle.Engine));
    }

    [Test]
    public async Task Files_count_as_damaged_after_three_read_errors_until_a_check_that_began_later_finds_none()
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        List<Exception> reported = [];
        EngineHandle handle = new(engine, generation: 1, reported.Add);
        IOException error = new("The read failed.");
        Fail(error, times: 2);
        handle.NoteIntact(covered: null);
        Fail(DiskErrors.DiskFull("file", bytes: 1, free: 0), times: 3);
        Fail(error, times: 2);
        Assert.That(handle.IsSound);
        Fail(error, times: 1);
        Assert.That(handle.Damage, Is.SameAs(error));
        Fail(new IOException("Another read failed."), times: 1);
        handle.NoteIntact(covered: null);
        Assert.That((handle.IsSound, reported.Count), Is.EqualTo((false, 1)));
        handle.NoteIntact(error);
        Assert.That(handle.IsSound);

        void Fail(Exception cause, int times)
        {
            for (int i = 0; i < times; i++) handle.NoteReadError(cause);
        }
    }

    [Test]
    public async Task R34_A_stall_frees_the_disk_reserve_only_for_a_full_disk_and_counts_each_entry_anew()
    {
        int freed = 0;
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options => options with { DiskIsFull = () => freed++ });
        EngineStall stall = shard[2].Stall;
        stall.Note(new OverloadedException("The engine is stalled.", new TimeoutException()), default);
        Assert.That((freed, stall.Count), Is.EqualTo((0, 1)));
        stall.Note(new OverloadedException("The engine is stalled.", DiskErrors.DiskFull("file", bytes: 1, free: 0)), default);
        Assert.That((freed, stall.Count), Is.EqualTo((1, 2)));
        await SendAsync(shard, Put("a", "1"));
        Assert.That((stall.Cause is null, stall.Count), Is.EqualTo((true, 0)));
    }

    private static Task<ScriptedShard> OpenAsync(IStorageEngineFactory engines)
    {
        InMemoryFileSystem files = new();
        return ScriptedShard.OpenAsync(
            configure: options => options with { FileSystem = files, Directory = $"/shards/{options.Replica}", StorageEngine = engines });
    }
}
