using Microsoft.Extensions.Time.Testing;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Feed;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>Tests how a replica serves change feeds, from its in-memory buffer and from the engine.</summary>
internal sealed class ChangeBufferTests
{
    private static readonly ChangeFilter s_all = new(KeyRange.All, SlotRange.All, PartitionRule.WholeKey);
    private readonly FakeTimeProvider _time = new();

    [Test]
    public async Task Changes_are_returned_in_commit_order_whatever_their_apply_order()
    {
        ChangeBuffer buffer = await StartAsync(bytesMax: 10_000, at: 10);
        Add(buffer, (20, "b", "1"), (15, "z", null), (20, "a", "2"), (11, "c", ""), (9, "old", "x"), (10, "old", "y"));
        Assert.That(Collect(buffer, after: 10, upTo: 20), Is.EqualTo("11:c= 15:z=- 20:a=2 20:b=1"));
        Assert.That(Collect(buffer, after: 11, upTo: 19), Is.EqualTo("15:z=-"));
        Assert.That(Collect(buffer, after: 9, upTo: 20), Is.Null, "what was applied before the buffer began is not in it");
    }

    [Test]
    public async Task A_full_buffer_evicts_the_oldest_changes_and_tells_the_readers_that_need_them()
    {
        ChangeBuffer buffer = await StartAsync(bytesMax: 500, at: 10);
        for (ulong i = 11; i < 30; i++)
            Add(buffer, (i, "k", "v"));
        Assert.That(buffer.HeldBytes, Is.InRange(1, 500));
        Assert.That((Collect(buffer, 10, 29), Collect(buffer, 27, 29)), Is.EqualTo(((string?)null, "28:k=v 29:k=v")));
        Add(buffer, (30, "large", new string('x', 1_000)));
        Assert.That((Collect(buffer, 29, 30), Collect(buffer, 30, 30), buffer.HeldBytes), Is.EqualTo(((string?)null, "", 0L)));
    }

    [Test]
    public async Task Nothing_is_covered_until_the_start_timestamp_is_known_even_after_an_overflow()
    {
        ChangeBuffer buffer = new(500, _time, TaskCreationOptions.None);
        TaskCompletionSource<Timestamp> oracle = new();
        ValueTask<Timestamp> starting = buffer.WatchAsync(new(1, 1), new Oracle(oracle.Task), CancellationToken.None);
        Assert.That(buffer.IsActive);
        for (ulong i = 11; i < 30; i++)
            Add(buffer, (i, "k", "v"));
        Assert.That(Collect(buffer, 28, 29), Is.Null);
        oracle.SetResult(new Timestamp(27));
        Assert.That(await starting, Is.EqualTo(new Timestamp(27)));
        Assert.That((Collect(buffer, 26, 29), Collect(buffer, 27, 29)), Is.EqualTo(((string?)null, "28:k=v 29:k=v")));
    }

    [Test]
    public async Task A_waiter_is_woken_by_a_change_of_its_keys_after_its_position()
    {
        ChangeBuffer buffer = await StartAsync(bytesMax: 10_000, at: 10);
        ChangeWaiter waiter = buffer.WaitFor(new(15), new ChangeFilter(KeyRange.Prefix(Bytes("a")), SlotRange.All, PartitionRule.WholeKey));
        Add(buffer, (16, "b", "1"), (14, "a", "1"));
        Assert.That(waiter.Come.IsCompleted, Is.False);
        Add(buffer, (17, "a", "1"));
        Assert.That(waiter.Come.IsCompleted);
        Assert.That((buffer.WaitFor(new(16), s_all).Come.IsCompleted, buffer.WaitFor(new(17), s_all).Come.IsCompleted,
            buffer.WaitFor(new(9), s_all).Come.IsCompleted), Is.EqualTo((true, false, true)));
        waiter = buffer.WaitFor(new(17), s_all);
        buffer.WakeAll();
        Assert.That(waiter.Come.IsCompleted);
    }

