using System.Diagnostics.CodeAnalysis;
using System.Globalization;

namespace ShardForge.Cli;

/// <summary>Formats numbers and times for table cells, independently of the culture.</summary>
internal static class Cell
{
    /// <summary>Users' texts may contain line breaks, tabs and a terminal's escape sequences, which become spaces.</summary>
    [return: NotNullIfNotNull(nameof(text))]
    public static string? Text(string? text) =>
        text is null ? null : string.Concat(text.Select(static letter => char.IsControl(letter) ? ' ' : letter));

    public static string? Of(long? number) => number?.ToString(CultureInfo.InvariantCulture);

    public static string? Of(double? number) => number?.ToString("0.###", CultureInfo.InvariantCulture);

    public static string Of(TimeSpan age) =>
        TimeSpan.FromSeconds(Math.Max(0, (long)age.TotalSeconds)).ToString("c", CultureInfo.InvariantCulture);

    public static string Of(bool isSo) => isSo ? "yes" : "no";

    public static string? Of(DateTimeOffset? time) =>
        time?.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);
}
