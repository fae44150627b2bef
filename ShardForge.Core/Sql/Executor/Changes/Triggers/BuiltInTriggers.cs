using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>The trigger functions of <c>pg_catalog</c>.</summary>
internal static class BuiltInTriggers
{
    /// <returns>The row to write, or null to skip the change.</returns>
    public static SqlValue[]? Call(TriggerCall call, SqlValue[]? old, SqlValue[]? row)
    {
        Require(call, call.Operation == "UPDATE", "must be called on update");
        Require(call, call.When == "BEFORE", "must be called before update");
        Require(call, call.IsForEachRow, "must be called for each row");
        for (int i = 0; i < row!.Length; i++)
        {
            bool isSame = old![i].IsNull || row[i].IsNull
                ? old[i].IsNull == row[i].IsNull : call.RowType.Fields![i].Type.Base.Format.AreIdentical(old[i], row[i]);
            if (!isSame)
                return row;
        }

        return null;
    }

    private static void Require(TriggerCall call, bool holds, string problem)
    {
        if (!holds)
            throw new SqlException(SqlState.TriggerProtocolViolated, $"{call.Function.Name}: {problem}");
    }
}
