using System.CommandLine;
using System.Globalization;

namespace ShardForge.Cli;

/// <summary>Parses the <c>--at</c> option: an absolute time, or an age such as <c>10m</c>.</summary>
internal static class TimeOption
{
    private const double SecondsMax = 1_000 * 365.0 * 86_400;

    // Only year-first formats are accepted, because 01/02/2026 is ambiguous.
    private static readonly string[] s_forms =
    [
        "yyyy-MM-dd", "yyyy-MM-dd'T'HH:mmK", "yyyy-MM-dd HH:mmK", "yyyy-MM-dd'T'HH:mm:ss.FFFFFFFK", "yyyy-MM-dd HH:mm:ss.FFFFFFFK",
    ];

    public static Option<DateTimeOffset?> CreateOption(ToolHost host) => new("--at")
    {
        Description = "As of an earlier time: 2026-05-04T10:00:00Z, or 30s, 10m, 2h ago.",
        HelpName = "time",
        CustomParser = ArgumentParsers.As<DateTimeOffset?>(text => Parse(text, host.Console.Time)),
    };

    /// <exception cref="UsageException">The text is not a valid time.</exception>
    private static DateTimeOffset Parse(string text, TimeProvider time)
    {
        if (text.Any(char.IsLetter) && SettingText.FindTime(text) is { TotalSeconds: < SecondsMax } ago)
            return time.GetUtcNow() - ago;
        if (DateTimeOffset.TryParseExact(
            text, s_forms, CultureInfo.InvariantCulture, DateTimeStyles.AssumeLocal, out DateTimeOffset moment))
            return moment;
        throw new UsageException(
            $"'{text}' is not a valid time. Write 2026-05-04T10:00:00Z (without the Z: local time), or how long ago: 30s, 10m, 2h, 1d.");
    }
}
