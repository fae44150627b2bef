using System.IO.Hashing;

namespace ShardForge.Storage;

/// <summary>The start point of an engine transaction: its snapshot, and its position in the write history.</summary>
/// <param name="Snapshot">The snapshot that the transaction reads and owns.</param>
/// <param name="Sequence">The sequence number of the last write in the snapshot.</param>
internal sealed record TransactionStart(IStorageSnapshot Snapshot, long Sequence);

/// <summary>
/// Tracks the keys written since the oldest open transaction began, to detect write-write conflicts (first committer wins).
/// </summary>
/// <remarks>
/// Each key is stored as a 64-bit hash (XxHash3) with the sequence number of its last write, so a hash collision can cause a false conflict
/// but never a missed one. Nothing is recorded while no transaction is open. Beyond <c>entriesMax</c> the oldest writes are evicted, and
/// transactions that began before them conflict (as in FoundationDB's resolvers).
/// <para>The engine numbers its writes in the order in which they become visible. The engine must call <see cref="Begin"/>,
/// <see cref="TryFindConflict"/> and <see cref="Record"/> under the lock (or on the thread) that orders its writes, and take the snapshot
/// there too. Calls of <see cref="Record"/> may overlap each other, and <see cref="End"/> may be called from any thread.</para>
/// </remarks>
internal sealed class WriteHistory(int entriesMax = WriteHistory.EntriesDefault)
{
    // This takes at most about 50 MB, and only if a transaction stays open while a million other writes happen.
    internal const int EntriesDefault = 1_000_000;

    private readonly Lock _gate = new();
    private readonly SortedDictionary<long, int> _open = [];                     // sequence of a start -> transactions
    private readonly Dictionary<ulong, long> _lastWrites = [];                   // hash of a key -> its last write
    private readonly Queue<(ulong Hash, long Sequence)> _writes = new();         // in order; the dictionary holds the newest of each hash
    private readonly Queue<(byte[] Start, byte[] End, long Sequence)> _ranges = new();
    // Writes up to this sequence number are not recorded. While no transaction is open, that means all writes.
    private long _floor = long.MaxValue;
    private volatile bool _recording;

    /// <summary>Registers a transaction that sees all writes up to a sequence number.</summary>
    public void Begin(long sequence)
    {
        lock (_gate)
        {
            if (_open.Count == 0)
                _floor = sequence;
            _open[sequence] = _open.GetValueOrDefault(sequence) + 1;
            _recording = true;
        }
    }

    /// <summary>Unregisters a committed or rolled-back transaction.</summary>
    public void End(long sequence)
    {
        lock (_gate)
        {
            Invariant.Require(_open.TryGetValue(sequence, out int count));
            if (count > 1)
                _open[sequence] = count - 1;
            else
                _open.Remove(sequence);
            if (_open.Count > 0)
            {
                ForgetLocked(FirstOpenLocked());
                return;
            }

            // A commit whose caller cancelled may still be queued. With the history gone, that commit must fail as a conflict.
            _recording = false;
            ForgetLocked(long.MaxValue);
        }
    }

    /// <summary>Records the keys of a write. Call it before the write becomes visible.</summary>
    public void Record(ReadOnlySpan<byte> encodedBatch, long sequence)
    {
        if (!_recording)
            return;
        lock (_gate)
        {
            if (_open.Count == 0)
                return;
            StorageBatchReader reader = new(encodedBatch);
            while (reader.MoveNext())
            {
                if (reader.Kind == StorageOperationKind.DeleteRange)
                {
                    _ranges.Enqueue((reader.Key.ToArray(), reader.Value.ToArray(), sequence));
                    continue;
                }

                ulong hash = XxHash3.HashToUInt64(reader.Key);
                _lastWrites[hash] = sequence;
                _writes.Enqueue((hash, sequence));
            }

            while (_writes.Count + _ranges.Count > entriesMax)
                ForgetLocked(OldestLocked());
        }
    }

    /// <summary>Whether a key of a batch was written since a transaction began.</summary>
    /// <param name="encodedBatch">Puts and deletes of the transaction.</param>
    /// <param name="startSequence">The sequence number at which the transaction began.</param>
    /// <param name="conflict">The exception for the caller, or null if there is no conflict.</param>
    public bool TryFindConflict(ReadOnlySpan<byte> encodedBatch, long startSequence, out TransactionConflictException? conflict)
    {
        lock (_gate)
        {
            conflict = FindConflictLocked(encodedBatch, startSequence);
            return conflict is not null;
        }
    }

    private TransactionConflictException? FindConflictLocked(ReadOnlySpan<byte> encodedBatch, long startSequence)
    {
        if (startSequence < _floor)
        {
            return new TransactionConflictException(
                $"The transaction began at write {startSequence:N0}, and what was written since is not remembered any more (at most "
                    + $"{entriesMax:N0} writes are, and none once the caller stopped waiting). Nothing was written.");
        }

        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            Invariant.Require(reader.Kind != StorageOperationKind.DeleteRange);
            if (_lastWrites.TryGetValue(XxHash3.HashToUInt64(reader.Key), out long written) && written > startSequence)
                return Conflict(reader.Key, written, startSequence);
            foreach ((byte[] start, byte[] end, long sequence) in _ranges)
            {
                if (sequence > startSequence && reader.Key.SequenceCompareTo(start) >= 0 && reader.Key.SequenceCompareTo(end) < 0)
                    return Conflict(reader.Key, sequence, startSequence);
            }
        }

        return null;
    }

    private static TransactionConflictException Conflict(ReadOnlySpan<byte> key, long written, long startSequence) =>
        new($"Key {Convert.ToHexString(key[..Math.Min(key.Length, 16)])} ({key.Length:N0} bytes) was overwritten (write {written:N0}) "
            + $"after the transaction began (write {startSequence:N0}). Nothing was written.");

    private long OldestLocked()
    {
        long key = _writes.TryPeek(out (ulong Hash, long Sequence) write) ? write.Sequence : long.MaxValue;
        long range = _ranges.TryPeek(out (byte[] Start, byte[] End, long Sequence) deleted) ? deleted.Sequence : long.MaxValue;
        return Math.Min(key, range);
    }

    private long FirstOpenLocked()
    {
        using SortedDictionary<long, int>.KeyCollection.Enumerator first = _open.Keys.GetEnumerator();
        first.MoveNext();
        return first.Current;
    }

    /// <summary>Discards all recorded writes up to a sequence number.</summary>
    private void ForgetLocked(long sequence)
    {
        while (_writes.TryPeek(out (ulong Hash, long Sequence) write) && write.Sequence <= sequence)
        {
            _writes.Dequeue();
            // The hash is already gone if one batch wrote the key twice, which queues it twice.
            if (_lastWrites.TryGetValue(write.Hash, out long last) && last == write.Sequence)
                _lastWrites.Remove(write.Hash);
        }

        while (_ranges.TryPeek(out (byte[] Start, byte[] End, long Sequence) range) && range.Sequence <= sequence)
            _ranges.Dequeue();
        _floor = Math.Max(_floor, sequence);
    }
}
