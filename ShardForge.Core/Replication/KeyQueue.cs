namespace ShardForge.Replication;

/// <summary>
/// The writes registered on one key, in the order in which they came: the first holds the key's latch, or several that share it. Guarded by
/// the gate.
/// </summary>
/// <remarks>Invariant: the first <see cref="_grantedCount"/> hold the key; they are one write, or all shared. The queue lives as long as it
/// has a write.</remarks>
internal sealed class KeyQueue
{
    private readonly List<RegisteredWrite> _writes = [];
    private int _grantedCount;

    /// <param name="holder">The write that had the key for itself so far.</param>
    public KeyQueue(RegisteredWrite holder)
    {
        Add(holder);
        HighestFixed = holder.CommitTimestamp;
    }

    /// <summary>
    /// Highest M fixed on this key while the queue lives: holders that share the key may not be applied yet, so the engine does not know
    /// it.
    /// </summary>
    public Timestamp HighestFixed { get; set; }

    public List<RegisteredWrite> Writes => _writes;

    public bool IsEmpty => _writes.Count == 0;

    public void Add(RegisteredWrite write)
    {
        // Two keys of one write with the same hash: it must not wait for itself.
        if (!IsEmpty && _writes[^1] == write)
            return;
        write.IsQueued = true;
        _writes.Add(write);
        if (CanGrantNext())
            _grantedCount++;
        else
            write.BlockedKeyCount++;
    }

    /// <summary>Takes a write out, and grants the key to those who are first now.</summary>
    /// <param name="write">Nothing happens if it has left already, for another key with the same hash.</param>
    /// <param name="released">Gets the writes that now hold all their keys.</param>
    public void Remove(RegisteredWrite write, ReleasedWaiters released)
    {
        int at = _writes.IndexOf(write);
        if (at < 0)
            return;
        _writes.RemoveAt(at);
        if (at < _grantedCount)
            _grantedCount--;
        while (_grantedCount < _writes.Count && CanGrantNext())
        {
            RegisteredWrite next = _writes[_grantedCount++];
            if (--next.BlockedKeyCount == 0)
                released.AddLatched(next, granted: true);
        }
    }

    private bool CanGrantNext() => _grantedCount == 0 || (_writes[_grantedCount].IsShared && _writes[0].IsShared);
}
