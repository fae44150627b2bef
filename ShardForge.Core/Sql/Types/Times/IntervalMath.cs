using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Types.Times;

/// <summary>Interval arithmetic. Months, days and microseconds stay separate until the interval is applied to a date.</summary>
internal static class IntervalMath
{
    public const int DaysPerMonth = 30;

    private const double SecondsPerDay = 86_400;

    /// <summary>Returns the length used to compare intervals, counting a month as 30 days and a day as 24 hours.</summary>
    public static Int128 ToMicroseconds(SqlInterval value) =>
        value.Microseconds + (((Int128)value.Days + ((Int128)value.Months * DaysPerMonth)) * Calendar.MicrosecondsPerDay);

    public static int Compare(SqlInterval left, SqlInterval right) => ToMicroseconds(left).CompareTo(ToMicroseconds(right));

    public static SqlInterval Add(SqlInterval left, SqlInterval right)
    {
        try
        {
            return checked(new SqlInterval(left.Microseconds + right.Microseconds, left.Days + right.Days, left.Months + right.Months));
        }
        catch (OverflowException)
        {
            throw Calendar.OutOfRange("interval");
        }
    }

    public static SqlInterval Negate(SqlInterval value)
    {
        try
        {
            return checked(new SqlInterval(-value.Microseconds, -value.Days, -value.Months));
        }
        catch (OverflowException)
        {
            throw Calendar.OutOfRange("interval");
        }
    }

    /// <summary>
    /// Multiplies an interval. Fractional months spill into days, and fractional days into time: half of <c>1 month</c> is <c>15 days</c>.
    /// </summary>
    public static SqlInterval Multiply(SqlInterval value, double factor) =>
        Scale(value.Months * factor, value.Days * factor, value.Microseconds * factor);

    public static SqlInterval Divide(SqlInterval value, double divisor) => divisor == 0
        ? throw new SqlException(SqlState.DivisionByZero, "division by zero")
        : Scale(value.Months / divisor, value.Days / divisor, value.Microseconds / divisor);

    private static SqlInterval Scale(double months, double days, double microseconds)
    {
        if (months is not (>= int.MinValue and <= int.MaxValue) || days is not (>= int.MinValue and <= int.MaxValue))
            throw Calendar.OutOfRange("interval");
        int wholeMonths = (int)months;
        long wholeDays = (int)days;
        double restDays = RoundToMicros((months - wholeMonths) * DaysPerMonth);
        double restSeconds = RoundToMicros((days - wholeDays + restDays - (int)restDays) * SecondsPerDay);
        if (Math.Abs(restSeconds) >= SecondsPerDay)
        {
            wholeDays += (int)(restSeconds / SecondsPerDay);
            restSeconds -= (int)(restSeconds / SecondsPerDay) * SecondsPerDay;
        }

        double time = Math.Round(microseconds + (restSeconds * 1_000_000));
        wholeDays += (int)restDays;
        return Math.Abs(time) < long.MaxValue && wholeDays is >= int.MinValue and <= int.MaxValue
            ? new SqlInterval((long)time, (int)wholeDays, wholeMonths)
            : throw Calendar.OutOfRange("interval");
    }

    private static double RoundToMicros(double value) => Math.Round(value * 1_000_000) / 1_000_000;

    // ---- with timestamps

    /// <summary>
    /// Adds the months, then the days, then the time. Adding months clamps the day: January 31 plus 1 month is the last day of February.
    /// </summary>
    public static long AddTo(long timestamp, SqlInterval value)
    {
        if (!Calendar.IsFinite(timestamp))
            return timestamp;
        (long days, long time) = Calendar.Split(timestamp);
        Int128 sum = ((Int128)(AddMonths(days, value.Months) + value.Days) * Calendar.MicrosecondsPerDay) + time + value.Microseconds;
        return sum >= Calendar.TimestampMin && sum < Calendar.TimestampEnd ? (long)sum : throw Calendar.OutOfRange("timestamp");
    }

    /// <summary>
    /// Adds an interval to a <c>timestamptz</c>. Months and days are added in local time, because a day is not always 24 hours long.
    /// </summary>
    public static long AddTo(long timestamp, SqlInterval value, SqlTimeZone zone)
    {
        if (!Calendar.IsFinite(timestamp))
            return timestamp;

        // Convert back after each step. If adding the months lands in a daylight saving gap, the days are added to the time after the gap.
        if (value.Months != 0)
            timestamp = zone.ToUtc(AddTo(zone.ToLocal(timestamp), new SqlInterval(0, 0, value.Months)));
        if (value.Days != 0)
            timestamp = zone.ToUtc(AddTo(zone.ToLocal(timestamp), new SqlInterval(0, value.Days, 0)));
        return AddTo(timestamp, new SqlInterval(value.Microseconds, 0, 0));
    }

    public static long AddMonths(long days, int months)
    {
        if (months == 0)
            return days;
        (int year, int month, int day) = Calendar.ToDate(days);
        long total = ((long)year * 12) + month - 1 + months;
        year = (int)Calendar.FloorDivide(total, 12);
        month = (int)Calendar.Modulo(total, 12) + 1;
        return Calendar.ToDays(year, month, Math.Min(day, Calendar.DaysInMonth(year, month)));
    }