    [Test]
    public async Task The_buffer_stops_when_its_last_watcher_leaves_or_goes_silent()
    {
        ChangeBuffer buffer = await StartAsync(bytesMax: 10_000, at: 10);
        await buffer.WatchAsync(new(2, 2), new Oracle(Task.FromResult(new Timestamp(11))), CancellationToken.None);
        Add(buffer, (20, "a", "1"));
        buffer.End(new(1, 1));
        buffer.End(new(1, 1));
        Assert.That(buffer.IsActive);
        ChangeWaiter waiter = buffer.WaitFor(new(20), s_all);
        _time.Advance(ChangeBuffer.WatcherLife + TimeSpan.FromSeconds(1));
        buffer.EndSilent();
        Assert.That((buffer.IsActive, buffer.HeldBytes, waiter.Come.IsCompleted), Is.EqualTo((false, 0L, true)));
        Add(buffer, (21, "a", "1"));
        Assert.That(buffer.HeldBytes, Is.Zero);
    }

    [Test]
    public void A_page_never_ends_within_a_timestamp_and_a_corrupt_page_is_rejected()
    {
        ChangePage page = new(bytesMax: 1);
        Assert.That((page.TryAdd(new(new(5), Bytes("a"), Bytes("large"))), page.TryAdd(new(new(5), Bytes("b"), null)),
            page.TryAdd(new(new(6), Bytes("a"), null))), Is.EqualTo((true, true, false)));
        byte[] bytes = page.ToArray();
        Assert.That((page.Last, string.Join(' ', ChangePage.Read(bytes).Select(Show))), Is.EqualTo((new Timestamp(5), "5:a=large 5:b=-")));
        Assert.That(() => ChangePage.Read(bytes.AsSpan(0, bytes.Length - 1)), Throws.InstanceOf<InvalidDataException>());
        Assert.That(() => ChangePage.Read([.. bytes, .. bytes]), Throws.InstanceOf<InvalidDataException>(), "out of order");
    }

    private async Task<ChangeBuffer> StartAsync(long bytesMax, ulong at)
    {
        ChangeBuffer buffer = new(bytesMax, _time, TaskCreationOptions.None);
        Assert.That(
            await buffer.WatchAsync(new(1, 1), new Oracle(Task.FromResult(new Timestamp(at))), CancellationToken.None),
            Is.EqualTo(new Timestamp(at)));
        return buffer;
    }

    private static void Add(ChangeBuffer buffer, params (ulong At, string Key, string? Value)[] changes)
    {
        StorageBatch batch = new();
        foreach ((ulong at, string key, string? value) in changes)
            Put(batch, at, key, value);
        buffer.Add(batch.Encoded);
    }

    private static void Put(StorageBatch batch, ulong at, string key, string? value)
    {
        byte[] engineKey = new byte[MvccKey.BytesMax(key.Length)], header = new byte[VersionHeader.BytesMax];
        int keyBytes = MvccKey.WriteVersion(engineKey, Bytes(key), new Timestamp(at));
        int headerBytes = new VersionHeader { IsDeleted = value is null, Operation = NewId() }.Write(header);
        batch.Put(engineKey.AsSpan(0, keyBytes), [.. header.AsSpan(0, headerBytes), .. Bytes(value ?? "")]);
    }

    private static string? Collect(ChangeBuffer buffer, ulong after, ulong upTo)
    {
        ChangePage page = new(1 << 20);
        return buffer.TryCollect(new(after), new(upTo), s_all, page, out _)
            ? string.Join(' ', ChangePage.Read(page.ToArray()).Select(Show))
            : null;
    }

    private static string Show(ChangeEvent change) => $"{change.Timestamp.Value}:{Text(change.Key)}={Text(change.Value) ?? "-"}";

    private sealed class Oracle(Task<Timestamp> answer) : ITimestampSource
    {
        public Timestamp LastKnown => default;

        public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken) => new(answer);
    }
}
