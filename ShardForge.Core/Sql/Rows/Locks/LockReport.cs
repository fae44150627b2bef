using System.Runtime.InteropServices;
using System.Text.Json.Serialization;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>An edge of the wait-for graph: one session waits for another. Both are identified by process id.</summary>
/// <remarks>
/// <paramref name="IsOfQueueOrder"/> marks a soft edge: the blocker is only ahead in the queue, so the waiter could pass it.
/// </remarks>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct WaitEdge(int Waiter, int Blocker, bool IsOfQueueOrder = false);

/// <summary>The id of a transaction in a report.</summary>
internal sealed record TransactionName(ulong High, ulong Low)
{
    /// <summary>The transaction id that clients see, as in <c>xmin</c>.</summary>
    [JsonIgnore]
    public uint Xid => TransactionStore.RowMarkOf(new OperationId(High, Low));

    public static TransactionName Of(OperationId id) => new(id.High, id.Low);
}

/// <summary>The reported form of a <see cref="SessionWait"/>. <paramref name="Since"/> distinguishes two waits of one session.</summary>
internal sealed record WaitReport(WaitKind Kind, TableLock Table, long Since, long CheckAt, bool HasPassedCheck, bool MayEndEarly);

/// <summary>
/// A session that is in a transaction or is waiting. <paramref name="Blockers"/> are the transactions that hold the row or key that it
/// waits for, or are queued ahead of it.
/// </summary>
internal sealed record SessionReport(
    int ProcessId, TransactionName? Transaction, TableLock[] Held, WaitReport? Wait, TransactionName[] Blockers)
{
    /// <summary>Whether the transaction has released row locks that their leaders may still list. Older nodes do not report this.</summary>
    public bool IsReleasingRows { get; init; }
}

/// <summary>One node's part of the wait-for graph: its own sessions, and the edges of its table lock queue.</summary>
internal sealed record LockReport(string Node, SessionReport[] Sessions, WaitEdge[] Edges)
{
    /// <summary>The node's holders (R78) and waiters (R105) that are not in the rows of the advisory locks, or null for none.</summary>
    public List<AdvisoryLockEntry>? ParkedAdvisory { get; init; }

    /// <summary>
    /// The node's sessions that have left locks behind, with a commit of unknown outcome (R104) or with the release of advisory locks that
    /// follows it. Null from older nodes.
    /// </summary>
    public int[]? Settling { get; init; }
}

/// <summary>Everything that one node has collected for a wait-for graph.</summary>
internal sealed record ClusterLockReport(List<LockReport> Nodes, List<AdvisoryLockEntry> Advisory)
{
    /// <inheritdoc cref="WaitForGraph.SilentShards"/>
    [JsonIgnore]
    public IReadOnlyList<ShardId>? SilentShards { get; init; }

    public WaitForGraph ToGraph() => new(Nodes, Advisory) { SilentShards = SilentShards ?? [] };
}
