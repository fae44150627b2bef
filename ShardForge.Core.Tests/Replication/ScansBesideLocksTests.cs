using System.Collections.Concurrent;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Scans and validations consult only the current locks, not the engine's leftovers of released ones.</summary>
internal sealed class ScansBesideLocksTests
{
    [Test]
    public async Task Range_reads_do_not_iterate_over_released_locks()
    {
        ConcurrentBag<KeyRange> walks = [];
        HookedEngineFactory engines = new(StorageEngines.InMemory()) { OnScan = walks.Add };
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options => options with { StorageEngine = engines });
        await Execute(shard, Put("a", "1"));
        await Execute(shard, Put("e", "1"));
        WriteRequest ended = await PrewriteAsync(shard, "b", "c");
        Assert.That(
            (await Execute(shard, ended with { Step = WriteStep.Decide, Prewrite = null, CommitAt = default })).Status,
            Is.EqualTo(ShardStatus.Decided));
        Timestamp before = shard.Oracle.Take();
        WriteRequest open = await PrewriteAsync(shard, "d");
        Timestamp after = shard.Oracle.Take();

        walks.Clear();
        Assert.That(Page(await Execute(shard, Scan(before.Value))), Is.EqualTo("a=1 e=1"), "the lock commits above the read");
        foreach (bool reverse in new[] { false, true })
        {
            ShardResponse first = await Execute(shard, Scan(after.Value, reverse: reverse));
            Assert.That(Page(first), Is.EqualTo(reverse ? "e=1" : "a=1"), "up to the lock");
            Assert.That(first.HasMore, Is.True);
            ShardResponse met = await Execute(shard, Scan(after.Value, KeyRange.Between(Bytes("b"), Bytes("e")), reverse));
            Assert.That((met.Status, Text(met.LockedKey), met.Lock?.Transaction), Is.EqualTo((ShardStatus.Locked, "d", open.Id)));
        }

        ValidateRequest validate = new() { Transaction = NewId(), Start = before, Age = before, Commit = before, ReadKeys = [], ReadRanges = [KeyRange.All] };
        Assert.That((await Execute(shard, validate)).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That((await Execute(shard, validate with { Commit = after })).Status, Is.EqualTo(ShardStatus.Locked));
        byte[] aLock = new byte[MvccKey.BytesMax(1)];
        Assert.That(walks, Is.Not.Empty);
        Assert.That(walks.Where(range => range.Contains(aLock.AsSpan(0, MvccKey.WriteLock(aLock, "b"u8)))), Is.Empty);
    }

    // In byte order, locked rows lie among the locked user keys.
    [Test]
    public async Task Scans_meet_only_the_locks_of_their_own_namespace([Values] bool reverse)
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        byte[] row = NamespaceKey.Create(KeyNamespace.Tables, "r"u8, default);
        KeyRange rows = NamespaceKey.Prefix(KeyNamespace.Tables, []);
        await Execute(shard, Batch([("a", "1"), ("\u00ff", "1")]));
        WriteRequest open = await PrewriteAsync(shard, [row, NamespaceKey.Create(KeyNamespace.Tables, "s"u8, default)]);
        ulong now = shard.Oracle.Take().Value;
        ShardResponse keys = await Execute(shard, Scan(now, reverse: reverse));
        Assert.That((Page(keys), keys.HasMore), Is.EqualTo((reverse ? "\u00ff=1 a=1" : "a=1 \u00ff=1", false)));
        Assert.That((await Execute(shard, Scan(now, rows, reverse))).Lock?.Transaction, Is.EqualTo(open.Id));

