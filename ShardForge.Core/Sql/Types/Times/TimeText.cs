using System.Globalization;
using System.Text;

namespace ShardForge.Sql.Types.Times;

/// <summary>Formats dates and times in ISO style. <see cref="DateTimeParser"/> parses them.</summary>
internal static class TimeText
{
    public static string FormatDate(long days)
    {
        if (!Calendar.IsFiniteDate(days))
            return days > 0 ? "infinity" : "-infinity";
        (int year, int month, int day) = Calendar.ToDate(days);
        return year > 0
            ? string.Create(CultureInfo.InvariantCulture, $"{year:D4}-{month:D2}-{day:D2}")
            : string.Create(CultureInfo.InvariantCulture, $"{1 - year:D4}-{month:D2}-{day:D2} BC");
    }

    /// <summary>Formats a time as <c>03:04:05.6</c>, without trailing zeros in the fraction.</summary>
    public static string FormatTime(long microseconds)
    {
        StringBuilder text = new(16);
        AppendTime(text, microseconds);
        return text.ToString();
    }

    /// <summary>Appends the absolute value of a time. The caller writes any sign.</summary>
    public static void AppendTime(StringBuilder text, long microseconds)
    {
        (long hours, microseconds) = (Math.Abs(microseconds / Calendar.MicrosecondsPerHour), Math.Abs(microseconds % Calendar.MicrosecondsPerHour));
        text.Append(CultureInfo.InvariantCulture, $"{hours:D2}:")
            .Append(CultureInfo.InvariantCulture, $"{microseconds / Calendar.MicrosecondsPerMinute % 60:D2}:")
            .Append(CultureInfo.InvariantCulture, $"{microseconds / Calendar.MicrosecondsPerSecond % 60:D2}");
        AppendFraction(text, microseconds % Calendar.MicrosecondsPerSecond);
    }

    public static void AppendFraction(StringBuilder text, long microseconds)
    {
        if (microseconds != 0)
            text.Append('.').Append(microseconds.ToString("D6", CultureInfo.InvariantCulture).TrimEnd('0'));
    }

    /// <summary>
    /// Formats a <c>timestamp</c> if the zone is null. Otherwise formats a <c>timestamptz</c> in the zone's local time, with its offset.
    /// </summary>
    public static string FormatTimestamp(long timestamp, SqlTimeZone? zone)
    {
        if (!Calendar.IsFinite(timestamp))
            return timestamp > 0 ? "infinity" : "-infinity";
        int offset = zone?.OffsetAt(timestamp) ?? 0;
        (long days, long time) = Calendar.Split(timestamp + (offset * Calendar.MicrosecondsPerSecond));
        (int year, int month, int day) = Calendar.ToDate(days);
        StringBuilder text = new(32);
        text.Append(CultureInfo.InvariantCulture, $"{(year > 0 ? year : 1 - year):D4}-{month:D2}-{day:D2} ");
        AppendTime(text, time);
        if (zone is not null)
            text.Append(FormatOffset(offset));
        return text.Append(year > 0 ? "" : " BC").ToString();
    }

    /// <summary>Formats a UTC offset as <c>+02</c> or <c>-03:30</c>.</summary>
    public static string FormatOffset(int secondsEast)
    {
        int seconds = Math.Abs(secondsEast);
        string text = string.Create(CultureInfo.InvariantCulture, $"{(secondsEast < 0 ? '-' : '+')}{seconds / 3600:D2}");
        if (seconds % 3600 != 0)
            text += string.Create(CultureInfo.InvariantCulture, $":{seconds / 60 % 60:D2}");
        return seconds % 60 == 0 ? text : text + string.Create(CultureInfo.InvariantCulture, $":{seconds % 60:D2}");
    }
}
