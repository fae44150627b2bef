namespace ShardForge.Storage.Lsm.Reads;

/// <summary>A snapshot, which is a registered sequence number. Flushes and compactions keep the entries visible at that number.</summary>
internal sealed class LsmSnapshot(SnapshotList owner, ulong sequence) : IStorageSnapshot
{
    private int _disposed;

    public ulong Sequence => sequence;

    public SnapshotList Owner => owner;

    public bool IsDisposed => Volatile.Read(ref _disposed) != 0;

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _disposed, 1) == 0)
            owner.Remove(sequence);
    }
}

/// <summary>The open snapshots of an engine. Thread-safe.</summary>
internal sealed class SnapshotList
{
    private readonly Lock _gate = new();
    private readonly SortedDictionary<ulong, int> _open = [];

    /// <summary>
    /// Opens a snapshot. The sequence number is read under the lock, so that no compaction can list the snapshots between the read and the
    /// registration.
    /// </summary>
    public LsmSnapshot Add(Func<ulong> visibleSequence)
    {
        lock (_gate)
        {
            ulong sequence = visibleSequence();
            _open[sequence] = _open.GetValueOrDefault(sequence) + 1;
            return new LsmSnapshot(this, sequence);
        }
    }

    public int Count
    {
        get
        {
            lock (_gate)
                return _open.Values.Sum();
        }
    }

    public void Remove(ulong sequence)
    {
        lock (_gate)
        {
            int left = _open[sequence] - 1;
            if (left == 0)
                _open.Remove(sequence);
            else
                _open[sequence] = left;
        }
    }

    /// <summary>
    /// Returns the snapshots' sequence numbers, ascending. A snapshot opened later sees everything that was visible before this call.
    /// </summary>
    public ulong[] ToArray()
    {
        lock (_gate)
            return [.. _open.Keys];
    }
}