    public static SqlInterval Subtract(long left, long right)
    {
        if (!Calendar.IsFinite(left) || !Calendar.IsFinite(right))
            throw new SqlException(SqlState.DateTimeOverflow, "cannot subtract infinite timestamps");
        long difference = left - right;
        if (difference != (Int128)left - right)
            throw new SqlException(SqlState.DateTimeOverflow, "interval out of range");
        return new SqlInterval(difference % Calendar.MicrosecondsPerDay, (int)(difference / Calendar.MicrosecondsPerDay), 0);
    }

    /// <summary>Implements <c>age</c>: the difference in whole calendar months, plus the remaining days and time.</summary>
    public static SqlInterval Age(long left, long right)
    {
        if (!Calendar.IsFinite(left) || !Calendar.IsFinite(right))
            throw Calendar.OutOfRange("timestamp");
        return left < right ? Negate(AgeOfLater(right, left)) : AgeOfLater(left, right);
    }

    /// <summary>Subtracts field by field. A negative day count borrows one month, with the length of the earlier date's month.</summary>
    private static SqlInterval AgeOfLater(long later, long earlier)
    {
        (long laterDays, long laterTime) = Calendar.Split(later);
        (long earlierDays, long earlierTime) = Calendar.Split(earlier);
        (int laterYear, int laterMonth, int laterDay) = Calendar.ToDate(laterDays);
        (int earlierYear, int earlierMonth, int earlierDay) = Calendar.ToDate(earlierDays);
        int months = ((laterYear - earlierYear) * 12) + laterMonth - earlierMonth;
        int days = laterDay - earlierDay;
        long time = laterTime - earlierTime;
        if (time < 0)
        {
            time += Calendar.MicrosecondsPerDay;
            days--;
        }

        if (days < 0)
        {
            days += Calendar.DaysInMonth(earlierYear, earlierMonth);
            months--;
        }

        return new SqlInterval(time, days, months);
    }

    /// <summary>Implements <c>justify_hours</c>, which turns each 24 hours into a day.</summary>
    public static SqlInterval JustifyHours(SqlInterval value)
    {
        long days = value.Days + (value.Microseconds / Calendar.MicrosecondsPerDay);
        long time = value.Microseconds % Calendar.MicrosecondsPerDay;
        if (days > 0 && time < 0)
            (days, time) = (days - 1, time + Calendar.MicrosecondsPerDay);
        else if (days < 0 && time > 0)
            (days, time) = (days + 1, time - Calendar.MicrosecondsPerDay);
        return days == (int)days ? value with { Microseconds = time, Days = (int)days } : throw Calendar.OutOfRange("interval");
    }

    /// <summary>Implements <c>justify_days</c>, which turns each 30 days into a month.</summary>
    public static SqlInterval JustifyDays(SqlInterval value)
    {
        long months = (long)value.Months + (value.Days / DaysPerMonth);
        int days = value.Days % DaysPerMonth;
        if (months > 0 && days < 0)
            (months, days) = (months - 1, days + DaysPerMonth);
        else if (months < 0 && days > 0)
            (months, days) = (months + 1, days - DaysPerMonth);
        return value with { Months = ToMonths(months), Days = days };
    }

    /// <summary>
    /// Implements <c>justify_interval</c>, which carries hours into days and days into months, and gives all parts the same sign.
    /// </summary>
    public static SqlInterval Justify(SqlInterval value)
    {
        Int128 all = ToMicroseconds(value);
        Int128 days = all / Calendar.MicrosecondsPerDay;
        return new SqlInterval((long)(all % Calendar.MicrosecondsPerDay), (int)(days % DaysPerMonth), ToMonths(days / DaysPerMonth));
    }

    private static int ToMonths(Int128 count) =>
        count >= int.MinValue && count <= int.MaxValue ? (int)count : throw Calendar.OutOfRange("interval");

    // ---- fields

    /// <summary>
    /// Applies an interval's type modifier by dropping the smaller fields: <c>interval hour to minute</c> keeps no seconds.
    /// </summary>
    public static SqlInterval Fit(SqlInterval value, IntervalFields fields, int precision)
    {
        bool hasAll = ((int)fields & 0x7FFF) == 0x7FFF;
        if (!hasAll && !fields.HasFlag(IntervalFields.Second))
        {
            long unit = fields.HasFlag(IntervalFields.Minute) ? Calendar.MicrosecondsPerMinute : Calendar.MicrosecondsPerHour;
            bool keepsTime = (fields & (IntervalFields.Hour | IntervalFields.Minute)) != IntervalFields.All;
            value = value with { Microseconds = keepsTime ? value.Microseconds / unit * unit : 0 };
            if ((fields & ~(IntervalFields.Year | IntervalFields.Month)) == IntervalFields.All)
                value = value with { Days = 0, Months = fields == IntervalFields.Year ? value.Months / 12 * 12 : value.Months };
        }

        return precision > 6 ? value : value with { Microseconds = Calendar.RoundSeconds(value.Microseconds, precision) };
    }

    public static string FormatModifier(IntervalFields fields, int precision)
    {
        string text = "";
        if (((int)fields & 0x7FFF) != 0x7FFF)
        {
            IntervalFields[] all = [IntervalFields.Year, IntervalFields.Month, IntervalFields.Day, IntervalFields.Hour,
                IntervalFields.Minute, IntervalFields.Second];
            string[] kept = [.. all.Where(field => fields.HasFlag(field)).Select(field => field.ToString().ToLowerInvariant())];
            text = kept.Length == 1 ? $" {kept[0]}" : $" {kept[0]} to {kept[^1]}";
        }

        return precision > 6 ? text : $"{text}({precision})";
    }
}
