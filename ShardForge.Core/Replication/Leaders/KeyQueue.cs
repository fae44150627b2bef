namespace ShardForge.Replication.Leaders;

/// <summary>The FIFO latch queue of the writes registered on one key. Guarded by the replica's gate.</summary>
/// <remarks>
/// Invariant: the first <see cref="_grantedCount"/> writes hold the latch, and are either one exclusive write or all shared. Of shared
/// writes, all but the last have their commit timestamp, so they commit in the order of their arrival (R114). The queue exists as long as
/// it has a write. The requests of one round of staged writes share the latch of their anchor too.
/// </remarks>
internal sealed class KeyQueue
{
    private readonly List<RegisteredWrite> _writes = [];
    private readonly ulong _hash;
    private int _grantedCount;

    /// <param name="hash">The hash of the key.</param>
    /// <param name="holder">The write that was alone on the key until now.</param>
    public KeyQueue(ulong hash, RegisteredWrite holder)
    {
        _hash = hash;
        Add(holder);
        HighestFixed = holder.CommitTimestamp;
    }

    /// <summary>
    /// The highest commit timestamp assigned on this key during the queue's life. Shared holders may be unapplied, so the engine cannot
    /// tell.
    /// </summary>
    public Timestamp HighestFixed { get; set; }

    public List<RegisteredWrite> Writes => _writes;

    public bool IsEmpty => _writes.Count == 0;

    public void Add(RegisteredWrite write)
    {
        // Two keys of this write have the same hash, and the write must not wait for itself.
        if (!IsEmpty && _writes[^1] == write)
            return;
        write.IsQueued = true;
        _writes.Add(write);
        if (_grantedCount == _writes.Count - 1 && CanGrantNext())
            _grantedCount++;
        else
            write.BlockedKeyCount++;
    }

    /// <summary>Removes a write, and grants the latch to the writes that are now first.</summary>
    /// <param name="write">The write. Nothing happens if it was already removed through another key with the same hash.</param>
    /// <param name="released">Receives the writes that now hold all their latches.</param>
    public void Remove(RegisteredWrite write, ReleasedWaiters released)
    {
        int at = _writes.IndexOf(write);
        if (at < 0)
            return;
        _writes.RemoveAt(at);
        if (at < _grantedCount)
            _grantedCount--;
        Grant(released);
    }

    /// <summary>Grants the latch to the waiting writes that may have it now.</summary>
    public void Grant(ReleasedWaiters released)
    {
        while (_grantedCount < _writes.Count && CanGrantNext())
        {
            RegisteredWrite next = _writes[_grantedCount++];
            if (--next.BlockedKeyCount == 0)
                released.AddLatched(next, granted: true);
        }
    }

    private bool CanGrantNext() => _grantedCount == 0 || _writes[_grantedCount].SharesAnchorWith(_writes[_grantedCount - 1], _hash)
        || (_writes[_grantedCount].IsShared && _writes[_grantedCount - 1] is { IsShared: true, CommitTimestamp.IsZero: false });
}
