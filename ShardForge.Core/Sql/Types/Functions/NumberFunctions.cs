using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The arithmetic operators of integers, floats and numerics. Overflow is always an error.</summary>
internal static class NumberFunctions
{
    private static readonly SqlType[] s_integers = [SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Int8];

    public static void AddTo(FunctionCatalog table)
    {
        foreach (SqlType left in s_integers)
        {
            foreach (SqlType right in s_integers)
                AddIntegerPair(table, left, right);
            AddBits(table, left);
        }

        AddFloats(table);
        AddNumerics(table);
    }

    // ---- integers

    /// <summary>Registers the operators for a pair of integer types. The result has the wider type.</summary>
    private static void AddIntegerPair(FunctionCatalog table, SqlType left, SqlType right)
    {
        SqlType result = left.Length > right.Length ? left : right;
        string types = $"({left.Name}, {right.Name}) {result.Name}";
        table.AddOperator($"+{types}", (arguments, _) => Check((Int128)arguments[0].Integer + arguments[1].Integer, result));
        table.AddOperator($"-{types}", (arguments, _) => Check((Int128)arguments[0].Integer - arguments[1].Integer, result));
        table.AddOperator($"*{types}", (arguments, _) => Check((Int128)arguments[0].Integer * arguments[1].Integer, result));
        table.AddOperator($"/{types}", (arguments, _) => Check(
            arguments[1].Integer == -1 ? -(Int128)arguments[0].Integer : arguments[0].Integer / NotZero(arguments[1].Integer), result));
        if (left == right)
        {
            FunctionBody modulo = static (arguments, _) => SqlValue.From(Modulo(arguments[0].Integer, NotZero(arguments[1].Integer)));
            table.AddOperator($"%{types}", modulo);
            table.Add($"mod{types}", modulo);
        }
    }

    // Many CPUs divide 32-bit numbers three times as fast as 64-bit numbers. The divisor -1 is special because .NET throws for
    // long.MinValue % -1.
    private static long Modulo(long dividend, long divisor) =>
        (ulong)(dividend | divisor) <= uint.MaxValue ? (uint)dividend % (uint)divisor : divisor == -1 ? 0 : dividend % divisor;

    private static void AddBits(FunctionCatalog table, SqlType type)
    {
        string one = $"({type.Name}) {type.Name}";
        string two = $"({type.Name}, {type.Name}) {type.Name}";
        int bits = type.Length * 8;
        table.AddOperator($"+{one}", static (arguments, _) => arguments[0]);
        table.AddOperator($"-{one}", (arguments, _) => Check(-(Int128)arguments[0].Integer, type));
        table.AddOperator($"@{one}", (arguments, _) => Check(Int128.Abs(arguments[0].Integer), type));
        table.Add($"abs{one}", (arguments, _) => Check(Int128.Abs(arguments[0].Integer), type));
        table.AddOperator($"~{one}", static (arguments, _) => SqlValue.From(~arguments[0].Integer));
        table.AddOperator($"&{two}", static (arguments, _) => SqlValue.From(arguments[0].Integer & arguments[1].Integer));
        table.AddOperator($"|{two}", static (arguments, _) => SqlValue.From(arguments[0].Integer | arguments[1].Integer));
        table.AddOperator($"#{two}", static (arguments, _) => SqlValue.From(arguments[0].Integer ^ arguments[1].Integer));
        // As on the CPU, the shift distance is taken modulo the width. A smallint is shifted as a 32-bit integer.
        int mask = Math.Max(bits, 32) - 1;
        table.AddOperator($"<<({type.Name}, int4) {type.Name}", (arguments, _) =>
            SqlValue.From((arguments[0].Integer << (int)(arguments[1].Integer & mask)) << (64 - bits) >> (64 - bits)));
        table.AddOperator($">>({type.Name}, int4) {type.Name}",
            (arguments, _) => SqlValue.From(arguments[0].Integer >> (int)(arguments[1].Integer & mask)));
    }

    internal static SqlValue Check(Int128 value, SqlType type) => value >= long.MinValue && value <= long.MaxValue
        ? Casts.ToInteger((long)value, type)
        : throw new SqlException(SqlState.NumberOutOfRange, $"{type} out of range");

