using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Calls <c>pg_current_xact_id</c>, <c>pg_current_snapshot</c> or a relative, and returns one row with the result.</summary>
internal sealed class TransactionCallNode(string function, BoundExpression? argument, SlotValue result) : PlanNode
{
    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(result.Slot, result.Type)];

    public SqlType Type => result.Type;

    public bool ReturnsOwnId => function is "pg_current_xact_id" or "txid_current";

    public static bool Runs(string name) => name is "pg_current_xact_id" or "pg_current_xact_id_if_assigned" or "pg_current_snapshot"
        or "pg_xact_status" or "txid_current" or "txid_current_if_assigned" or "txid_current_snapshot" or "txid_status";

    /// <summary>Returns an id as a value of <c>xid8</c> or <c>bigint</c>.</summary>
    public static SqlValue ValueOf(ulong id, SqlType type) => type == SqlTypes.Xid8 ? Xid8Format.ToValue(id) : SqlValue.From((long)id);

    public static ulong IdOf(SqlValue value, SqlType type) => type == SqlTypes.Xid8 ? Xid8Format.ToId(value) : (ulong)value.Integer;

    public override string Describe() => function;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[result.Slot] = await CallAsync(run, seed).ConfigureAwait(false);
        yield return [row];
    }

    private async ValueTask<SqlValue> CallAsync(StatementRun run, SqlValue[] row)
    {
        (TransactionIds ids, TransactionStore store) = (run.Session.Engine.TransactionIds, run.Transaction);
        if (argument is not null)
        {
            return argument.Evaluate(row, run) is not { IsNull: false } asked ? SqlValue.Null
                : store.FullId?.Value == IdOf(asked, argument.Type) ? Cell.Text("in progress")
                : Cell.Text(await ids.FindStatusAsync(IdOf(asked, argument.Type), run.Cancellation).ConfigureAwait(false));
        }

        if (result.Type.Format is SnapshotFormat)
        {
            Timestamp at = run.View.ReadAt;
            if (store.ShownSnapshot.At != at)
            {
                ulong[] snapshot = await ids.TakeSnapshotAsync(store, at, run.Cancellation).ConfigureAwait(false);
                store.ShownSnapshot = (at, SnapshotFormat.TryCreate(snapshot)!.Value);
            }

            return store.ShownSnapshot.Value;
        }

        // In PostgreSQL a transaction has an id once it has written or locked a row.
        if (function.EndsWith("_if_assigned", StringComparison.Ordinal)
            && store is { FullId: null, Transaction: { Writes.Count: 0, Rows.IsEmpty: true } })
        {
            return SqlValue.Null;
        }

        ulong id = await ids.AssignAsync(store, run.Cancellation).ConfigureAwait(false);
        run.Session.LastTransactionId = id;
        return ValueOf(id, result.Type);
    }
}
