using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Statements that have run before and can run on the caller's thread: <see cref="KeyQuery"/>, <see cref="RowChange"/>.</summary>
/// <remarks>Where one gives null, nothing was done that counts, and the statement takes the ordinary way.</remarks>
internal static class ShortWays
{
    /// <summary>Outside of a transaction only for a statement that is alone.</summary>
    /// <remarks><paramref name="room"/>: see <see cref="KeyQuery.TryRunNow"/>.</remarks>
    public static List<SqlValue[]>? TryQuery(
        SqlSession session, KeyQuery query, StatementParameter[] parameters, List<SqlValue[]> room)
    {
        if (session.Transaction.Status == TransactionStatus.Idle && !session.Locks.HoldsAny && session.Lease.IsCertain)
        {
            session.Settings.EndTransaction();
            return query.TryRunNow(session, parameters, store: null, room);
        }

        if (FindStore(session) is not { } store || !store.HasCommittedCatalog)
            return null;
        List<SqlValue[]>? rows = query.TryRunNow(session, parameters, store, room);
        session.Transaction.IsUsed |= rows is not null;
        return rows;
    }

    /// <summary>The same in the open transaction, where other nodes may have to be asked.</summary>
    public static ValueTask<StatementResult?> TryQueryAsync(SqlSession session, ScriptRun script) =>
        script.Text.KeyQuery is { } query && FindStore(session) is { } store && store.HasCommittedCatalog
            ? query.TryRunAsync(session, script.Parameters, store, script.Cancellation) : default;

    /// <summary>A query is about to take the ordinary way.</summary>
    public static void NoteQuery(SqlSession session, ScriptRun script, StatementPlan plan, TransactionStore store)
    {
        if (IsOfAnySession(script, store))
            script.Text.KeyQuery = KeyQuery.TryCreate(plan, script.Parameters, session.Settings.View.Key);
    }

    /// <summary>A statement has changed rows the ordinary way.</summary>
    public static void NoteChange(SqlSession session, ScriptRun script, StatementPlan plan, TransactionStore store)
    {
        if (script.Text.RowChange?.IsOf(plan) != true && IsOfAnySession(script, store))
            script.Text.RowChange = RowChange.TryCreate(plan, script.Parameters, session.Settings.View.Key);
    }

    private static TransactionStore? FindStore(SqlSession session) =>
        session.Transaction is { Status: TransactionStatus.Open, IsReadOnly: false, Store: { } store }
        && !session.Locks.HoldsAny && session.Lease.IsCertain && store.Transaction.IsInTime ? store : null;

    private static bool IsOfAnySession(ScriptRun script, TransactionStore store) =>
        script.Text.Statements is [{ AsOf: null }] && store.HasCommittedCatalog;
}
