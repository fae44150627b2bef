using ShardForge.Common;
using ShardForge.Consensus.Apply;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Entries;

/// <summary>A replica's Raft log: its stored entries, its commit index, and the callers that wait for entries to be applied.</summary>
/// <remarks>
/// The commit index is not stored. After a restart it begins at the state machine's recovered index, and the leader supplies the rest.
/// <para>Invariant: applied &lt;= committed &lt;= durable &lt;= last. The class is thread-safe.</para>
/// </remarks>
/// <param name="stored">The stored entries, term and vote.</param>
/// <param name="recovered">The last index that the recovered state includes.</param>
/// <param name="onCommitted">Called whenever <see cref="Committed"/> advances, possibly under a lock, so it must be quick.</param>
internal sealed class RaftLog(IReplicaLog stored, LogIndex recovered, Action onCommitted)
{
    private long _committed = recovered.Value;

    public IReplicaLog Stored { get; } = stored;

    public AppliedWaiters Waiters { get; } = new(recovered);

    public LogIndex Committed => new(Volatile.Read(ref _committed));

    /// <summary>Advances the commit index to <paramref name="index"/>, which must be durable locally. A lower index is ignored.</summary>
    public void Commit(LogIndex index)
    {
        Invariant.Check(index <= Stored.DurableIndex);
        if (Atomic.Raise(ref _committed, index.Value))
            onCommitted();
    }
}
