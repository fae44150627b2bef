using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The variables of a trigger function.</summary>
internal static class TriggerVariables
{
    public static IReadOnlyList<(string Name, SqlType Type)> All { get; } =
    [
        ("new", SqlTypes.Record), ("old", SqlTypes.Record), ("tg_name", SqlTypes.Name), ("tg_when", SqlTypes.Text),
        ("tg_level", SqlTypes.Text), ("tg_op", SqlTypes.Text), ("tg_relid", SqlTypes.Oid), ("tg_relname", SqlTypes.Name),
        ("tg_table_name", SqlTypes.Name), ("tg_table_schema", SqlTypes.Name), ("tg_nargs", SqlTypes.Int4), ("tg_argv", SqlTypes.Text.Array),
    ];

    public static IReadOnlyList<(string Name, SqlType Type)> OfEvents { get; } = [("tg_event", SqlTypes.Text), ("tg_tag", SqlTypes.Text)];

    public static void Set(BlockVariables variables, EventCall call)
    {
        variables.Set(1, Cell.Text(call.Event));
        variables.Set(2, Cell.Text(call.Tag));
    }

    /// <summary>Sets the variables, which have the slots after FOUND.</summary>
    public static void Set(BlockVariables variables, TriggerCall call, SqlValue[]? oldRow, SqlValue[]? newRow)
    {
        ReadOnlySpan<SqlValue> values =
        [
            newRow is null ? SqlValue.Null : RowShapes.CreateRow(call.RowType, newRow),
            oldRow is null ? SqlValue.Null : RowShapes.CreateRow(call.RowType, oldRow),
            Cell.Text(call.Name), Cell.Text(call.When), Cell.Text(call.IsForEachRow ? "ROW" : "STATEMENT"), Cell.Text(call.Operation),
            Cell.Number(call.RelationOid), Cell.Text(call.TableName), Cell.Text(call.TableName), Cell.Text(call.TableSchema),
            Cell.Number(call.Arguments.Count),
            call.Arguments.Count == 0 ? SqlValue.Null
                : SqlValue.From(new SqlArray(SqlTypes.Text, [call.Arguments.Count], [0], [.. call.Arguments.Select(Cell.Text)])),
        ];
        variables.Types[1] = variables.Types[2] = call.RowType;
        for (int i = 0; i < values.Length; i++)
            variables.Set(1 + i, values[i]);
    }
}
