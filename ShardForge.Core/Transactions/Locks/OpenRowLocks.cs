using System.Buffers;
using System.Collections.Concurrent;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;

namespace ShardForge.Transactions.Locks;

/// <summary>The transactions of this node that have asked for row locks. Safe for concurrent use.</summary>
internal sealed class OpenRowLocks
{
    private readonly ConcurrentDictionary<OperationId, TransactionRowLocks> _open = new();
    private long _requestCount;

    public StandingLocks Standing { get; } = new();

    /// <summary>
    /// Counts how often a leader has collected this node's locks. A grant in flight during a collection of its slot is missing from the
    /// report and must be requested again (R60).
    /// </summary>
    public long Recoveries => Standing.Recoveries;

    /// <summary>The number of row lock requests that this node has sent, including those to its own replicas.</summary>
    public long RequestCount => Volatile.Read(ref _requestCount);

    /// <summary>Counts a collection. Call this before reading the locks to report.</summary>
    public void CountRecovery(SlotRange slots) => Standing.CountRecovery(slots);

    /// <summary>Whether a leader may have collected locks in these slots since <see cref="Recoveries"/> had some value.</summary>
    public bool WasCollected(SlotRange slots, long since) => Standing.WasCollected(slots, since);

    /// <inheritdoc cref="WasCollected(SlotRange, long)"/>
    public bool WasCollected(Slot slot, long since) => Standing.WasCollected(slot, since);

    public void CountRequest() => Interlocked.Increment(ref _requestCount);

    public void Add(OperationId id, TransactionRowLocks locks) => _open[id] = locks;

    public void Remove(OperationId id) => _open.TryRemove(id, out _);

    public bool Contains(OperationId id) => _open.ContainsKey(id);

    public void SendHeartbeats(TimeSpan young)
    {
        foreach ((_, TransactionRowLocks locks) in _open)
            locks.SendHeartbeats(young);
    }

    public List<ReportedRowLock> Report(SlotRange slots, bool isRecovery)
    {
        if (isRecovery)
            CountRecovery(slots);
        List<ReportedRowLock> found = [];
        foreach ((_, TransactionRowLocks locks) in _open)
            locks.Report(slots, found);
        return found;
    }

    /// <remarks>Each lock is <c>| transaction 16 | key | level 1 | waiting since 8 |</c>.</remarks>
    public static byte[] Encode(List<ReportedRowLock> locks)
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        foreach (ReportedRowLock each in locks)
        {
            writer.Id(each.Transaction);
            writer.Bytes(each.Key);
            writer.Byte(each.Level.Encoded);
            writer.UInt64(each.WaitingSince.Value);
        }

        return bytes.WrittenSpan.ToArray();
    }

    public static void Decode(ReadOnlySpan<byte> bytes, List<ReportedRowLock> target)
    {
        ShardReader reader = new(bytes);
        while (!reader.IsAtEnd)
            target.Add(new ReportedRowLock(reader.Id(), reader.Bytes(), RowLockLevel.Decode(reader.Byte()), reader.Timestamp()));
    }
}
