using ShardForge.Common;

namespace ShardForge.Node;

/// <summary>
/// The reopen schedule of stopped replicas, with exponential backoff while a replica keeps failing. It only decides, and does no I/O.
/// </summary>
/// <remarks>Times come from a monotonic clock. Thread-safe.</remarks>
internal sealed class ReopenSchedule
{
    /// <summary>The delay before a reopen. A failed allocation may succeed immediately, while a lost disk takes longer to return.</summary>
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(30));

    /// <summary>The uptime after which a replica's backoff is reset.</summary>
    private static readonly TimeSpan s_proven = TimeSpan.FromMinutes(1);

    private readonly Dictionary<ReplicaId, Stop> _stops = [];

    /// <summary>Records that a replica has stopped or could not be opened.</summary>
    /// <param name="shard">The replica's shard.</param>
    /// <param name="replica">The replica's id.</param>
    /// <param name="fault">The cause.</param>
    /// <param name="now">The current time.</param>
    /// <param name="mayOpen">False to keep the replica closed even after a transient fault.</param>
    public Stop Note(ShardId shard, ReplicaId replica, Exception fault, TimeSpan now, bool mayOpen = true)
    {
        lock (_stops)
        {
            int count = _stops.TryGetValue(replica, out Stop? before) && !(before.OpenedAt is { } opened && now - opened >= s_proven)
                ? before.Count + 1 : 1;
            Stop stop = new(shard, fault, count, now + s_backoff.After(count), IsFinal: !mayOpen || Faults.IsFatal(fault), OpenedAt: null)
            {
                Replica = replica,
            };
            _stops[replica] = stop;
            return stop;
        }
    }

    /// <summary>Records that a replica is open. Its failure count is kept in case it stops again soon.</summary>
    public void NoteOpened(ReplicaId replica, TimeSpan now)
    {
        lock (_stops)
        {
            if (_stops.TryGetValue(replica, out Stop? stop))
                _stops[replica] = stop with { OpenedAt = now };
        }
    }

    /// <summary>Forgets a replica that was removed from this node.</summary>
    public void Forget(ReplicaId replica)
    {
        lock (_stops)
            _stops.Remove(replica);
    }

    /// <summary>Whether a closed replica may be opened now.</summary>
    public bool MayOpen(ReplicaId replica, TimeSpan now)
    {
        lock (_stops)
            return !_stops.TryGetValue(replica, out Stop? stop) || stop.OpenedAt is not null || (!stop.IsFinal && stop.DueAt <= now);
    }

    /// <summary>The time until the next reopen is due, capped at <paramref name="longest"/>.</summary>
    public TimeSpan UntilNext(TimeSpan now, TimeSpan longest)
    {
        lock (_stops)
        {
            foreach (Stop stop in _stops.Values)
            {
                if (stop is { IsFinal: false, OpenedAt: null } && stop.DueAt - now < longest)
                    longest = stop.DueAt - now;
            }
        }

        return longest > TimeSpan.Zero ? longest : TimeSpan.Zero;
    }

    /// <summary>The reason why a shard's replica is closed, or null if it is open or has never stopped.</summary>
    public Stop? Find(ShardId shard)
    {
        lock (_stops)
            return _stops.Values.FirstOrDefault(stop => stop.Shard == shard && stop.OpenedAt is null);
    }

    /// <summary>The replicas that are closed, with the reason.</summary>
    public Stop[] FindAll()
    {
        lock (_stops)
            return [.. _stops.Values.Where(static stop => stop.OpenedAt is null)];
    }

    /// <summary>The faults that are final, or have stopped a replica three times in a row with the last one less than a minute
    /// ago.</summary>
    public Exception[] FindPersistent(TimeSpan now)
    {
        lock (_stops)
        {
            return [.. _stops.Values
                .Where(stop => stop.OpenedAt is { } opened ? stop.Count >= 3 && now - opened < s_proven : stop.IsPersistent)
                .Select(static stop => stop.Fault)];
        }
    }

    /// <summary>The last stop of a replica.</summary>
    /// <param name="Shard">The replica's shard.</param>
    /// <param name="Fault">The cause of the stop.</param>
    /// <param name="Count">The number of stops in a row without a long uptime in between.</param>
    /// <param name="DueAt">When the replica may be reopened.</param>
    /// <param name="IsFinal">Whether the replica stays closed until the node restarts.</param>
    /// <param name="OpenedAt">When the replica was reopened, or null if it is still closed.</param>
    internal sealed record Stop(ShardId Shard, Exception Fault, int Count, TimeSpan DueAt, bool IsFinal, TimeSpan? OpenedAt)
    {
        public ReplicaId Replica { get; init; }

        public bool IsPersistent => IsFinal || Count >= 3;

        /// <summary>Describes the fault and whether the replica will be reopened.</summary>
        public string Describe(TimeSpan now) => IsFinal
            ? $"{Fault.Message} It stays closed until the node is started again."
            : $"{Fault.Message} It is opened again in {Math.Max(0, (DueAt - now).TotalSeconds):0.#} s (try {Count}).";
    }
}
