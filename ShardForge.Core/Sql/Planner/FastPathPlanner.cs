using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>The one place where fast paths are chosen. The general path defines the behaviour, and every plan can run on it.</summary>
/// <remarks>The choice depends only on the plan and on the session's <c>enable_*</c> settings, so it is cached with the plan. An execution
/// may still fall back to the general path, but it never takes a fast path that is not in <see cref="StatementPlan.FastPaths"/>.</remarks>
internal static class FastPathPlanner
{
    public static FastPaths Choose(StatementPlan plan, PlanContext context)
    {
        // Whether the first two apply shows only in the rows. Classes with their names explain them, and RowGuesses the guessed row.
        // The early release shows only at the commit, which follows the last plan of its transaction (R95).
        FastPaths paths = FastPaths.LocalLookups | FastPaths.LocksAhead | FastPaths.EarlyRelease;
        if (CanBeLeased(plan, context))
            paths |= FastPaths.TableLease;
        if (FindPureScan(plan) is { } scan)
            paths |= IsPointRead(scan) ? FastPaths.PointRead : FastPaths.ShortScan;
        if (IsSingleRowWrite(plan))
            paths |= FastPaths.SingleRowWrite;
        if (IsOptimisticAutocommit(plan, context))
            paths |= FastPaths.OptimisticAutocommit | FastPaths.GuessedRow;
        if (context.HasLiteralRows)
            paths |= FastPaths.LiteralRows;
        if (IsBatchedInsert(plan, context))
            paths |= FastPaths.BatchedInsert;
        if (HasPushdown(plan.Rows.Node))
            paths |= FastPaths.Pushdown;
        if (plan.CatalogResult is not null)
            paths |= FastPaths.CatalogResult;
        return paths & ~context.Evaluation.DisabledFastPaths;
    }

    /// <summary><c>short_scan</c>: the fast path for <c>select ... from t where a = $1 limit 10</c> at READ COMMITTED.</summary>
    /// <remarks>
    /// <para>Applies when: the plan reads one range of one index with pure expressions, is right for all parameter values, and is
    /// reused from the cache.</para>
    /// <para>Saves: the registered snapshot and the batches. The rows are read from the local engines on the caller's thread.</para>
    /// <para>Correct because: all rows and the catalog version are read at one fresh timestamp, before the call returns.</para>
    /// <para>Falls back when: another node leads one of the shards or issues the timestamps and the table is not leased, the range has more
    /// than 256 rows or is being written, the transaction has written, or the catalog has changed. Nothing has been done by then.</para>
    /// </remarks>
    /// <returns>The scan of such a plan, which may also be a point read, or null for any other plan.</returns>
    public static TableScanNode? FindPureScan(StatementPlan plan)
    {
        // A scan that knows the LIMIT above it returns no more rows than that, so the Limit operator can be left out.
        PlanNode node = plan.Rows.Node is LimitNode { Inputs: [TableScanNode { PushedLimit: (not null, null) } limited] }
            ? limited : plan.Rows.Node;
        return plan is { IsReusable: true, Writes: false, CallsVolatileRoutine: false } && node is TableScanNode { IsPureRange: true } scan
            && !Array.Exists(plan.Assumptions, static each => each.IsFact)
            && PureExpressions.AreAll(plan.Rows.Columns.Select(static column => column.Value)) ? scan : null;
    }

    /// <summary><c>point_read</c>: the fast path for <c>select ... from t where pk = $1</c> at READ COMMITTED.</summary>
    /// <remarks>
    /// <para>Applies when: the plan is one primary-key lookup with pure expressions, and is reused from the cache.</para>
    /// <para>Saves: the snapshot timestamp and the batches. That makes one round trip instead of three, and none on the leader.</para>
    /// <para>Correct because: one row needs no snapshot (R08), and the catalog version is checked after the row is read.</para>
    /// <para>Falls back when: the catalog has changed, or an expression fails or takes long. Nothing has been done by then.</para>
    /// </remarks>
    private static bool IsPointRead(TableScanNode scan) =>
        scan is { IsPureLookup: true, PushedLimit.Limit: null or ConstantValue { Value.Integer: > 0 } };

