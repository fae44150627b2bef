using System.Globalization;
using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary><c>pg_size_pretty</c> and <c>pg_size_bytes</c>, which convert between byte counts and readable sizes.</summary>
internal static class SizeFunctions
{
    private static readonly string[] s_units = ["bytes", "kB", "MB", "GB", "TB", "PB"];

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("pg_size_pretty(int8) text", static (arguments, _) => Text(Format(arguments[0].Integer)));
        catalog.Add("pg_size_pretty(numeric) text", static (arguments, _) => Text(arguments[0].Numeric is { IsFinite: true } size
            ? Format(size.Digits / SqlNumeric.PowerOfTen(size.DecimalPlaces)) : $"{arguments[0].Numeric} PB"));
        catalog.Add("pg_size_bytes(text) int8", static (arguments, _) => Number(Parse(arguments[0].Text)));
    }

    /// <summary>Formats a size. The next larger unit is used from 10,240 on, so that at least two digits remain.</summary>
    private static string Format(BigInteger bytes)
    {
        const int Largest = 10 * 1024;
        if (BigInteger.Abs(bytes) < Largest)
            return string.Create(CultureInfo.InvariantCulture, $"{bytes} bytes");

        // The value is kept doubled, so that a half can be rounded away from zero.
        BigInteger doubled = bytes / 512;
        int unit = 1;
        for (; unit < s_units.Length - 1 && BigInteger.Abs(doubled) >= (2 * Largest) - 1; unit++)
            doubled /= 1024;
        return string.Create(CultureInfo.InvariantCulture, $"{(doubled + doubled.Sign) / 2} {s_units[unit]}");
    }

    private static long Parse(string text)
    {
        string trimmed = text.Trim();
        string number = trimmed.TrimEnd([.. "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ "]);
        string unit = trimmed[number.Length..].Trim();
        int power = unit.Length == 0 ? 0 : System.Array.FindIndex(s_units, each => each.Equals(unit, StringComparison.OrdinalIgnoreCase));
        if (unit.Equals("b", StringComparison.OrdinalIgnoreCase))
            power = 0;
        if (!decimal.TryParse(number, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal value) || power < 0)
            throw new SqlException(SqlState.InvalidParameterValue, $"invalid size: \"{text}\"");
        decimal factor = 1L << (10 * power);
        return value >= long.MinValue / factor && value <= long.MaxValue / factor
            ? (long)Math.Round(value * factor, MidpointRounding.AwayFromZero)
            : throw new SqlException(SqlState.NumberOutOfRange, "bigint out of range");
    }
}
