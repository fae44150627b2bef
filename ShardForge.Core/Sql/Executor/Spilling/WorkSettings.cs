using System.Globalization;
using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>Reads <c>work_mem</c>, <c>hash_mem_multiplier</c> and <c>temp_file_limit</c>.</summary>
internal static class WorkSettings
{
    private const long WorkBytesDefault = 64L * 1024 * 1024;

    public static long WorkBytesOf(SessionSettings? settings) => Parse(settings?.Find("work_mem")) ?? WorkBytesDefault;

    public static double HashMultiplierOf(SessionSettings? settings) =>
        double.TryParse(settings?.Find("hash_mem_multiplier"), CultureInfo.InvariantCulture, out double times) && times >= 1 ? times : 2;

    public static long FileBytesMaxOf(SessionSettings? settings) => Parse(settings?.Find("temp_file_limit")) ?? long.MaxValue;

    /// <summary>
    /// Parses a size such as <c>64MB</c>, where the default unit is kB. Returns null if the setting is missing or negative.
    /// </summary>
    private static long? Parse(string? text)
    {
        ReadOnlySpan<char> number = text.AsSpan().TrimEnd("kMGTB ");
        if (!double.TryParse(number, NumberStyles.Float, CultureInfo.InvariantCulture, out double value) || value < 0)
            return null;
        int shift = text.AsSpan(number.Length).Trim() switch { "B" => 0, "MB" => 20, "GB" => 30, "TB" => 40, _ => 10 };
        return (long)(value * (1L << shift));
    }
}
