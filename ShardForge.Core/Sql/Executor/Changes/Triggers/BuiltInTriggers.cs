using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.TextSearch.Functions;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>The trigger functions of <c>pg_catalog</c> and of the extensions. All of them are BEFORE ROW triggers.</summary>
internal static class BuiltInTriggers
{
    /// <returns>The row to write, or null to skip the change.</returns>
    public static SqlValue[]? Call(BoundTrigger trigger, SqlValue[]? old, SqlValue[]? row, EvaluationContext context)
    {
        TriggerCall call = trigger.Call;
        bool isOfText = call.Function.Name.StartsWith("tsvector", StringComparison.Ordinal);
        Require(call, row is not null && call.When == "BEFORE" && (isOfText || old is not null),
            isOfText ? "must be called before insert or update, for each row" : "must be called before update, for each row");
        return isOfText ? UpdateVector(trigger, row!, context)
            : call.Function.Name == "moddatetime" ? UpdateTime(call, row!, context) : AreIdentical(call, old!, row!) ? null : row;
    }

    /// <summary>Returns the columns that a function uses, or null for the one that compares whole rows.</summary>
    public static IReadOnlySet<string>? ColumnsOf(TriggerCall call) =>
        call.Function.Name == "moddatetime" || call.Function.Name.StartsWith("tsvector", StringComparison.Ordinal)
            ? call.Arguments.ToHashSet(StringComparer.Ordinal) : null;

    private static bool AreIdentical(TriggerCall call, SqlValue[] old, SqlValue[] row) => call.RowType.Fields!.Index().All(each =>
        old[each.Index].IsNull || row[each.Index].IsNull
            ? old[each.Index].IsNull == row[each.Index].IsNull : each.Item.Type.Base.Format.AreIdentical(old[each.Index], row[each.Index]));

    private static SqlValue[] UpdateTime(TriggerCall call, SqlValue[] row, EvaluationContext context)
    {
        Require(call, call.Arguments.Count == 1, "must be given one column");
        int column = Find(call, 0, static type => type == SqlTypes.TimestampTz || type == SqlTypes.Timestamp, "a timestamp");
        return With(row, column, call.RowType.Fields![column].Type.Base.Format.Parse("now", context));
    }

    /// <summary>The arguments are the vector's column, the configuration or its column, and the columns of the document.</summary>
    private static SqlValue[] UpdateVector(BoundTrigger trigger, SqlValue[] row, EvaluationContext context)
    {
        TriggerCall call = trigger.Call;
        Require(call, call.Arguments.Count >= 3, "arguments must be tsvector_field, ts_config, text_field1, ...");
        int vector = Find(call, 0, static type => type == SqlTypes.TsVector, "of tsvector type");
        uint configuration = call.Function.Name.EndsWith("_column", StringComparison.Ordinal)
            ? row[Find(call, 1, static type => type == SqlTypes.RegConfig, "of regconfig type")] is { IsNull: false } oid
                ? (uint)oid.Integer
                : throw new SqlException(SqlState.NullNotAllowed, $"configuration column \"{call.Arguments[1]}\" must not be null")
            : Identifiers.Split(call.Arguments[1]) is [_, _, ..]
                ? context.TextSearch.Get<TextSearchConfiguration>(call.Arguments[1], context).Oid
                : throw new SqlException(
                    SqlState.InvalidParameterValue, $"text search configuration name \"{call.Arguments[1]}\" must be schema-qualified");
        int[] columns = [.. Enumerable.Range(2, call.Arguments.Count - 2)
            .Select(at => Find(call, at, static type => type == SqlTypes.Text || type == SqlTypes.VarChar, "of a character type"))];
        return trigger.IsUpdated is { } isUpdated && !columns.Any(isUpdated) ? row : With(row, vector, DocumentFunctions.ToVector(
            context.TextSearch.GetChains(configuration), columns.Where(at => !row[at].IsNull).Select(at => row[at].Text), context,
            leavesGaps: false));
    }

    private static int Find(TriggerCall call, int argument, Func<SqlType, bool> accepts, string kind)
    {
        string name = call.Arguments[argument];
        (int ordinal, TypeField? field) = call.RowType.Fields!.Index().FirstOrDefault(each => each.Item.Name == name);
        return field is null ? throw new SqlException(SqlState.UndefinedColumn, $"column \"{name}\" does not exist")
            : accepts(field.Type.Base) ? ordinal : throw new SqlException(SqlState.DatatypeMismatch, $"column \"{name}\" is not {kind}");
    }

    private static SqlValue[] With(SqlValue[] row, int ordinal, SqlValue value) => [.. row[..ordinal], value, .. row[(ordinal + 1)..]];

    private static void Require(TriggerCall call, bool holds, string problem)
    {
        if (!holds)
            throw new SqlException(SqlState.TriggerProtocolViolated, $"{call.Function.Name}: {problem}");
    }
}
