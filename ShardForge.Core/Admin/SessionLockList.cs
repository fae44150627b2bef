using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Session;
using ShardForge.Transactions;

namespace ShardForge.Admin;

/// <summary>A lock on a row or on an entry of a unique index. <paramref name="Level"/> is <see cref="RowLockLevel.Encoded"/>.</summary>
internal sealed record ListedRowLock(byte[] Key, byte Level)
{
    public bool ConflictsWith(ListedRowLock other) =>
        Key.AsSpan().SequenceEqual(other.Key) && RowLockLevel.Decode(Level).ConflictsWith(RowLockLevel.Decode(other.Level));
}

/// <summary>The row and table locks that one SQL session holds or waits for, as its own node knows them.</summary>
/// <remarks>Outside a transaction, <paramref name="Transaction"/> and <paramref name="Since"/> are those of the session.</remarks>
internal sealed record SessionLockList(string Node, int ProcessId, string Transaction, DateTimeOffset Since, TableLock[] Tables,
    ListedRowLock[] Rows, TableLock? WantedTable, ListedRowLock? WantedRow)
{
    /// <summary>Lists the sessions of this node without any I/O.</summary>
    /// <remarks>
    /// The limit on listed row locks is divided equally among the transactions, so that a large one does not hide the others.
    /// </remarks>
    public static IReadOnlyList<SessionLockList> Of(SqlEngine engine, string node, int rowsMax)
    {
        LockingSession[] sessions = engine.Locks.Local.Sessions;
        int share = rowsMax / Math.Max(1, sessions.Count(static session => session.Transaction?.HasRowLocks == true));
        return Array.ConvertAll(sessions, session => Of(session, node, share));
    }

    private static SessionLockList Of(LockingSession session, string node, int rowsMax)
    {
        (ClientTransaction? transaction, WaitReport? wait) = (session.Transaction, session.Wait?.Report());
        List<TableLock> tables;
        lock (session.Gate)
            tables = session.Held.ConvertAll(static each => each.Lock);
        tables.RemoveAll(static held => held is { Kind: LockTargetKind.Catalog, Mode: TableLockMode.AccessShare });
        List<ReportedRowLock> rows = [];
        if (transaction?.HasRowLocks == true)
            transaction.Rows.Report(SlotRange.All, rows, rowsMax);

        // A transaction that has timed out blocks nobody, although its client may never end it.
        bool isOverdue = transaction?.IsOverdue == true;
        return new SessionLockList(node, session.ProcessId, (transaction?.Id ?? session.Id).ToString(),
            transaction?.First.Time ?? session.CreatedAt,
            isOverdue ? [] : [.. tables.Distinct()],
            isOverdue ? [] : [.. rows.Where(static row => row.WaitingSince.IsZero).Select(Listed)],
            wait is { Kind: WaitKind.Table } ? wait.Table : null,
            rows.Where(static row => !row.WaitingSince.IsZero).Select(Listed).FirstOrDefault());

        static ListedRowLock Listed(ReportedRowLock row) => new(row.Key, row.Level.Encoded);
    }
}
