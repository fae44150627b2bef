using System.Collections.Concurrent;

namespace ShardForge.Transactions.Locks;

/// <summary>
/// A bounded cache of transaction outcomes, so that a read that meets a lock need not ask the primary. The oldest entries are evicted
/// first.
/// </summary>
/// <remarks>An outcome is final, so entries never need invalidation. Thread-safe.</remarks>
internal sealed class KnownOutcomes
{
    private const int Max = 16_384;

    private readonly ConcurrentDictionary<OperationId, Outcome> _commits = new();
    private readonly ConcurrentQueue<OperationId> _order = new();

    /// <summary>How a transaction ended.</summary>
    /// <param name="Commit">The commit timestamp, or zero if the transaction aborted.</param>
    /// <param name="IsDurable">Whether the decision is durable at the primary, so that the other locks may be resolved (R15).</param>
    internal readonly record struct Outcome(Timestamp Commit, bool IsDurable);

    public void Add(OperationId id, Timestamp commit, bool isDurable)
    {
        Outcome outcome = new(commit, isDurable);
        if (!_commits.TryAdd(id, outcome))
        {
            if (isDurable)
                _commits.TryUpdate(id, outcome, outcome with { IsDurable = false });
            return;
        }

        _order.Enqueue(id);
        while (_order.Count > Max && _order.TryDequeue(out OperationId oldest))
            _commits.TryRemove(oldest, out _);
    }

    public Outcome? Find(OperationId id) => _commits.TryGetValue(id, out Outcome outcome) ? outcome : null;
}
