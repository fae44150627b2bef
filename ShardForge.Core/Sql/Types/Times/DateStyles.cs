using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Types.Times;

internal enum DateStyle
{
    Iso,
    Sql,
    Postgres,
    German,
}

/// <summary>Formats dates and timestamps according to the <c>DateStyle</c> setting.</summary>
/// <remarks><code>
/// SQL   12/17/1997 07:37:16 PST      German   17.12.1997 07:37:16 PST      Postgres   Wed Dec 17 07:37:16 1997 PST
/// </code></remarks>
internal static class DateStyles
{
    public static string FormatDate(long days, EvaluationContext context) =>
        context.DateStyle == DateStyle.Iso || !Calendar.IsFiniteDate(days)
            ? TimeText.FormatDate(days) : Format(days, clock: null, zone: "", context);

    public static string FormatTimestamp(long timestamp, SqlTimeZone? zone, EvaluationContext context)
    {
        if (context.DateStyle == DateStyle.Iso || !Calendar.IsFinite(timestamp))
            return TimeText.FormatTimestamp(timestamp, zone);
        (long days, long time) = Calendar.Split(zone?.ToLocal(timestamp) ?? timestamp);
        return Format(days, " " + TimeText.FormatTime(time), zone is null ? "" : " " + zone.AbbreviationAt(timestamp), context);
    }

    private static string Format(long days, string? clock, string zone, EvaluationContext context)
    {
        (int year, int month, int day) = Calendar.ToDate(days);
        bool hasNames = context.DateStyle == DateStyle.Postgres && clock is not null;
        string[] parts = [hasNames ? TimeTemplate.Months[month - 1][..3] : $"{month:D2}", $"{day:D2}"];
        if (context.DateOrder == DateOrder.DayMonthYear || context.DateStyle == DateStyle.German)
            Array.Reverse(parts);
        string shownYear = $"{(year > 0 ? year : 1 - year):D4}";
        char sign = context.DateStyle switch { DateStyle.Sql => '/', DateStyle.German => '.', _ => '-' };
        string text = hasNames ? $"{TimeTemplate.Days[Calendar.DayOfWeek(days)][..3]} {parts[0]} {parts[1]}{clock} {shownYear}"
            : string.Join(sign, parts[0], parts[1], shownYear) + clock;
        return text + zone + (year > 0 ? "" : " BC");
    }

    /// <summary>
    /// Returns the canonical form of a new <c>DateStyle</c> value, such as <c>ISO, MDY</c>. If <paramref name="value"/> omits the style or
    /// the field order, that part is taken from <paramref name="current"/>.
    /// </summary>
    public static string Normalize(string value, string current)
    {
        (string? style, string? order) = (null, null);
        foreach (string word in value.ToUpperInvariant().Split([',', ' '], StringSplitOptions.RemoveEmptyEntries))
        {
            (style, order) = word switch
            {
                "ISO" or "SQL" => (word, order),
                "POSTGRES" => ("Postgres", order),
                "GERMAN" => ("German", order ?? "DMY"),
                "DMY" or "EURO" or "EUROPEAN" => (style, "DMY"),
                "MDY" or "US" or "NONEURO" or "NONEUROPEAN" => (style, "MDY"),
                "YMD" => (style, word),
                _ => throw new SqlException(SqlState.InvalidParameterValue, $"invalid value for parameter \"DateStyle\": \"{value}\""),
            };
        }

        return $"{style ?? current.Split(',')[0]}, {order ?? current[^3..]}";
    }
}