    /// <summary><c>table_lease</c>: the fast path for a query at READ COMMITTED on tables that nobody is writing.</summary>
    /// <remarks>
    /// <para>Applies when: the query reads only tables, and has no locks, side effects or user-defined functions.</para>
    /// <para>Saves: the timestamp and the read barrier, so that a follower sends no message.</para>
    /// <para>Correct because: a write waits until the leases on its table are revoked or have ended (R96).</para>
    /// <para>Falls back when: this node lacks the lease on one of the tables or on the catalog. Nothing has been done by then.</para>
    /// </remarks>
    private static bool CanBeLeased(StatementPlan plan, PlanContext context) =>
        !plan.Writes && context is { SideEffects: 0, CalledRoutines: [], ReadsSystemRelation: false, TableLocks: [_, ..] };

    /// <summary><c>single_row_write</c>: the fast path for a statement that writes or locks one row at READ COMMITTED.</summary>
    /// <remarks>
    /// <para>Applies when: the plan inserts one row or finds one by its primary key, and is reused from the cache.</para>
    /// <para>Saves: the batches, and also the snapshot if the statement reads only the keys that it locks. That makes one round trip
    /// instead of four.</para>
    /// <para>Correct because: it locks, checks constraints and writes with the code of the general path. Without a snapshot, the catalog
    /// lease vouches for the plan (R82). Without the lease, the catalog version is requested in parallel with the lock, and the write is
    /// undone unless the version is that of the plan.</para>
    /// <para>Falls back when: it would have to wait for a table lock, the catalog has changed, or the row is locked and there is
    /// neither a snapshot nor a lease. Its writes are undone first.</para>
    /// </remarks>
    private static bool IsSingleRowWrite(StatementPlan plan) => IsReusedChange(plan) && plan.Rows.Node is IRowChange { IsSingleRow: true };

    /// <summary>Whether the statement's keys are known before it reads, so that it begins like a single-row write (R82).</summary>
    public static bool KnowsItsKeys(StatementPlan plan) => plan.FastPaths.HasAny(FastPaths.SingleRowWrite)
        || (plan.FastPaths.HasAny(FastPaths.LocksAhead) && IsReusedChange(plan) && plan.Rows.Node is InsertNode { IsShortList: true }
            && !plan.FiresTriggers);

    private static bool IsReusedChange(StatementPlan plan) =>
        plan is { IsReusable: true, ReadsWhileWriting: false, Estimates.AffectPlan: false };

    /// <summary><c>batched_insert</c>: the fast path for <c>insert into audit values (...)</c> in a PL/pgSQL loop or trigger.</summary>
    /// <remarks>
    /// <para>Applies when: the plan inserts one row without a subquery, RETURNING or ON CONFLICT, into a table without triggers, policies
    /// or deferrable keys.</para>
    /// <para>Saves: the snapshot, and the requests for a number and for locks, which up to 1,024 rows share.</para>
    /// <para>Correct because: the rows are written in their order before anything could notice that they are missing
    /// (<see cref="InsertBatch"/>). The transaction already holds the table's lock, so its definition cannot have changed.</para>
    /// <para>Falls back when: that lock is not held yet, the row needs a transaction id that is not assigned yet, or the call is in a
    /// block with EXCEPTION. Nothing has been done by then.</para>
    /// </remarks>
    private static bool IsBatchedInsert(StatementPlan plan, PlanContext context) => context.Parameters.Variables?.Block is not null
        && plan is { IsReusable: true, ReadsWhileWriting: false, Rows: { Columns: [], Node: InsertNode { CanBeBatched: true } insert } }
        && insert.Table.Storage.OutdatedUniqueIndexes.Length == 0 && !RevealingRoutines.AreCalledBy(context)
        && plan.Catalog.GetReferences(insert.Table) is { Deferrable: [] } references
        && Array.TrueForAll(references.Outgoing, static link => link.IsToPrimaryKey)
        && !insert.Values.Concat(insert.Source.AndAllBelow().SelectMany(static node => node.Reads ?? [])).OfType<BoundExpression>()
            .Any(VolatilityCheck.MayChangeSettings);

