using System.Text;

namespace ShardForge.Replication.Locks;

/// <summary>
/// The wait-for graph of pessimistic locks over all shards and nodes, which detects deadlocks (R20). One leader keeps it for the cluster,
/// and waiters report their waits to it repeatedly.
/// </summary>
/// <remarks>
/// <para>A transaction waits for one lock at a time, and its edge points to that lock's holder, not to earlier waiters. Each transaction
/// therefore has at most one edge, a cycle is found by following the edges, and aborting any member breaks it.</para>
/// <para>The youngest member is aborted once every member has reported its wait again since that member first saw the cycle, because the
/// news that a wait is over can be late or lost. Edges that are not reported again expire. Nothing is stored: after a leader change, the
/// waiters report to the new leader. Thread-safe.</para>
/// </remarks>
internal sealed class WaitGraph(TimeProvider timeProvider, int edgesMax)
{
    private static readonly TimeSpan s_edgeLife = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly Dictionary<OperationId, Edge> _edges = [];
    private long _reports;

    public int Count
    {
        get
        {
            lock (_gate)
                return _edges.Count;
        }
    }

    /// <summary>Records or renews a wait, and checks it for a deadlock.</summary>
    /// <param name="waiter">The waiting transaction.</param>
    /// <param name="age">The waiter's age.</param>
    /// <param name="holder">The transaction that holds the lock.</param>
    /// <param name="key">The locked key.</param>
    /// <returns>A description of the cycle if the waiter must abort, or null if it may keep waiting.</returns>
    public string? Wait(OperationId waiter, Timestamp age, OperationId holder, byte[] key)
    {
        lock (_gate)
        {
            long now = timeProvider.GetTimestamp();
            if (!_edges.TryGetValue(waiter, out Edge? edge))
            {
                // A wait that does not fit into the graph is not checked; it ends at its deadline.
                if (_edges.Count >= edgesMax && !ForgetOldLocked(now))
                    return null;
                _edges.Add(waiter, edge = new Edge { Age = age });
            }

            edge.Holder = holder;
            edge.Key = key;
            edge.Told = now;
            edge.LastReport = ++_reports;
            bool isYoungest = IsYoungestOfCycleLocked(waiter, edge, now, out long oldestReport);
            edge.FirstSighting = isYoungest ? edge.FirstSighting ?? edge.LastReport : null;
            if (!isYoungest || oldestReport <= edge.FirstSighting)
                return null;
            string cycle = DescribeLocked(waiter);
            _edges.Remove(waiter);
            return cycle;
        }
    }

    /// <summary>Removes a transaction's wait.</summary>
    public void End(OperationId waiter)
    {
        lock (_gate)
            _edges.Remove(waiter);
    }

    private bool IsYoungestOfCycleLocked(OperationId waiter, Edge own, long now, out long oldestReport)
    {
        oldestReport = own.LastReport;
        OperationId at = own.Holder;
        for (int steps = 0; steps <= _edges.Count; steps++)
        {
            if (at == waiter)
                return true;
            if (!_edges.TryGetValue(at, out Edge? edge) || timeProvider.GetElapsedTime(edge.Told, now) > s_edgeLife
                || IsYounger(edge.Age, at, own.Age, waiter))
                return false;
            oldestReport = Math.Min(oldestReport, edge.LastReport);
            at = edge.Holder;
        }

        return false;      // the path leads into a cycle that the waiter is not part of
    }

    private static bool IsYounger(Timestamp age, OperationId id, Timestamp otherAge, OperationId other) =>
        age != otherAge ? age > otherAge : (id.High, id.Low).CompareTo((other.High, other.Low)) > 0;

    private string DescribeLocked(OperationId first)
    {
        StringBuilder cycle = new();
        OperationId at = first;
        do
        {
            Edge edge = _edges[at];
            cycle.Append(cycle.Length == 0 ? "" : ", ")
                .Append($"transaction {at} waits at key {ByteOrder.Show(edge.Key)} for {edge.Holder}");
            at = edge.Holder;
        }
        while (at != first);
        return cycle.ToString();
    }

    private bool ForgetOldLocked(long now)
    {
        foreach ((OperationId waiter, Edge edge) in _edges)
        {
            if (timeProvider.GetElapsedTime(edge.Told, now) > s_edgeLife)
                _edges.Remove(waiter);
        }

        return _edges.Count < edgesMax;
    }

    private sealed class Edge
    {
        public required Timestamp Age { get; init; }

        public OperationId Holder { get; set; }

        public byte[] Key { get; set; } = [];

        public long Told { get; set; }

        public long LastReport { get; set; }

        /// <summary>The number of the report since which the waiter has been the youngest of a cycle, or null.</summary>
        public long? FirstSighting { get; set; }
    }
}
