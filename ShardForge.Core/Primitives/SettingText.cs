using System.Globalization;
using System.Numerics;

namespace ShardForge;

/// <summary>Parses and formats durations, sizes and switches, wherever people type them: in files, variables and flags.</summary>
/// <remarks>Invalid text causes a <see cref="FormatException"/> whose message is meant for the user.</remarks>
internal static class SettingText
{
    public const string None = "none";

    /// <summary>The largest number before a unit. It keeps the product within the range of <see cref="decimal"/>.</summary>
    private const decimal CountMax = 1e15m;

    /// <summary>Whether a text turns a setting off. An environment variable or a flag cannot be null.</summary>
    public static bool IsNone(string? text) => text.AsSpan().Trim().Equals(None, StringComparison.OrdinalIgnoreCase);

    /// <summary>
    /// Parses a duration: <c>0</c>, <c>90s</c>, <c>1.5h</c>, <c>1h30m</c>, <c>10 min</c>, <c>02:00:00</c>, or with days <c>1.02:00:00</c>.
    /// </summary>
    public static TimeSpan ParseTime(string text) => FindTime(text) ?? throw new FormatException(FindTime($"{text}s") is not null
        ? $"'{text}' is not a duration, because it lacks a unit. Write 5s or 00:00:05 for seconds, or 10m, 25h, 7d."
        : $"'{text}' is not a duration. Write 00:10:00, with days 1.00:00:00, or 90s, 10m, 25h, 7d.");

    /// <returns>The duration, or null if the text is not a duration.</returns>
    public static TimeSpan? FindTime(string text)
    {
        ReadOnlySpan<char> rest = text.AsSpan().Trim();
        if (rest is "0")
            return TimeSpan.Zero;

        // TimeSpan.Parse reads 24:00:00 as 24 days. Only its form with four numbers, 1:00:00:00, is unambiguous.
        if (rest.Contains(':'))
        {
            return TimeSpan.TryParseExact(rest, "c", CultureInfo.InvariantCulture, out TimeSpan time)
                || (rest.Count(':') == 3 && TimeSpan.TryParse(rest, CultureInfo.InvariantCulture, out time)) ? time : null;
        }

        decimal ticks = 0;
        do
        {
            if (TakeQuantity(ref rest) is not { } part || TicksOf(part.Unit) is not { } unit)
                return null;
            ticks += part.Count * unit;
            if (ticks > TimeSpan.MaxValue.Ticks / 2)
                return null;
        }
        while (!rest.IsEmpty);
        return TimeSpan.FromTicks((long)ticks);
    }

    /// <summary>Says how a duration was read if its writer may have meant another. Otherwise it returns null.</summary>
    public static string? WarnAboutTime(string text) => text.AsSpan().Count(':') == 1 && FindTime(text) is { Ticks: > 0 } time
        ? string.Create(CultureInfo.InvariantCulture, $"'{text}' was read as hours and minutes, which is {time.TotalMinutes} minutes "
            + $"({Show(time)}). Write {time.TotalMinutes}m, or {time.TotalMinutes}s if you meant minutes and seconds.")
        : null;

    public static string Show(TimeSpan time) => time.ToString("c", CultureInfo.InvariantCulture);

    /// <summary>Parses a size as <see cref="ParseBytes"/> does. Returns null for <c>none</c>.</summary>
    public static long? ParseSize(string text) => IsNone(text) ? null : FindBytes(text, out _)
        ?? throw new FormatException($"'{text}' is not a size. Write bytes in digits, or 512KiB, 64MiB, 10GiB; '{None}' for no limit.");

    /// <summary>
    /// Parses a number of bytes, or a size such as <c>512MiB</c>, <c>1.5 GiB</c> or <c>1Gi</c>. As in Kubernetes, a unit without the i is
    /// a power of 1,000. A rate may end with <c>/s</c>.
    /// </summary>
    public static T ParseBytes<T>(string text) where T : struct, IBinaryInteger<T>, IMinMaxValue<T> => FindBytes(text, out _) switch
    {
        null => throw new FormatException($"'{text}' is not a size. Write bytes in digits, or 512KiB, 64MiB, 10GiB."),
        { } bytes when bytes > long.CreateSaturating(T.MaxValue) || bytes < long.CreateSaturating(T.MinValue) =>
            throw new FormatException($"'{text}' is out of range. The setting can hold at most {T.MaxValue:N0} bytes."),
        { } bytes => T.CreateChecked(bytes),
    };

    /// <summary>
    /// Says how a size was read if its unit means a power of 1,024 elsewhere, as MB does in SQL. Otherwise it returns null.
    /// </summary>
    public static string? WarnAboutSize(string text) => FindBytes(text, out bool isDecimal) is > 0 and var bytes && isDecimal
        ? string.Create(CultureInfo.InvariantCulture,
            $"'{text}' was read as {bytes:N0} bytes, because its unit is a power of 1,000. Write KiB, MiB or GiB for powers of 1,024.")
        : null;

