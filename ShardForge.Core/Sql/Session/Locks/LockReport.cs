using System.Runtime.InteropServices;
using System.Text.Json.Serialization;

namespace ShardForge.Sql.Session.Locks;

/// <summary>A session waits for another one, both by their process ids.</summary>
/// <remarks><paramref name="IsOfQueueOrder"/> says that the blocker only waits ahead in the queue, so the waiter could pass it.</remarks>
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

/// <summary>See <see cref="SessionWait"/>. <paramref name="Since"/> tells two waits of one session apart.</summary>
internal sealed record WaitReport(WaitKind Kind, TableLock Table, long Since, long CheckAt, bool HasPassedCheck);

/// <summary>A session that is in a transaction or waits. <paramref name="Blockers"/> hold, or are ahead in the queue of, the row or key
/// that it waits for.</summary>
internal sealed record SessionReport(
    int ProcessId, TransactionName? Transaction, TableLock[] Held, WaitReport? Wait, TransactionName[] Blockers);

/// <summary>What one node knows of locks: its own sessions, and the edges of its table lock queue.</summary>
internal sealed record LockReport(string Node, SessionReport[] Sessions, WaitEdge[] Edges);
