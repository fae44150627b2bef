using System.Globalization;

namespace ShardForge;

/// <summary>Parses and formats the durations, sizes and lists in cluster settings.</summary>
/// <remarks>Invalid text causes a <see cref="FormatException"/> whose message is meant for the user.</remarks>
internal static class SettingText
{
    public const string None = "none";

    private static readonly (string Unit, double Seconds)[] s_times = [("ms", 0.001), ("s", 1), ("m", 60), ("h", 3600), ("d", 86_400)];
    private static readonly (string Unit, long Bytes)[] s_sizes =
        [("KiB", 1L << 10), ("MiB", 1L << 20), ("GiB", 1L << 30), ("TiB", 1L << 40), ("B", 1)];

    /// <summary>
    /// Parses a duration such as <c>02:00:00</c>, <c>1.02:00:00</c> (with days), <c>90s</c>, <c>10m</c>, <c>25h</c>, <c>7d</c>.
    /// </summary>
    public static TimeSpan ParseTime(string text)
    {
        // Only the "c" format is accepted, because other formats read 25:00:00 as 25 days.
        if (TimeSpan.TryParseExact(text, "c", CultureInfo.InvariantCulture, out TimeSpan time) && text.Contains(':'))
            return time;
        foreach ((string unit, double seconds) in s_times)
        {
            if (text.EndsWith(unit, StringComparison.Ordinal)
                && double.TryParse(text.AsSpan(..^unit.Length), NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture,
                    out double count)
                && count * seconds < TimeSpan.MaxValue.TotalSeconds / 2)
                return TimeSpan.FromSeconds(count * seconds);
        }

        throw new FormatException($"'{text}' is not a duration. Write 00:10:00, with days 1.00:00:00, or 90s, 10m, 25h, 7d.");
    }

    public static string Show(TimeSpan time) => time.ToString("c", CultureInfo.InvariantCulture);

    /// <summary>Parses a size in bytes or with a unit, such as <c>64MiB</c>. Returns null for <c>none</c>.</summary>
    public static long? ParseSize(string text)
    {
        if (text == None)
            return null;
        if (long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long bytes))
            return bytes;
        foreach ((string unit, long size) in s_sizes)
        {
            if (text.EndsWith(unit, StringComparison.OrdinalIgnoreCase)
                && long.TryParse(text.AsSpan(..^unit.Length).TrimEnd(), NumberStyles.None, CultureInfo.InvariantCulture, out long count)
                && count <= long.MaxValue / size)
                return count * size;
        }

        throw new FormatException($"'{text}' is not a size. Write bytes in digits, or 512KiB, 64MiB, 10GiB; '{None}' for no limit.");
    }

    public static string Show(long? size) => size?.ToString(CultureInfo.InvariantCulture) ?? None;

    /// <summary>Splits a comma-separated list; <c>none</c> is the empty list.</summary>
    public static string[] ParseList(string text) =>
        text == None ? [] : text.Split(',', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    /// <summary>The stored form of a list, without spaces or duplicates.</summary>
    public static string NormalizeList(string text) =>
        ParseList(text).Distinct(StringComparer.Ordinal).ToArray() is { Length: > 0 } parts ? string.Join(',', parts) : None;

    /// <summary>Whether a text can name a backup store or chain. An address, which could contain credentials, cannot.</summary>
    public static bool IsName(string text) => text is { Length: > 0 and <= 100 } && text[0] != '.'
        && text.All(static letter => char.IsAsciiLetterOrDigit(letter) || letter is '-' or '_' or '.');

    public static bool ParseSwitch(string text) => text switch
    {
        "on" or "true" => true,
        "off" or "false" => false,
        _ => throw new FormatException($"'{text}' is neither on nor off."),
    };

    public static int ParseCount(string text) => int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out int count)
        ? count : throw new FormatException($"'{text}' is not a whole number.");

    public static string Show(int count) => count.ToString(CultureInfo.InvariantCulture);
}
