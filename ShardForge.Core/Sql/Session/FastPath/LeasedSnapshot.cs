using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>Finds the snapshot that a query can use without a message, because its node has leases on all that it reads (R96).</summary>
internal static class LeasedSnapshot
{
    /// <returns>The snapshot, or zero if the query has to take one.</returns>
    public static Timestamp Find(SqlSession session, StatementPlan plan) => Count(session, Peek(session, plan));

    /// <summary>Finds the snapshot for a statement whose cached plan is the one that this session is going to run.</summary>
    public static (StatementPlan Plan, Timestamp Snapshot)? Find(SqlSession session, ScriptRun script, int index)
    {
        if (script.Plans.FindPlan(index) is not { } plan || script.ComputeParameters is not null
            || script.Text.Statements[index].AsOf is not null || Peek(session, plan) is not { IsZero: false } snapshot)
        {
            return null;
        }

        EvaluationContext evaluation = session.CreateContext(plan.Catalog).WithCancellation(script.Cancellation);
        return ReferenceEquals(script.Text.GetPlan(index, plan.Catalog, script.Parameters, evaluation, session.Settings.View), plan)
            ? (plan, Count(session, snapshot)) : null;
    }

    /// <summary>Begins a routine's query at READ COMMITTED, and returns its view. Returns null if it has to take a snapshot.</summary>
    public static StoreView? TryBegin(SqlSession session, StatementPlan plan, TransactionStore store)
    {
        if (Peek(session, plan) is not { IsZero: false } snapshot
            || store.TryViewLeased(session.Engine.Catalogs, plan.Catalog, snapshot) is not { } view)
        {
            return null;
        }

        Count(session, snapshot);
        return view;
    }

    private static Timestamp Peek(SqlSession session, StatementPlan plan) =>
        plan.LeasableRows is { } tables && !session.HasTemporarySchema
        && session.Engine.TableLeases?.FindSnapshot(tables, plan.Slots) is { IsZero: false } snapshot
        && session.Engine.Catalogs.IsLeased(plan.Catalog, snapshot) ? snapshot : default;

    private static Timestamp Count(SqlSession session, Timestamp snapshot)
    {
        if (!snapshot.IsZero)
            session.Engine.Client.Context.Instruments.Count(FastPaths.TableLease);
        return snapshot;
    }
}