        await Execute(shard, open with { Step = WriteStep.Decide, Prewrite = null, CommitAt = default });
        await Execute(shard, Put("r", "1") with { Writes = [new KeyWrite(row, Bytes("1"))] });
        WriteRequest other = await PrewriteAsync(shard, "b", "\u00ff");
        now = shard.Oracle.Take().Value;
        Assert.That((await Execute(shard, Scan(now, rows, reverse))).Entries.Select(static entry => entry.Key), Is.EqualTo(new[] { row }));
        Assert.That((await Execute(shard, Scan(now, KeyRange.From(Bytes("b")), reverse))).Lock?.Transaction, Is.EqualTo(other.Id));
    }

    // The lock's transaction may still commit above the start, although the upper bound of the row's versions is below it.
    [Test]
    public async Task R16_Validation_of_a_read_row_fails_on_a_lock_from_before_the_start()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        byte[] row = NamespaceKey.Create(KeyNamespace.Tables, "r"u8, default);
        await PrewriteAsync(shard, [row]);
        shard.Oracle.Take();
        Timestamp start = shard.Oracle.Take();
        ValidateRequest validate =
            new() { Transaction = NewId(), Start = start, Age = start, Commit = shard.Oracle.Take(), ReadKeys = [row], ReadRanges = [] };
        Assert.That((await Execute(shard, validate)).Status, Is.EqualTo(ShardStatus.Locked));
    }

    [Test]
    public async Task R07_A_synchronous_multi_get_leaves_locked_and_latched_keys_unanswered()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await Execute(shard, Batch([("a", "1"), ("b", "1"), ("c", "1")]));
        WriteRequest open = await PrewriteAsync(shard, "b");
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> write = Execute(shard, Put("c", "2"));
        Assert.That(ReadNow(shard[1]), Is.EqualTo("1 ? ? -"));
        Assert.That(ReadNow(shard[2]), Is.EqualTo("? ? ? ?"));
        shard.Group.Commit();
        await write;
        Assert.That(ReadNow(shard[1]), Is.EqualTo("1 ? 2 -"));
        Assert.That(ReadNow(shard[1], shard.Oracle.Take()), Is.EqualTo("? ? ? ?"), "a timestamp that the leader has not heard of");

        shard.Group.HoldsCommits = false;
        Timestamp old = shard[1].Options.Timestamps.LastKnown;
        await Execute(shard, Put("a", "2"));
        await Execute(shard, open with { Step = WriteStep.Decide, Prewrite = null, CommitAt = default });
        Assert.That(await shard[1].RaiseHistoryLimitAsync(shard.Oracle.Take(), CancellationToken.None), Is.True);
        Assert.That(ReadNow(shard[1], old), Is.EqualTo("? ? ? ?"), "its versions may have been collected");

        static string ReadNow(ShardReplica replica, Timestamp? at = null)
        {
            using ReadBatch batch = ReadBatch.Rent();
            foreach (byte key in "abcd"u8)
                batch.AddBlank(1)[0] = key;
            replica.ReadNow(batch, [0, 1, 2, 3], default, at ?? replica.Options.Timestamps.LastKnown);
            return string.Join(' ', Enumerable.Range(0, 4).Select(
                place => batch.TryGetValue(place, out ReadOnlySpan<byte> value) ? Text(value.ToArray()) : batch.IsKnown(place) ? "-" : "?"));
        }
    }

    public enum Meanwhile
    {
        AnotherIndexIsWritten,
        ARowIsWritten,
        ALockFromBeforeIsCommitted,
        AnotherLeaderWritesARow,
    }

    [Test]
    public async Task R16_Validation_scans_the_rows_of_a_table_only_if_one_may_have_changed([Values] Meanwhile meanwhile)
    {
        ConcurrentBag<KeyRange> walks = [];
        HookedEngineFactory engines = new(StorageEngines.InMemory()) { OnScan = walks.Add };
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(configure: options => options with { StorageEngine = engines });
        byte[] row = NamespaceKey.Create(KeyNamespace.Tables, [0x81, 0x6C, 0x81, 1, 0x80], default);
        byte[] entry = NamespaceKey.Create(KeyNamespace.Tables, [0x81, 0x6C, 0x81, 2, 0x80], default);
        KeyRange rows = NamespaceKey.Prefix(KeyNamespace.Tables, [0x81, 0x6C, 0x81, 1]);
        await Execute(shard, Batch([]) with { Writes = [new(row, Bytes("1"))] });
        WriteRequest? open = meanwhile == Meanwhile.ALockFromBeforeIsCommitted ? await PrewriteAsync(shard, [row]) : null;
        shard.Oracle.Take();
        Timestamp start = shard.Oracle.Take();
        if (meanwhile == Meanwhile.AnotherLeaderWritesARow)
            shard.Group.Elect(shard[2].Options.Replica);
        bool isChanged = meanwhile != Meanwhile.AnotherIndexIsWritten;
        await Execute(shard, open is not null ? open with { Step = WriteStep.Decide, Prewrite = null, CommitAt = shard.Oracle.Take() }
            : Batch([]) with { Writes = isChanged ? [new(entry, null), new(row, null)] : [new(entry, null)] });
        if (meanwhile == Meanwhile.AnotherLeaderWritesARow)
            shard.Group.Elect(shard[1].Options.Replica);
        Timestamp now = shard.Oracle.Take();
        walks.Clear();

        ValidateRequest validate = new() { Transaction = NewId(), Start = start, Age = start, Commit = now, ReadKeys = [], ReadRanges = [rows] };
        Assert.That((await Execute(shard, validate)).Status, Is.EqualTo(isChanged ? ShardStatus.Conflict : ShardStatus.Ok));
        ChangesRequest feed = new() { Watch = NewId(), Range = rows, Slots = SlotRange.All, After = start, UpTo = now, BytesMax = 1_000 };
        ShardResponse changes = await Execute(shard, feed);
        Assert.That(changes.Timestamp, Is.GreaterThanOrEqualTo(now));
        Assert.That(changes.Value.AsSpan().IndexOf(row) >= 0, Is.EqualTo(isChanged));
        Assert.That(walks, Has.Count.EqualTo(isChanged ? 2 : 0));

        // A range over both indexes has no bound.
        validate = validate with { ReadRanges = [KeyRange.Between(rows.Start, NamespaceKey.Prefix(KeyNamespace.Tables, [0x81, 0x6C]).End)] };
        Assert.That((await Execute(shard, validate)).Status, Is.EqualTo(ShardStatus.Conflict));
    }

    private static Task<WriteRequest> PrewriteAsync(ScriptedShard shard, params string[] keys) =>
        PrewriteAsync(shard, Array.ConvertAll(keys, Bytes));

    private static async Task<WriteRequest> PrewriteAsync(ScriptedShard shard, byte[][] keys)
    {
        Timestamp start = shard.Oracle.Take();
        WriteRequest request = Batch([]) with
        {
            Writes = [.. keys.Select(static key => new KeyWrite(key, Bytes("locked")))],
            Step = WriteStep.Prewrite,
            Prewrite = new PrewriteSpec { Primary = keys[0], SecondaryKeys = [.. keys.Skip(1)], IsExplicit = false },
            Start = start,
            Age = start,
            KnownTimestamp = start,
        };
        Assert.That((await Execute(shard, request)).Status, Is.EqualTo(ShardStatus.Ok));
        return request;
    }

    private static async Task<ShardResponse> Execute(ScriptedShard shard, ShardRequest request) =>
        await shard.Leader.ExecuteAsync(request, CancellationToken.None);
}