    private static long NotZero(long divisor) => divisor != 0 ? divisor : throw ByZero();

    private static SqlException ByZero() => new(SqlState.DivisionByZero, "division by zero");

    // ---- floats

    private static void AddFloats(FunctionCatalog table)
    {
        foreach (
            (string left, string right) in new[] { ("float4", "float4"), ("float4", "float8"), ("float8", "float4"), ("float8", "float8") })
        {
            bool isSingle = left == "float4" && right == "float4";
            string types = $"({left}, {right}) {(isSingle ? "float4" : "float8")}";
            table.AddOperator($"+{types}", (arguments, _) => Check(arguments[0].Float + arguments[1].Float, arguments, isSingle));
            table.AddOperator($"-{types}", (arguments, _) => Check(arguments[0].Float - arguments[1].Float, arguments, isSingle));
            table.AddOperator($"*{types}", (arguments, _) => Check(arguments[0].Float * arguments[1].Float, arguments, isSingle,
                mayBeZero: arguments[0].Float == 0 || arguments[1].Float == 0));
            table.AddOperator($"/{types}", (arguments, _) => arguments[1].Float == 0 && !double.IsNaN(arguments[0].Float)
                ? throw ByZero()
                : Check(arguments[0].Float / arguments[1].Float, arguments, isSingle,
                    mayBeZero: arguments[0].Float == 0 || double.IsInfinity(arguments[1].Float)));
        }

        foreach (string type in new[] { "float4", "float8" })
        {
            table.AddOperator($"+({type}) {type}", static (arguments, _) => arguments[0]);
            table.AddOperator($"-({type}) {type}", static (arguments, _) => SqlValue.From(-arguments[0].Float));
            table.AddOperator($"@({type}) {type}", static (arguments, _) => SqlValue.From(Math.Abs(arguments[0].Float)));
            table.Add($"abs({type}) {type}", static (arguments, _) => SqlValue.From(Math.Abs(arguments[0].Float)));
        }
    }

    /// <summary>
    /// Checks a float result. An infinite result from finite arguments is an overflow, and a zero is an underflow unless
    /// <paramref name="mayBeZero"/> is true.
    /// </summary>
    internal static SqlValue Check(double result, ReadOnlySpan<SqlValue> arguments, bool isSingle, bool mayBeZero = true)
    {
        if (isSingle)
            result = (float)result;
        bool hadInfinity = false;
        foreach (SqlValue argument in arguments)
            hadInfinity |= double.IsInfinity(argument.Float);
        if (double.IsInfinity(result) && !hadInfinity)
            throw new SqlException(SqlState.NumberOutOfRange, "value out of range: overflow");
        return result == 0 && !mayBeZero
            ? throw new SqlException(SqlState.NumberOutOfRange, "value out of range: underflow")
            : SqlValue.From(result);
    }

    // ---- numerics

    private static void AddNumerics(FunctionCatalog table)
    {
        const string One = "(numeric) numeric";
        const string Two = "(numeric, numeric) numeric";
        table.AddOperator($"+{One}", static (arguments, _) => arguments[0]);
        table.AddOperator($"-{One}", static (arguments, _) => SqlValue.From(-arguments[0].Numeric));
        table.AddOperator($"@{One}", static (arguments, _) => SqlValue.From(arguments[0].Numeric.Abs()));
        table.Add($"abs{One}", static (arguments, _) => SqlValue.From(arguments[0].Numeric.Abs()));
        table.AddOperator($"+{Two}", static (arguments, _) => SqlValue.From(arguments[0].Numeric + arguments[1].Numeric));
        table.AddOperator($"-{Two}", static (arguments, _) => SqlValue.From(arguments[0].Numeric - arguments[1].Numeric));
        table.AddOperator($"*{Two}", static (arguments, _) => SqlValue.From(arguments[0].Numeric * arguments[1].Numeric));
        table.AddOperator($"/{Two}", static (arguments, _) => SqlValue.From(arguments[0].Numeric / arguments[1].Numeric));
        table.AddOperator($"%{Two}", static (arguments, _) => SqlValue.From(arguments[0].Numeric % arguments[1].Numeric));
        table.Add($"mod{Two}", static (arguments, _) => SqlValue.From(arguments[0].Numeric % arguments[1].Numeric));
    }
}