    /// <summary><c>optimistic_autocommit</c>: the fast path for a write outside a transaction block, which locks no rows (R52).</summary>
    /// <remarks>
    /// <para>Applies when: the statement has no side effects, and its tables have no foreign keys or deferrable constraints. A change of
    /// one row may have foreign keys that it does not affect. A plain insert of one row may have parents, and locks only those.</para>
    /// <para>Saves: the round trips that lock the rows before the commit.</para>
    /// <para>Correct because: the commit validates every key that it writes, and fails if it meets a lock or a newer version.</para>
    /// <para>Falls back when: the commit fails in that way, a parent is locked, or the statement finds a duplicate key or fails after a
    /// write. Nothing was written, and the second attempt takes locks, so it waits as it would in PostgreSQL.</para>
    /// </remarks>
    private static bool IsOptimisticAutocommit(StatementPlan plan, PlanContext context) =>
        plan is { IsChange: true, Tag: not "CALL" }
        && context is { NeedsLocks: false, SideEffects: 0, CallsVolatileRoutine: false, ModifyingCtes: [] }
        && context.Targets.TrueForAll(id => HasNoRulesAcrossRows(plan, plan.Catalog.GetTable(id)));

    // An index entry in another shard than its row could be prewritten while the row's prewrite meets a lock. It would then block the
    // holder of that lock.
    private static bool HasNoRulesAcrossRows(StatementPlan plan, Table table) =>
        AllowsForeignKeys(plan, table)
        && table.Indexes.All(static index => !index.IsCheckedAfterwards && (index.IsUnique || index.PlacedBy.Count == 0));

    private static bool AllowsForeignKeys(StatementPlan plan, Table table) => plan.Rows.Node switch
    {
        InsertNode { IsSingleRow: true, IsPlain: true } => Array.TrueForAll(plan.Catalog.GetReferences(table).Outgoing,
            static link => link is { IsToPrimaryKey: true, Target.IsPartitioned: false, Key.Timing: ConstraintTiming.Immediate }),
        UpdateNode { IsSingleRow: true, KeepsReferences: true } => true,
        DeleteNode { IsSingleRow: true } => !plan.Catalog.IsReferenced(table.Id),
        _ => table.ForeignKeys.Count == 0 && !plan.Catalog.IsReferenced(table.Id),
    };

    /// <summary><c>literal_rows</c>: the fast path for <c>insert into t values (1, 'a'), (2, 'b'), ...</c>.</summary>
    /// <remarks>
    /// <para>Applies when: VALUES has at least 16 rows of integers, strings and NULLs that fit their columns without a cast.</para>
    /// <para>Saves: a syntax node and an expression for each value. The values are read straight from the statement's text.</para>
    /// <para>Correct because: only the source of the rows differs. The same operator checks and writes them.</para>
    /// <para>Falls back when: any value needs a cast or a check. The whole list is then bound, which also reports what is wrong.</para>
    /// </remarks>
    /// <returns>The operator that yields the rows, or null if they have to be bound.</returns>
    public static LiteralRowsNode? TryPlanLiteralRows(PlanContext context, LiteralRows rows, Column[] columns, int[] slots)
    {
        if (!ReadsPlainLiterals(context) || PlainLiterals.TryRead(rows, columns) is not { } values)
            return null;
        context.HasLiteralRows = true;
        return new LiteralRowsNode(values, slots);
    }

    /// <summary>
    /// Whether a literal that fits its column may skip the binder. The setting that disables <c>literal_rows</c> disables this too.
    /// </summary>
    public static bool ReadsPlainLiterals(PlanContext context) =>
        (context.Evaluation.DisabledFastPaths & FastPaths.LiteralRows) == FastPaths.None;

    /// <summary><c>pushdown</c>: the fast path for <c>select a, count(*) from t where b > 0 group by a</c> on a large table.</summary>
    /// <remarks>
    /// <para>Applies when: the plan scans a range of a primary key, and has a filter or an operator above the scan. The work moves to the
    /// shards once the range has proved to be large.</para>
    /// <para>Saves: sending and decoding the rows that are filtered out or aggregated. All shards work in parallel.</para>
    /// <para>Correct because: the shards evaluate the same expressions at the same timestamp, and the plan relies on no order of the rows,
    /// or the scan restores it.</para>
    /// <para>Falls back when: the transaction has written more than 32 rows of the range, its commit has to validate exactly the keys
    /// that it has read, or another node cannot evaluate an expression. The rows are then sent as they are.</para>
    /// </remarks>
    private static bool HasPushdown(PlanNode root) => root is TableScanNode only ? only.CanPushFilterDown : root.AndAllBelow().Any(
        static node => node is TableScanNode { CanPushFilterDown: true } or TableScanNode { CanPushStagesDown: true } or InvertedScanNode
            or VectorScanNode || node.Subplans.Any(subplan => HasPushdown(StackGuard.Descend(subplan))));
}
