using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The mathematical functions (section 9.3 of PostgreSQL's manual). Basic arithmetic is in <see cref="NumberFunctions"/>.
/// </summary>
internal static class MathFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddRounding(catalog);
        AddNumerics(catalog);
        AddFloats(catalog);
        AddTrigonometry(catalog);
        AddIntegers(catalog);
        AddTemplates(catalog);
        catalog.Add("random() float8", static (_, context) => SqlValue.From(context.Random.NextDouble()), Volatility.Volatile);
        catalog.Add("setseed(float8) void", static (arguments, context) =>
        {
            double seed = arguments[0].Float;
            if (seed is not (>= -1 and <= 1))
            {
                throw new SqlException(SqlState.InvalidParameterValue,
                    $"setseed parameter {FloatFormat.ToText(seed)} is out of allowed range [-1,1]");
            }

            (context.Random as SessionRandom)?.Restart(seed);
            return SqlValue.From("");
        }, Volatility.Volatile);
        WidthBuckets.AddTo(catalog);
    }

    private static void AddTemplates(FunctionCatalog catalog)
    {
        foreach (string type in new[] { "int4", "int8" })
        {
            catalog.Add($"to_char({type}, text) text", static (arguments, _) =>
                SqlValue.From(NumberTemplate.Format(SqlNumeric.From(arguments[0].Integer), arguments[1].Text)), Volatility.Stable);
        }

        foreach ((string type, int digits) in new[] { ("float4", 6), ("float8", 15) })
        {
            catalog.Add($"to_char({type}, text) text", (arguments, _) =>
                SqlValue.From(NumberTemplate.Format(arguments[0].Float, digits, arguments[1].Text)), Volatility.Stable);
        }

        catalog.Add("to_char(numeric, text) text", static (arguments, _) =>
            SqlValue.From(NumberTemplate.Format(arguments[0].Numeric, arguments[1].Text)), Volatility.Stable);
        catalog.Add("to_number(text, text) numeric", static (arguments, _) =>
            arguments[1].Text.Length == 0
                ? SqlValue.Null : SqlValue.From(new NumberTemplateReader(arguments[0].Text, new NumberTemplate(arguments[1].Text)).Read()),
            Volatility.Stable);
    }

    private static void AddNumeric(FunctionCatalog catalog, string name, Func<SqlNumeric, SqlNumeric> function) =>
        catalog.Add($"{name}(numeric) numeric", (arguments, _) => SqlValue.From(function(arguments[0].Numeric)));

    private static void AddFloat(FunctionCatalog catalog, string name, Func<double, double> function) =>
        catalog.Add($"{name}(float8) float8",
            (arguments, _) => NumberFunctions.Check(function(arguments[0].Float), arguments, isSingle: false));

    private static void AddRounding(FunctionCatalog catalog)
    {
        AddNumeric(catalog, "round", static value => value.Round(0));
        AddNumeric(catalog, "trunc", static value => value.Truncate(0));
        AddNumeric(catalog, "floor", static value => value.Floor());
        AddNumeric(catalog, "ceil", static value => value.Ceiling());
        AddNumeric(catalog, "ceiling", static value => value.Ceiling());
        catalog.Add("round(numeric, int4) numeric",
            static (arguments, _) => SqlValue.From(arguments[0].Numeric.Round((int)arguments[1].Integer)));
        catalog.Add("trunc(numeric, int4) numeric",
            static (arguments, _) => SqlValue.From(arguments[0].Numeric.Truncate((int)arguments[1].Integer)));
        AddFloat(catalog, "round", Math.Round);
        AddFloat(catalog, "trunc", Math.Truncate);
        AddFloat(catalog, "floor", Math.Floor);
        AddFloat(catalog, "ceil", Math.Ceiling);
        AddFloat(catalog, "ceiling", Math.Ceiling);
    }

    private static void AddNumerics(FunctionCatalog catalog)
    {
        AddNumeric(catalog, "sqrt", NumericSeries.Sqrt);
        catalog.Add("exp(numeric) numeric", static (arguments, context) =>
            SqlValue.From(NumericSeries.Exp(arguments[0].Numeric, context.KeepsFormerResults, context.GetCancellation())));
        AddSeries(catalog, "ln", NumericSeries.Ln);
        AddSeries(catalog, "log", static (value, cancellation) => NumericSeries.Log(SqlNumeric.From(10), value, cancellation));
        AddSeries(catalog, "log10", static (value, cancellation) => NumericSeries.Log(SqlNumeric.From(10), value, cancellation));
        AddNumeric(catalog, "sign", static value => value.IsNaN ? value : SqlNumeric.From(value.Sign));
        AddNumeric(catalog, "trim_scale", static value => value.WithoutTrailingZeros());
        catalog.Add("log(numeric, numeric) numeric",
            static (arguments, context) =>
                SqlValue.From(NumericSeries.Log(arguments[0].Numeric, arguments[1].Numeric, context.GetCancellation())));
        FunctionBody power = static (arguments, context) =>
            SqlValue.From(
                NumericSeries.Power(arguments[0].Numeric, arguments[1].Numeric, context.KeepsFormerResults, context.GetCancellation()));
        catalog.Add("power(numeric, numeric) numeric", power);
        catalog.Add("pow(numeric, numeric) numeric", power);
        catalog.AddOperator("^(numeric, numeric) numeric", power);
        catalog.Add("div(numeric, numeric) numeric", static (arguments, _) => SqlValue.From(Divide(arguments[0].Numeric, arguments[1].Numeric)));
        catalog.Add("scale(numeric) int4", static (arguments, _) =>
            arguments[0].Numeric.IsFinite ? SqlValue.From((long)arguments[0].Numeric.DecimalPlaces) : SqlValue.Null);
        catalog.Add("min_scale(numeric) int4", static (arguments, _) =>
            arguments[0].Numeric.IsFinite ? SqlValue.From((long)arguments[0].Numeric.WithoutTrailingZeros().DecimalPlaces) : SqlValue.Null);
        catalog.Add("factorial(int8) numeric", static (arguments, _) => SqlValue.From(Factorial(arguments[0].Integer)));
    }

    private static void AddSeries(FunctionCatalog catalog, string name, Func<SqlNumeric, CancellationToken, SqlNumeric> compute) =>
        catalog.Add($"{name}(numeric) numeric",
            (arguments, context) => SqlValue.From(compute(arguments[0].Numeric, context.GetCancellation())));

    private static SqlNumeric Divide(SqlNumeric dividend, SqlNumeric divisor) =>
        dividend.IsFinite ? ((dividend - (dividend % divisor)) / divisor).Round(0) : dividend / divisor;

    private static SqlNumeric Factorial(long number)
    {
        if (number < 0)
            throw new SqlException(SqlState.NumberOutOfRange, "factorial of a negative number is undefined");
        if (number > 32_177)
            throw SqlNumeric.Overflow();
        return SqlNumeric.Create(Product(1, Math.Max(number, 1)), 0);

        // Divide and conquer, because multiplying factors of similar length is much faster than multiplying one long number by many short
        // ones.
        static BigInteger Product(long first, long last) =>
            first == last ? first : Product(first, (first + last) / 2) * Product(((first + last) / 2) + 1, last);
    }

    private static void AddFloats(FunctionCatalog catalog)
    {
        AddFloat(catalog, "sqrt", SquareRoot);
        AddFloat(catalog, "cbrt", Math.Cbrt);
        catalog.Add("exp(float8) float8", static (arguments, _) => NumberFunctions.Check(
            Math.Exp(arguments[0].Float), arguments, isSingle: false, mayBeZero: double.IsInfinity(arguments[0].Float)));
        AddFloat(catalog, "ln", static value => Math.Log(CheckLogarithm(value)));
        AddFloat(catalog, "log", static value => Math.Log10(CheckLogarithm(value)));
        AddFloat(catalog, "log10", static value => Math.Log10(CheckLogarithm(value)));
        AddFloat(catalog, "sign", static value => double.IsNaN(value) ? 0 : Math.Sign(value));
        AddFloat(catalog, "degrees", static value => value / (Math.PI / 180));
        AddFloat(catalog, "radians", static value => value * (Math.PI / 180));
        catalog.AddOperator("|/(float8) float8", static (arguments, _) => SqlValue.From(SquareRoot(arguments[0].Float)));
        catalog.AddOperator("||/(float8) float8", static (arguments, _) => SqlValue.From(Math.Cbrt(arguments[0].Float)));
        catalog.Add("pi() float8", static (_, _) => SqlValue.From(Math.PI));
        FunctionBody power = static (arguments, _) => NumberFunctions.Check(
            Power(arguments[0].Float, arguments[1].Float), arguments, isSingle: false, mayBeZero: arguments[0].Float == 0
                || !double.IsFinite(arguments[0].Float) || !double.IsFinite(arguments[1].Float));
        catalog.Add("power(float8, float8) float8", power);
        catalog.Add("pow(float8, float8) float8", power);
        catalog.AddOperator("^(float8, float8) float8", power);
    }

    private static double SquareRoot(double value) => value < 0
        ? throw new SqlException(SqlState.InvalidArgumentForPower, "cannot take square root of a negative number")
        : Math.Sqrt(value);

    private static double CheckLogarithm(double value) => value > 0 || double.IsNaN(value)
        ? value
        : throw new SqlException(SqlState.InvalidArgumentForLogarithm,
            $"cannot take logarithm of {(value == 0 ? "zero" : "a negative number")}");

    private static double Power(double @base, double exponent)
    {
        if (@base == 0 && exponent < 0)
            throw new SqlException(SqlState.InvalidArgumentForPower, "zero raised to a negative power is undefined");
        if (@base < 0 && double.IsFinite(exponent) && Math.Floor(exponent) != exponent)
            throw new SqlException(SqlState.InvalidArgumentForPower,
                "a negative number raised to a non-integer power yields a complex result");
        return Math.Pow(@base, exponent);
    }

    private static void AddTrigonometry(FunctionCatalog catalog)
    {
        (string Name, Func<double, double> Function)[] all =
        [
            ("sin", static value => Math.Sin(CheckFinite(value))), ("cos", static value => Math.Cos(CheckFinite(value))),
            ("tan", static value => Math.Tan(CheckFinite(value))), ("cot", static value => 1 / Math.Tan(CheckFinite(value))),
            ("asin", static value => Math.Asin(CheckUnit(value))), ("acos", static value => Math.Acos(CheckUnit(value))),
            ("atan", Math.Atan),
            ("sinh", Math.Sinh), ("cosh", Math.Cosh), ("tanh", Math.Tanh), ("asinh", Math.Asinh),
            ("acosh", static value => value < 1 ? throw NotInRange() : Math.Acosh(value)),
            ("atanh", static value => Math.Atanh(CheckUnit(value))),
            ("sind", static value => DegreeFunctions.Sin(CheckFinite(value))),
            ("cosd", static value => DegreeFunctions.Cos(CheckFinite(value))),
            ("tand", static value => DegreeFunctions.Tan(CheckFinite(value))),
            ("cotd", static value => DegreeFunctions.Cot(CheckFinite(value))),
            ("asind", static value => DegreeFunctions.Asin(CheckUnit(value))),
            ("acosd", static value => DegreeFunctions.Acos(CheckUnit(value))),
            ("atand", DegreeFunctions.Atan),
        ];
        foreach ((string name, Func<double, double> function) in all)
            catalog.Add($"{name}(float8) float8", (arguments, _) => SqlValue.From(function(arguments[0].Float)));
        catalog.Add("atan2(float8, float8) float8",
            static (arguments, _) => SqlValue.From(Math.Atan2(arguments[0].Float, arguments[1].Float)));
        catalog.Add("atan2d(float8, float8) float8",
            static (arguments, _) => SqlValue.From(DegreeFunctions.Atan2(arguments[0].Float, arguments[1].Float)));
    }

    private static double CheckFinite(double value) => double.IsInfinity(value) ? throw NotInRange() : value;

    private static double CheckUnit(double value) => value is < -1 or > 1 ? throw NotInRange() : value;

    private static SqlException NotInRange() => new(SqlState.NumberOutOfRange, "input is out of range");

    private static void AddIntegers(FunctionCatalog catalog)
    {
        catalog.Add("gcd(numeric, numeric) numeric",
            static (arguments, _) => SqlValue.From(Divisor(arguments[0].Numeric, arguments[1].Numeric)));
        catalog.Add("lcm(numeric, numeric) numeric", static (arguments, _) =>
        {
            (SqlNumeric left, SqlNumeric right) = (arguments[0].Numeric, arguments[1].Numeric);
            SqlNumeric divisor = Divisor(left, right);
            if (divisor.IsNaN || divisor.Sign == 0)
                return SqlValue.From(divisor);
            SqlNumeric quotient = SqlNumeric.Create(left.Round(divisor.DecimalPlaces).Digits / divisor.Digits, 0);
            return SqlValue.From((quotient * right).Abs().Round(divisor.DecimalPlaces));
        });
        foreach (SqlType type in new[] { SqlTypes.Int4, SqlTypes.Int8 })
        {
            catalog.Add($"gcd({type.Name}, {type.Name}) {type.Name}", (arguments, _) =>
                ToInteger(BigInteger.GreatestCommonDivisor(arguments[0].Integer, arguments[1].Integer), type));
            catalog.Add($"lcm({type.Name}, {type.Name}) {type.Name}", (arguments, _) =>
            {
                BigInteger divisor = BigInteger.GreatestCommonDivisor(arguments[0].Integer, arguments[1].Integer);
                return divisor.IsZero
                    ? SqlValue.From(0L)
                    : ToInteger(BigInteger.Abs(arguments[0].Integer / divisor * arguments[1].Integer), type);
            });
        }
    }

    /// <summary>Returns the greatest common divisor. Fractions are handled by scaling both numbers to the larger scale.</summary>
    private static SqlNumeric Divisor(SqlNumeric left, SqlNumeric right)
    {
        if (left.IsNaN || right.IsNaN || !left.IsFinite || !right.IsFinite)
            return SqlNumeric.NaN;
        int places = Math.Max(left.DecimalPlaces, right.DecimalPlaces);
        return SqlNumeric.Create(BigInteger.GreatestCommonDivisor(left.Round(places).Digits, right.Round(places).Digits), places);
    }

    private static SqlValue ToInteger(BigInteger value, SqlType type) => value <= long.MaxValue
        ? Casts.ToInteger((long)value, type)
        : throw new SqlException(SqlState.NumberOutOfRange, $"{type} out of range");
}
