using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The operators and casts of money.</summary>
internal static class MoneyFunctions
{
    public static IEnumerable<SqlCast> Casts()
    {
        yield return Cast(SqlTypes.Money, SqlTypes.Numeric, static (a, _) => SqlValue.From(SqlNumeric.Create(a[0].Integer, 2)));
        yield return Cast(SqlTypes.Numeric, SqlTypes.Money,
            static (a, _) => Overloads.Casts.ToInteger(a[0].Numeric * SqlNumeric.From(100L), SqlTypes.Int8));
        yield return Cast(SqlTypes.Int4, SqlTypes.Money, static (a, _) => Checked((Int128)a[0].Integer * 100));
        yield return Cast(SqlTypes.Int8, SqlTypes.Money, static (a, _) => Checked((Int128)a[0].Integer * 100));

        static SqlCast Cast(SqlType source, SqlType target, FunctionBody body) =>
            new(source, target, CastContext.Assignment, body, Volatility.Stable);
    }

    public static void AddTo(FunctionCatalog table)
    {
        table.AddOperator("+(money, money) money", static (a, _) => Checked((Int128)a[0].Integer + a[1].Integer));
        table.AddOperator("-(money, money) money", static (a, _) => Checked((Int128)a[0].Integer - a[1].Integer));
        table.AddOperator("/(money, money) float8", static (a, _) => SqlValue.From(a[0].Integer / Divisor((double)a[1].Integer)));
        foreach (string type in (string[])["int2", "int4", "int8"])
        {
            table.AddOperator($"*(money, {type}) money", static (a, _) => Checked((Int128)a[0].Integer * a[1].Integer));
            table.AddOperator($"*({type}, money) money", static (a, _) => Checked((Int128)a[0].Integer * a[1].Integer));
            table.AddOperator($"/(money, {type}) money", static (a, _) => Checked((Int128)a[0].Integer / Divisor(a[1].Integer)));
        }

        foreach (string type in (string[])["float4", "float8"])
        {
            table.AddOperator($"*(money, {type}) money", static (a, _) => Round(a[0].Integer * a[1].Float));
            table.AddOperator($"*({type}, money) money", static (a, _) => Round(a[0].Float * a[1].Integer));
            table.AddOperator($"/(money, {type}) money", static (a, _) => Round(a[0].Integer / Divisor(a[1].Float)));
        }

        table.AddAggregate("sum(money) money", static _ => static () => new Fold<Int128>(Int128.Zero,
            static (sum, a, _) => sum + a[0].Integer, static (sum, count) => count == 0 ? SqlValue.Null : Checked(sum)));
    }

    private static T Divisor<T>(T value)
        where T : INumberBase<T> => T.IsZero(value) ? throw new SqlException(SqlState.DivisionByZero, "division by zero") : value;

    private static SqlValue Round(double cents) => Checked(double.IsNaN(cents) ? Int128.MaxValue : (Int128)Math.Round(cents));

    private static SqlValue Checked(Int128 cents) => cents >= long.MinValue && cents <= long.MaxValue ? SqlValue.From((long)cents)
        : throw new SqlException(SqlState.NumberOutOfRange, "money out of range");
}
