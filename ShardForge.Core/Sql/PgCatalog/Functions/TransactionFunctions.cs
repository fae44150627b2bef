using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The functions for transaction ids and snapshots, over <c>xid8</c> and in their older form over <c>bigint</c>.</summary>
/// <remarks>Those that ask about transactions may wait, so <see cref="TransactionCallNode"/> runs them.</remarks>
internal static class TransactionFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (string signature in (string[])["pg_current_xact_id() xid8", "pg_current_xact_id_if_assigned() xid8", "txid_current() int8",
            "txid_current_if_assigned() int8", "pg_current_snapshot() pg_snapshot", "txid_current_snapshot() txid_snapshot"])
        {
            WaitingFunctions.Add(catalog, signature, Volatility.Stable);
        }

        WaitingFunctions.Add(catalog, "pg_xact_status(xid8) text");
        WaitingFunctions.Add(catalog, "txid_status(int8) text");

        // The xmin of a row has no order. A call fails only when a row needs it, so that a migration of an empty table runs.
        catalog.Add("age(xid) int4",
            static (_, _) => throw SqlException.NotSupported("The age of an xid"), Volatility.Stable);
        catalog.Add("mxid_age(xid) int4",
            static (_, _) => throw SqlException.NotSupported("The age of an xid"), Volatility.Stable);
        AddSnapshot(catalog, "pg", SqlTypes.Xid8);
        AddSnapshot(catalog, "txid", SqlTypes.Int8);
    }

    private static void AddSnapshot(FunctionCatalog catalog, string prefix, SqlType id)
    {
        string snapshot = $"{prefix}_snapshot";
        catalog.Add($"{snapshot}_xmin({snapshot}) {id.Name}", (arguments, _) => ValueOf(SnapshotFormat.IdsOf(arguments[0].Bytes)[0]));
        catalog.Add($"{snapshot}_xmax({snapshot}) {id.Name}", (arguments, _) => ValueOf(SnapshotFormat.IdsOf(arguments[0].Bytes)[1]));
        catalog.AddRows($"{snapshot}_xip({snapshot}) {id.Name}", _ => (arguments, _) =>
            SnapshotFormat.IdsOf(arguments[0].Bytes).Skip(2).Select(open => new[] { ValueOf(open) }));
        catalog.Add($"{prefix}_visible_in_snapshot({id.Name}, {snapshot}) bool", (arguments, _) =>
        {
            (ulong asked, ulong[] ids) = (TransactionCallNode.IdOf(arguments[0], id), SnapshotFormat.IdsOf(arguments[1].Bytes));
            return SqlValue.From(asked < ids[1] && !ids.AsSpan(2).Contains(asked));
        });

        SqlValue ValueOf(ulong number) => TransactionCallNode.ValueOf(number, id);
    }
}
