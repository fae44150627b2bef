using ShardForge.Common;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>Starts the fast paths that replace a whole execution: <see cref="KeyQuery"/> and <see cref="RowChange"/>.</summary>
/// <remarks>
/// <see cref="FastPathPlanner"/> has already chosen the fast path. Planning needs a snapshot of the catalog, which is what these fast paths
/// save, so they start with the second execution of a plan. Where a method returns null, nothing has been done, and the statement takes the
/// general path.
/// </remarks>
internal static class FastPathRunner
{
    /// <summary>Keeps the fast path of a plan with the statement's text, where any session with the same settings finds it.</summary>
    public static void Keep(SqlSession session, ScriptRun script, StatementPlan plan, TransactionStore store)
    {
        if (script.Text.Statements is not [{ AsOf: null }] || !store.HasCommittedCatalog)
            return;
        (TextPlans plans, string settings) = (script.Plans, session.Settings.View.Key);
        if (plans.KeyQuery?.IsOf(plan) != true)
        {
            plans.KeyQuery = (plan.FastPaths & (FastPaths.PointRead | FastPaths.ShortScan)) == FastPaths.None ? null
                : new KeyQuery(plan, TypesOf(script.Parameters), settings);
        }

        if (plans.RowChange?.IsOf(plan) != true)
            plans.RowChange = FastPathPlanner.KnowsItsKeys(plan) ? new RowChange(plan, TypesOf(script.Parameters), settings) : null;
    }

    /// <summary>
    /// Runs a single-statement command on the caller's thread, or returns null if its plan has no fast path or would have to wait.
    /// </summary>
    /// <remarks><paramref name="room"/> is a list that may be reused for the rows: see <see cref="KeyQuery.TryRunNow"/>.</remarks>
    public static (ResultColumn[] Columns, List<SqlValue[]> Rows)? TryRunNow(
        SqlSession session, PreparedText text, IBorrowedParameters lender, List<SqlValue[]> room)
    {
        TextPlans plans = text.PlansFor(session.Settings.View);
        if (plans.KeyQuery is not { } query || lender.TryBorrow() is not { } parameters)
            return null;
        LongWork.OfProcess.NoteShort();
        plans.NoteRun();
        if (StatementEntry.FindCounter(query.Counters, query.Scanned) is not { } counter || StatementMeasure.TimesAll(session))
            return TryRunTimed(session, query, text.ShapeOf(0), parameters, room) is { } timed ? (query.Columns, timed) : null;
        if (TryQuery(session, query, parameters, room) is not { } rows)
            return null;
        counter.Add(rows.Count, session.FastPathRowsRead);
        return (query.Columns, rows);
    }

    /// <summary>Runs a query in the open transaction by its fast path, which may have to ask other nodes.</summary>
    public static ValueTask<StatementResult?> TryQueryAsync(SqlSession session, ScriptRun script) =>
        script.Plans.KeyQuery is { } query && FindStore(session) is { } store && store.HasCommittedCatalog
            ? query.TryRunAsync(session, script.Parameters, store, script.Cancellation) : default;

    /// <summary>Runs an autocommit query such as <c>select 1</c> under the catalog lease, without a timestamp.</summary>
    public static StatementResult? TryRunWithoutTables(SqlSession session, ScriptRun script, int index, TransactionOptions options)
    {
        if (script.Plans.FindPlan(index) is not { } plan || script.ComputeParameters is not null || !NeedsNoSnapshot(session, plan))
            return null;
        EvaluationContext evaluation = session.CreateCancellable(plan.Catalog, script.Cancellation);
        if (!ReferenceEquals(script.Text.GetPlan(index, plan.Catalog, script.Parameters, evaluation, session.Settings.View), plan))
            return null;
        StoreClient client = session.Engine.Client;
        script.Reading = client.BeginAtLastKnown(options, client.Context.TimeProvider.GetTimestamp());
        StatementRun run = session.CreateRun(plan, script, new TransactionStore(script.Reading, client), evaluation, script.Cancellation);
        return new StatementResult
        {
            Tag = plan.Tag,
            Columns = ResultRows.Describe(plan),
            HasRows = true,
            Rows = ResultRows.ReadAsync(plan, run),
        };
    }

    /// <summary>
    /// Counts the round trips of an autocommit query that needs no snapshot, for EXPLAIN ANALYZE, whose own execution has taken one.
    /// </summary>
    /// <returns>Null if the query would take the general path.</returns>
    public static async ValueTask<int?> CountTripsAsync(SqlSession session, ScriptRun script, StatementPlan plan)
    {
        if (NeedsNoSnapshot(session, plan))
            return 0;
        if ((plan.FastPaths & FastPaths.PointRead) == FastPaths.None)
            return null;
        RoundTripCounter trips = new();
        trips.Enter();
        StatementResult? found = await new KeyQuery(plan, TypesOf(script.Parameters), session.Settings.View.Key)
            .TryRunAsync(session, script.Parameters, store: null, script.Cancellation).ConfigureAwait(false);
        return found is null ? null : trips.Sequential;
    }

    private static bool NeedsNoSnapshot(SqlSession session, StatementPlan plan) =>
        plan is { Rows.Node: SingleRowNode, Writes: false, CallsVolatileRoutine: false } && !session.HasTemporarySchema
        && session.Engine.Catalogs.IsLeased(plan.Catalog, Timestamp.Max)
        && PureExpressions.AreStable(plan.Rows.Columns.Select(static column => column.Value));

    private static List<SqlValue[]>? TryRunTimed(
        SqlSession session, KeyQuery query, StatementShape shape, StatementParameter[] parameters, List<SqlValue[]> room)
    {
        long begun = session.Engine.Client.Context.TimeProvider.GetTimestamp();
        if (TryQuery(session, query, parameters, room) is not { } rows)
            return null;
        query.Count(session);
        StatementMeasure.Record(session, shape, parameters, begun, query.Scanned, rows.Count);
        if (shape.FindEntry(session.Settings.Identity.CurrentUser, session.Engine.Database)?.Counters is { } counters
            && counters != query.Counters)
            query.Counters = counters;
        return rows;
    }

    private static List<SqlValue[]>? TryQuery(SqlSession session, KeyQuery query, StatementParameter[] parameters, List<SqlValue[]> room)
    {
        if (session.Transaction.Status == TransactionStatus.Idle && !session.Locks.HoldsAny && session.Lease.IsCertain)
        {
            session.Settings.EndTransaction();
            return query.TryRunNow(session, parameters, store: null, room);
        }

        if (FindStore(session) is not { } store || !store.HasCommittedCatalog || session.Clock.HasExpired)
            return null;
        List<SqlValue[]>? rows = query.TryRunNow(session, parameters, store, room);
        session.Transaction.IsUsed |= rows is not null;
        return rows;
    }

    private static TransactionStore? FindStore(SqlSession session) =>
        session.Transaction is { Status: TransactionStatus.Open, IsReadOnly: false, Store: { } store }
        && !session.Locks.HoldsAny && session.Lease.IsCertain && store.Transaction.IsInTime ? store : null;

    private static SqlType[] TypesOf(StatementParameter[] parameters) => Array.ConvertAll(parameters, static parameter => parameter.Type);
}

/// <summary>The parameters of a command, for an execution that ends before the command can change them.</summary>
internal interface IBorrowedParameters
{
    /// <summary>Returns the values in an array that the next call reuses, or null if one of them needs the general path.</summary>
    StatementParameter[]? TryBorrow();
}