    public static string Show(long? size) => size?.ToString(CultureInfo.InvariantCulture) ?? None;

    /// <summary>Says how a path was read if it begins like one that only a shell understands. Otherwise it returns null.</summary>
    public static string? WarnAboutPath(string? path) => path is ['~' or '$' or '%' or '"' or '\'' or ' ', ..]
        ? $"'{path}' was read as a relative path, which is {Path.Join(Environment.CurrentDirectory, path)}. Nothing expands ~ and "
            + "variables here, or removes quotes and spaces. Write the full path, and move what is already there."
        : null;

    /// <summary>Throws for a path that <see cref="WarnAboutPath"/> doubts, unless it is in use: its data must still be found.</summary>
    public static void RefuseDoubtfulPath(string setting, string path, Func<string, bool> isInUse)
    {
        if (WarnAboutPath(path) is not null && Path.GetFullPath(path) is var full && !isInUse(Path.TrimEndingDirectorySeparator(full)))
        {
            throw new ConfigurationException(setting, $"{setting} '{path}' would be the new directory {full}, because nothing expands ~ "
                + "and variables here, or removes quotes and spaces. Write the full path. If the directory is to have this name, create "
                + "it first. Nothing was opened or changed.");
        }
    }

    /// <summary>Splits the stored form of a list; <c>none</c> is the empty list.</summary>
    public static string[] ParseList(string text) =>
        text == None ? [] : text.Split(',', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    /// <summary>Whether a text can name a backup store or chain. An address, which could contain credentials, cannot.</summary>
    public static bool IsName(string text) => text is { Length: > 0 and <= 100 } && text[0] != '.'
        && text.All(static letter => char.IsAsciiLetterOrDigit(letter) || letter is '-' or '_' or '.');

    public static bool ParseSwitch(string text) => text.Trim().ToUpperInvariant() switch
    {
        "ON" or "TRUE" or "YES" or "1" => true,
        "OFF" or "FALSE" or "NO" or "0" => false,
        _ => throw new FormatException($"'{text}' is neither true nor false. You can also write on or off."),
    };

    public static int ParseCount(string text) => int.TryParse(text, NumberStyles.Integer, CultureInfo.InvariantCulture, out int count)
        ? count : throw new FormatException($"'{text}' is not a whole number in the range of the setting.");

    public static string Show(int count) => count.ToString(CultureInfo.InvariantCulture);

    // M is refused, because a retention of 6M that is meant as months would delete the backups.
    private static long? TicksOf(string unit) => unit == "M" ? null : unit.ToUpperInvariant() switch
    {
        "MS" or "MSEC" or "MILLISECOND" or "MILLISECONDS" => TimeSpan.TicksPerMillisecond,
        "S" or "SEC" or "SECS" or "SECOND" or "SECONDS" => TimeSpan.TicksPerSecond,
        "M" or "MIN" or "MINS" or "MINUTE" or "MINUTES" => TimeSpan.TicksPerMinute,
        "H" or "HR" or "HRS" or "HOUR" or "HOURS" => TimeSpan.TicksPerHour,
        "D" or "DAY" or "DAYS" => TimeSpan.TicksPerDay,
        "W" or "WEEK" or "WEEKS" => 7 * TimeSpan.TicksPerDay,
        _ => null,
    };

    private static long? FindBytes(string text, out bool isDecimal)
    {
        isDecimal = false;
        ReadOnlySpan<char> rest = text.AsSpan().Trim();
        if (long.TryParse(rest, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long plain))
            return plain;
        if (TakeQuantity(ref rest) is not { } size || rest is not ("" or "/s"))
            return null;
        string unit = size.Unit.ToUpperInvariant();
        if (unit is "B")
            return decimal.IsInteger(size.Count) ? (long)size.Count : null;
        int power = unit is [var prefix, .. "" or "B" or "I" or "IB"] ? "KMGT".IndexOf(prefix, StringComparison.Ordinal) + 1 : 0;
        isDecimal = !unit.Contains('I', StringComparison.Ordinal);
        decimal bytes = size.Count * (long)Math.Pow(isDecimal ? 1000 : 1024, power);
        return power > 0 && bytes <= long.MaxValue ? (long)bytes : null;
    }

    /// <summary>Takes a number and the letters after it from the start of a text, with the white space around them.</summary>
    private static (decimal Count, string Unit)? TakeQuantity(ref ReadOnlySpan<char> text)
    {
        int letters = 0;
        if (!decimal.TryParsePartial(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out decimal count, out int digits)
            || count > CountMax || text[digits..].StartsWith('.'))
            return null;
        text = text[digits..].TrimStart();
        while (letters < text.Length && char.IsAsciiLetter(text[letters]))
            letters++;
        string unit = text[..letters].ToString();
        text = text[letters..].TrimStart();
        return (count, unit);
    }
}
