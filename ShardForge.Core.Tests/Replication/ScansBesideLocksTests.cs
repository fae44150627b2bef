using System.Collections.Concurrent;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Scans and validations go by the locks that are there, not by what the engine still has of those that ended.</summary>
internal sealed class ScansBesideLocksTests
{
    [Test]
    public async Task Reads_of_a_range_do_not_walk_through_ended_locks()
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

    // Locked rows lie among the locked keys, in their order.
    [Test]
    public async Task Scans_meet_the_locks_of_their_own_name_space_only([Values] bool reverse)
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

    // It may still commit above the start, although the bound of the row's versions is below it.
    [Test]
    public async Task R16_A_row_that_was_read_is_not_valid_under_a_lock_from_before_the_start()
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

    private static Task<WriteRequest> PrewriteAsync(ScriptedShard shard, params string[] keys) =>
        PrewriteAsync(shard, Array.ConvertAll(keys, Bytes));

    private static async Task<WriteRequest> PrewriteAsync(ScriptedShard shard, byte[][] keys)
    {
        Timestamp start = shard.Oracle.Take();
        WriteRequest request = Batch([]) with
        {
            Writes = Array.ConvertAll(keys, static key => new KeyWrite(key, Bytes("locked"))),
            Step = WriteStep.Prewrite,
            Prewrite = new PrewriteSpec { Primary = keys[0], Others = [.. keys.Skip(1)], IsExplicit = false },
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
