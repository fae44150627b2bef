using System.Buffers;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The functions that test whether a text is valid input for a type, and that measure a value.</summary>
internal static class ValueFunctions
{
    // PostgreSQL counts the length word of a value that has no fixed size.
    private const int HeaderBytes = 4;

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("pg_input_is_valid(text, text) bool",
            static (arguments, context) => Flag(FindError(arguments[0], arguments[1].Text, context) is null), Volatility.Stable);
        catalog.AddRows("pg_input_error_info(text, text) record",
            static _ => static (arguments, context) => [Describe(FindError(arguments[0], arguments[1].Text, context))],
            ("message", SqlTypes.Text), ("detail", SqlTypes.Text), ("hint", SqlTypes.Text), ("sql_error_code", SqlTypes.Text));
        catalog.AddBound("pg_column_size(any) int4", static types => PartialRead.OfSize((arguments, _) =>
        {
            if (types[0].Length > 0)
                return Number(types[0].Length);
            if (arguments[0].Reference is ILargeValue large)
                return Number(HeaderBytes + large.StoredBytes);
            ArrayBufferWriter<byte> bytes = new();
            StoredValue.Write(bytes, types[0], arguments[0]);
            return Number(HeaderBytes + bytes.WrittenCount);
        }), Volatility.Stable);
    }

    private static SqlValue[] Describe(SqlException? error) =>
        [Text(error?.Message), Text(error?.Detail), Text(error?.Hint), Text(error?.SqlState)];

    private static SqlException? FindError(SqlValue text, string typeName, EvaluationContext context)
    {
        PlanContext plan = new(ServerFunctions.ServerOf(context).Catalog, context, new ParameterTable([], names: null));
        TypeReference reference = SqlParser.ParseType(typeName);
        SqlType type = plan.Types.Resolve(reference);
        int modifier = TypeModifier.Encode(type, reference);
        try
        {
            plan.Types.Assign(new ConstantValue(SqlTypes.Unknown, text), type, modifier, position: 0)
                .Evaluate([], EvaluationRun.Of(context));
            return null;
        }
        catch (SqlException error) when (error.SqlState is not (['0', 'A', ..] or ['5' or 'X', ..]))
        {
            return error;
        }
    }
}
