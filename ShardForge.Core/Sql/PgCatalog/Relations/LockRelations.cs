using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary><c>pg_locks</c> and the wait events of <c>pg_stat_activity</c>, built from the whole cluster's wait-for graph.</summary>
/// <remarks>
/// As in PostgreSQL, row locks are not listed. A session that waits for a row is shown as waiting for the holder's transaction.
/// </remarks>
internal static class LockRelations
{
    internal sealed record LockRow(string Type, int ProcessId, string Mode, bool IsGranted)
    {
        public DatabaseId Database { get; init; }

        public uint? Relation { get; init; }

        public uint? Transaction { get; init; }

        public (uint Class, uint Id, int SubId)? Object { get; init; }

        public bool IsFastPath { get; init; }

        public long? WaitingSince { get; init; }
    }

    public static SystemRows Locks { get; } = new SystemRows<LockRow>(static server => RowsOf(server.Loaded.Waits!))
    {
        Load = LoadAsync,
        ["locktype"] = static row => Text(row.Type),
        ["database"] = static row => row.Transaction is null ? Number(row.Database.Oid) : SqlValue.Null,
        ["relation"] = static row => Optional(row.Relation),
        ["page"] = static _ => SqlValue.Null,
        ["tuple"] = static _ => SqlValue.Null,
        ["virtualxid"] = static _ => SqlValue.Null,
        ["transactionid"] = static row => Optional(row.Transaction),
        ["classid"] = static row => Optional(row.Object?.Class),
        ["objid"] = static row => Optional(row.Object?.Id),
        ["objsubid"] = static row => Optional(row.Object?.SubId),
        ["virtualtransaction"] = static row => Text($"{row.ProcessId}/0"),
        ["pid"] = static row => Number(row.ProcessId),
        ["mode"] = static row => Text(row.Mode),
        ["granted"] = static row => Flag(row.IsGranted),
        ["fastpath"] = static row => Flag(row.IsFastPath),
        ["waitstart"] = static row => Optional(row.WaitingSince),
    };

    public static async ValueTask LoadAsync(ServerView server, StatementRun run)
    {
        if (server.Loaded.Waits is not null)
            return;
        ClusterLocks locks = server.OwnSession.Engine.Locks;
        WaitForGraph graph = await locks.CollectAsync(run.Cancellation).ConfigureAwait(false);
        server.Loaded.Waits = ActivityRelations.Take(server, new Collected<WaitForGraph>(graph, [.. locks.DescribeMissing(graph)]));
    }

    /// <returns>The kind of lock that a session waits for, or null if it waits for none.</returns>
    public static string? WaitEventOf(WaitForGraph graph, int processId) =>
        graph.BlockersOf(processId).Length == 0 ? null : graph.Find(processId)?.Wait switch
        {
            { Kind: WaitKind.Table, Table.Kind: LockTargetKind.Relation } => "relation",
            { Kind: WaitKind.Table } => "object",
            { Kind: WaitKind.Row } => "transactionid",
            null when graph.Find(processId)?.Blockers.Length > 0 => "transactionid",
            _ => "advisory",
        };

    private static SqlValue Optional(long? number) => number is { } known ? Number(known) : SqlValue.Null;

    private static IEnumerable<LockRow> RowsOf(WaitForGraph graph) => graph.Reports.SelectMany(static report => report.Sessions)
        .SelectMany(session => RowsOf(graph, session)).Concat(graph.Advisory.Select(entry => RowOf(entry, graph)));

    private static IEnumerable<LockRow> RowsOf(WaitForGraph graph, SessionReport session)
    {
        foreach (TableLock held in session.Held
            .Where(static held => held is not { Kind: LockTargetKind.Catalog, Mode: TableLockMode.AccessShare })
            .Distinct())
            yield return RowOf(held, session.ProcessId, isGranted: true);
        if (session is { Transaction: { } own, Held.Length: > 0 })
            yield return new LockRow("transactionid", session.ProcessId, "ExclusiveLock", IsGranted: true) { Transaction = own.Xid };
        if (graph.BlockersOf(session.ProcessId).Length == 0)
            yield break;
        if (session.Wait is { Kind: WaitKind.Table } wait)
            yield return RowOf(wait.Table, session.ProcessId, isGranted: false) with { WaitingSince = wait.Since };

        // A waiter that is parked on its node has not asked the row's leader for its blockers.
        TransactionName? blocker = session.Blockers is [var first, ..] ? first
            : session.Wait?.Kind == WaitKind.Row ? graph.Find(graph.BlockersOf(session.ProcessId)[0])?.Transaction : null;
        if (blocker is not null)
        {
            yield return new LockRow("transactionid", session.ProcessId, "ShareLock", IsGranted: false)
            {
                Transaction = blocker.Xid,
                WaitingSince = session.Wait?.Since,
            };
        }
    }

    private static LockRow RowOf(TableLock table, int processId, bool isGranted) => table.Kind == LockTargetKind.Relation
        ? new("relation", processId, $"{table.Mode}Lock", isGranted)
        {
            Database = table.Database,
            Relation = Oids.Of(table.Id),
            IsFastPath = isGranted && table.Mode.IsWeak(),
        }
        : new("object", processId, $"{table.Mode}Lock", isGranted)
        {
            Database = table.Database,
            Object = (ClassOf(table), table.Kind == LockTargetKind.Definition ? Oids.Of(table.Id) : unchecked((uint)table.Id), 0),
        };

    // The oids of pg_namespace, pg_type, pg_proc, pg_authid, pg_database and pg_class.
    private static uint ClassOf(TableLock target) => target.Kind switch
    {
        LockTargetKind.Schema => 2615,
        LockTargetKind.Type => 1247,
        LockTargetKind.Routine => 1255,
        LockTargetKind.Role => 1260,
        LockTargetKind.Database => 1262,
        _ => 1259,
    };

    private static LockRow RowOf(AdvisoryLockEntry entry, WaitForGraph graph) =>
        new("advisory", entry.ProcessId, entry.IsShared ? "ShareLock" : "ExclusiveLock", entry.IsGranted)
        {
            Database = entry.Key.Database,
            Object = (unchecked((uint)(entry.Key.Value >> 32)), unchecked((uint)entry.Key.Value), entry.Key.IsPair ? 2 : 1),
            WaitingSince = entry.IsGranted ? null : graph.Find(entry.ProcessId)?.Wait?.Since,
        };
}
