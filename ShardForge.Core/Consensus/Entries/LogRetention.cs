using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// Decides how far a replica compacts its log. The replica keeps the entries that are not durable in the state machine, and a tail for
/// lagging members.
/// </summary>
/// <remarks><code>
/// log | compacted | held by all, or before the tail | tail for lagging members | not durable in the state machine |
///                 └── compacted next ───────────────┴── kept: pins, options ───┴── always kept (R32) ─────────────
/// </code></remarks>
internal sealed class LogRetention(RaftGroup group)
{
    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly LogTail _tail = new(group.Options.LogTailBytesMax);
    private readonly Lock _gate = new();
    private readonly Dictionary<string, Pin> _pins = new(StringComparer.Ordinal);      // by snapshot directory or learner; under the lock
    private long _released;                 // durable in the state machine
    private long _heldByAllAsTold;          // the index that all members have, as reported by the leader

    /// <summary>The highest index that all members are known to have.</summary>
    private LogIndex HeldByAll => group.Leader.Current is null ? new(Volatile.Read(ref _heldByAllAsTold)) : group.Leader.HeldByAll();

    /// <summary>Records the index up to which, according to the leader, all members have the entries.</summary>
    public void SetHeldByAll(LogIndex index) => Volatile.Write(ref _heldByAllAsTold, index.Value);

    /// <inheritdoc cref="IRaftGroup.ReleaseLog"/>
    public void Release(LogIndex index)
    {
        Atomic.Raise(ref _released, index.Value);
        Compact();
    }

    /// <summary>Records the applied index, and the bytes applied since the previous call. Only the apply loop calls this.</summary>
    public void OnApplied(LogIndex index, long bytes) => _tail.Note(index, bytes);

    /// <summary>
    /// Releases the cached payloads of applied entries that all members have. Kept longer, they would survive garbage collections and
    /// lengthen the pauses.
    /// </summary>
    public void EvictPayloads(LogIndex applied)
    {
        LogIndex held = HeldByAll;
        _log.EvictPayloads(applied < held ? applied : held);
    }

    /// <summary>
    /// Compacts the entries that are durable in the state machine, and are either on all members or older than the tail kept for lagging
    /// ones. The options set the tail's size; it shrinks when the tails of all groups make the node log too large (R30).
    /// </summary>
    public void Compact()
    {
        long target = Math.Min(Volatile.Read(ref _released), _log.DurableIndex.Value);
        if (target <= _log.CompactedIndex.Value || group.IsStopped)
            return;
        long notNeeded = Math.Max(HeldByAll.Value, Math.Max(_tail.DroppableIndex.Value, _log.GivenUpIndex.Value));
        lock (_gate)
            target = Math.Min(Math.Min(target, notNeeded), PinnedFromLocked());
        if (target > _log.CompactedIndex.Value)
        {
            try
            {
                _log.Compact(new LogIndex(target));
            }
            catch (Exception error)
            {
                group.OnLogFailed(error);
            }
        }
    }

    /// <summary>Retains the entries after an index until <see cref="EndPin"/> is called.</summary>
    /// <param name="name">The pin's name. An existing pin of that name is moved.</param>
    /// <param name="index">The last entry that may be compacted.</param>
    /// <param name="yields">Whether the pin is ignored when the log becomes too long.</param>
    public void SetPin(string name, LogIndex index, bool yields = false)
    {
        lock (_gate)
            _pins[name] = new(index.Value, long.MaxValue, yields);
    }

    /// <summary>
    /// Lets a pin expire after a grace period. The follower still needs the entries after its snapshot, and would otherwise need another
    /// snapshot at once.
    /// </summary>
    public void EndPin(string name)
    {
        lock (_gate)
        {
            if (_pins.TryGetValue(name, out Pin pin))      // a concurrent catch-up of the replica may have ended it
                _pins[name] = pin with { Until = Stopwatch.GetTimestamp() + Ticks.Of(group.Node.ElectionTimeoutMax * 10) };
        }
    }

    /// <summary>
    /// The lowest pinned index. Yielding pins are ignored when the log exceeds its limit (R30), and their followers get another snapshot.
    /// </summary>
    private long PinnedFromLocked()
    {
        bool isTooLong = _log.EntryBytes > group.Options.PinnedLogBytesMax;
        long now = Stopwatch.GetTimestamp();
        long lowest = long.MaxValue;
        foreach ((string name, Pin pin) in _pins)
        {
            if (pin.Until < now)
                _pins.Remove(name);        // Dictionary allows removal during enumeration
            else if (!isTooLong || !pin.Yields)
                lowest = Math.Min(lowest, pin.Index);
        }

        return lowest;
    }

    /// <summary>A request to retain the log after an index.</summary>
    /// <param name="Index">The last entry that may be compacted.</param>
    /// <param name="Until">The expiry time, as a <see cref="Stopwatch"/> timestamp.</param>
    /// <param name="Yields">Whether the pin is ignored when the log becomes too long.</param>
    private readonly record struct Pin(long Index, long Until, bool Yields);
}
