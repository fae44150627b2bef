using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan;

namespace ShardForge.Sql.Session;

/// <summary>Statements that have run before and can run on the caller's thread: <see cref="KeyQuery"/>, <see cref="RepeatedInsert"/>.</summary>
/// <remarks>A <see cref="RowChange"/> may have to wait for its row, so the session runs it.</remarks>
internal static class ShortWays
{
    /// <summary>Whether <see cref="TryRun"/> is worth a try.</summary>
    public static bool IsKnown(SqlSession session, PreparedText text) =>
        text.KeyQuery is not null || (session.Transaction.Store as CommittedStore)?.Repeated?.IsOf(text) == true;

    /// <summary>Outside of a transaction only for a statement that is alone.</summary>
    /// <returns>Null: nothing was done, and the statement takes the ordinary way.</returns>
    public static StatementResult? TryRun(SqlSession session, PreparedText text, IReadOnlyList<StatementParameter> parameters)
    {
        if (session.Transaction.Status == TransactionStatus.Idle && !session.Locks.HoldsAny)
        {
            session.Settings.EndTransaction();
            return text.KeyQuery?.TryRunNow(session, parameters);
        }

        if (FindStore(session) is not { } store)
            return null;
        if (text.KeyQuery is not { } query || !store.HasCommittedCatalog(session.Engine.Catalogs))
            return store.Repeated is { } insert && insert.IsOf(text) ? insert.TryRunNow(session, parameters) : null;
        StatementResult? result = query.TryRunNow(session, parameters, store);
        session.Transaction.IsUsed |= result is not null;
        return result;
    }

    /// <summary>The same in the open transaction, where other nodes may have to be asked.</summary>
    public static ValueTask<StatementResult?> TryRunAsync(SqlSession session, ScriptRun script) =>
        script.Text.KeyQuery is { } query && FindStore(session) is { } store && store.HasCommittedCatalog(session.Engine.Catalogs)
            ? query.TryRunAsync(session, script.Parameters, store, script.Cancellation)
            : new(TryRun(session, script.Text, script.Parameters));

    /// <summary>A query is about to take the ordinary way.</summary>
    public static void NoteQuery(SqlSession session, ScriptRun script, StatementPlan plan, TransactionStore store)
    {
        if (IsOfAnySession(session, script, store))
            script.Text.KeyQuery = KeyQuery.TryCreate(plan, script.Parameters, session.Settings.View.Key);
    }

    /// <summary>A statement has changed rows the ordinary way.</summary>
    public static void NoteChange(SqlSession session, ScriptRun script, StatementPlan plan, StatementRun run)
    {
        NoteLoad(session, script, plan, run);
        if (script.Text.RowChange?.IsOf(plan) != true && IsOfAnySession(session, script, run.Store))
            script.Text.RowChange = RowChange.TryCreate(plan, script.Parameters, session.Settings.View.Key);
    }

    /// <summary>A statement has changed rows in any way.</summary>
    public static void NoteLoad(SqlSession session, ScriptRun script, StatementPlan plan, StatementRun run)
    {
        if (run.Store is CommittedStore { IsLoading: true } store)
            store.Repeated = RepeatedInsert.TryCreate(script, plan, run, session.Settings.View);
    }

    private static CommittedStore? FindStore(SqlSession session) =>
        session.Transaction is { Status: TransactionStatus.Open, IsReadOnly: false, Store: CommittedStore store }
        && !session.Locks.HoldsAny && store.Transaction.IsInTime ? store : null;

    private static bool IsOfAnySession(SqlSession session, ScriptRun script, IRowStore store) =>
        script.Text.Statements is [{ AsOf: null }] && (store as CommittedStore)?.HasCommittedCatalog(session.Engine.Catalogs) == true;
}
