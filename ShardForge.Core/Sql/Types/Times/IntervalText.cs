using System.Globalization;
using System.Text;

namespace ShardForge.Sql.Types.Times;

/// <summary>Formats intervals in the four styles of the <c>IntervalStyle</c> setting.</summary>
internal static class IntervalText
{
    public static string Format(SqlInterval value, IntervalStyle style) => style switch
    {
        IntervalStyle.PostgresVerbose => FormatVerbose(value),
        IntervalStyle.SqlStandard => FormatStandard(value),
        IntervalStyle.Iso8601 => FormatIso(value),
        _ => FormatPostgres(value),
    };

    /// <summary>Formats as <c>1 year 2 mons -3 days +04:05:06.7</c>. A plus sign is written only after a negative field.</summary>
    private static string FormatPostgres(SqlInterval value)
    {
        StringBuilder text = new();
        bool isAfterNegative = false;
        AppendPart(text, value.Months / 12, "year", ref isAfterNegative);
        AppendPart(text, value.Months % 12, "mon", ref isAfterNegative);
        AppendPart(text, value.Days, "day", ref isAfterNegative);
        if (text.Length > 0 && value.Microseconds == 0)
            return text.ToString();
        if (text.Length > 0)
            text.Append(' ');
        if (value.Microseconds < 0)
            text.Append('-');
        else if (isAfterNegative)
            text.Append('+');
        TimeText.AppendTime(text, value.Microseconds);
        return text.ToString();
    }

    private static void AppendPart(StringBuilder text, int count, string unit, ref bool isAfterNegative)
    {
        if (count == 0)
            return;
        if (text.Length > 0)
            text.Append(' ');
        if (isAfterNegative && count > 0)
            text.Append('+');
        text.Append(CultureInfo.InvariantCulture, $"{count} {unit}").Append(count == 1 ? "" : "s");
        isAfterNegative = count < 0;
    }

    /// <summary>
    /// Formats as <c>@ 1 year 2 mons -3 days 4 hours ago</c>. If the first field is negative, all signs are flipped and "ago" is added.
    /// </summary>
    private static string FormatVerbose(SqlInterval value)
    {
        long time = value.Microseconds;
        long seconds = time % Calendar.MicrosecondsPerMinute;
        long[] parts = [value.Months / 12, value.Months % 12, value.Days, time / Calendar.MicrosecondsPerHour,
            time / Calendar.MicrosecondsPerMinute % 60];
        string[] units = ["year", "mon", "day", "hour", "min"];
        StringBuilder text = new("@");
        int sign = 0;
        for (int i = 0; i < parts.Length; i++)
        {
            if (parts[i] == 0)
                continue;
            sign = sign == 0 ? Math.Sign(parts[i]) : sign;
            text.Append(CultureInfo.InvariantCulture, $" {parts[i] * sign} {units[i]}").Append(parts[i] * sign == 1 ? "" : "s");
        }

        if (seconds != 0)
        {
            sign = sign == 0 ? Math.Sign(seconds) : sign;
            text.Append(' ').Append(seconds * sign < 0 ? "-" : "").Append(Math.Abs(seconds) / Calendar.MicrosecondsPerSecond);
            TimeText.AppendFraction(text, Math.Abs(seconds) % Calendar.MicrosecondsPerSecond);
            text.Append(Math.Abs(seconds) == Calendar.MicrosecondsPerSecond ? " sec" : " secs");
        }

        return sign == 0 ? "@ 0" : text.Append(sign < 0 ? " ago" : "").ToString();
    }

    private static string FormatStandard(SqlInterval value)
    {
        bool hasMonths = value.Months != 0;
        bool hasTime = value.Days != 0 || value.Microseconds != 0;
        bool isNegative = value.Months < 0 || value.Days < 0 || value.Microseconds < 0;
        bool isPositive = value.Months > 0 || value.Days > 0 || value.Microseconds > 0;
        if (!hasMonths && !hasTime)
            return "0";
        StringBuilder text = new();
        if ((isNegative && isPositive) || (hasMonths && hasTime))
        {
            text.Append(CultureInfo.InvariantCulture, $"{SignOf(value.Months)}{Math.Abs(value.Months / 12)}-{Math.Abs(value.Months % 12)} ")
                .Append(CultureInfo.InvariantCulture, $"{SignOf(value.Days)}{Math.Abs((long)value.Days)} {SignOf(value.Microseconds)}");
            AppendShortTime(text, value.Microseconds);
            return text.ToString();
        }

        text.Append(isNegative ? "-" : "");
        if (hasMonths)
            return text.Append(CultureInfo.InvariantCulture, $"{Math.Abs(value.Months / 12)}-{Math.Abs(value.Months % 12)}").ToString();
        if (value.Days != 0)
            text.Append(Math.Abs((long)value.Days)).Append(' ');
        AppendShortTime(text, value.Microseconds);
        return text.ToString();
    }

    private static char SignOf(long value) => value < 0 ? '-' : '+';

    private static void AppendShortTime(StringBuilder text, long microseconds)
    {
        string time = TimeText.FormatTime(microseconds);
        text.Append(time[0] == '0' ? time[1..] : time);
    }

    private static string FormatIso(SqlInterval value)
    {
        StringBuilder text = new("P");
        Append(value.Months / 12, 'Y');
        Append(value.Months % 12, 'M');
        Append(value.Days, 'D');
        long time = value.Microseconds;
        if (time != 0)
        {
            text.Append('T');
            Append(time / Calendar.MicrosecondsPerHour, 'H');
            Append(time / Calendar.MicrosecondsPerMinute % 60, 'M');
            long seconds = time % Calendar.MicrosecondsPerMinute;
            if (seconds != 0)
            {
                text.Append(seconds < 0 ? "-" : "").Append(Math.Abs(seconds) / Calendar.MicrosecondsPerSecond);
                TimeText.AppendFraction(text, Math.Abs(seconds) % Calendar.MicrosecondsPerSecond);
                text.Append('S');
            }
        }

        return text.Length == 1 ? "PT0S" : text.ToString();

        void Append(long count, char unit)
        {
            if (count != 0)
                text.Append(CultureInfo.InvariantCulture, $"{count}{unit}");
        }
    }
}
