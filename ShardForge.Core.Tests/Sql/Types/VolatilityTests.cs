using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Tests.Sql.Types;

/// <summary>
/// Immutable functions must not depend on the session, because the planner, indexes and other nodes evaluate them without one.
/// </summary>
public sealed class VolatilityTests
{
    // These samples lie around a daylight saving change in the time zone used below.
    private static readonly Dictionary<SqlType, string[]> s_samples = new()
    {
        [SqlTypes.Date] = ["2026-03-29", "2026-03-28"],
        [SqlTypes.Timestamp] = ["2026-03-29 00:00", "2026-03-28 02:30", "2026-03-29 02:45"],
        [SqlTypes.TimestampTz] = ["2026-03-29 00:00Z", "2026-03-28 23:30Z"],
        [SqlTypes.Time] = ["02:30"],
        [SqlTypes.TimeTz] = ["02:30+05"],
        [SqlTypes.Interval] = ["1 day", "1 hour"],
        [SqlTypes.Text] = ["day", "epoch", "UTC"],
        [SqlTypes.Int4] = ["2"],
        [SqlTypes.Float8] = ["1.5"],
    };

    private static readonly EvaluationContext s_other = new()
    {
        TimeZone = SqlTimeZone.Find("CET-1CEST,M3.5.0,M10.5.0/3"),
        DateOrder = DateOrder.DayMonthYear,
        DateStyle = DateStyle.German,
        IntervalStyle = IntervalStyle.Iso8601,
        TransactionStart = 1_000_000_000_000,
    };

    [Test]
    public void Immutable_functions_return_the_same_result_in_every_session()
    {
        SqlFunction[] functions = [.. FunctionCatalog.BuiltIn.AllFunctions.Concat(FunctionCatalog.BuiltIn.AllOperators).Where(static each =>
            each is { Kind: FunctionKind.Scalar, Volatility: Volatility.Immutable, Result.IsPseudo: false, Arguments.Count: <= 4 }
            && each.Arguments.All(s_samples.ContainsKey))];

        Assert.That(functions, Has.Length.GreaterThan(200));
        Assert.That(functions.Where(static function => ArgumentsOf(function)
            .Any(arguments => Call(function, arguments, EvaluationContext.Default) != Call(function, arguments, s_other))), Is.Empty);
    }

    private static IEnumerable<SqlValue[]> ArgumentsOf(SqlFunction function) => function.Arguments.Aggregate(
        (IEnumerable<SqlValue[]>)[[]], static (lists, type) => lists.SelectMany(
            _ => s_samples[type], (list, text) => (SqlValue[])[.. list, type.Format.Parse(text, EvaluationContext.Default)]));

    private static string Call(SqlFunction function, SqlValue[] arguments, EvaluationContext context)
    {
        try
        {
            SqlValue result = function.Bind(function.Arguments)(arguments, context);
            return result.IsNull ? "NULL" : function.Result.Format.Format(result, EvaluationContext.Default);
        }
        catch (SqlException error)
        {
            return error.SqlState;
        }
    }
}
