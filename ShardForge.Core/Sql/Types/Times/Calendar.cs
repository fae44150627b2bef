using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Times;

/// <summary>Date arithmetic in the proleptic Gregorian calendar, on days and microseconds since 2000-01-01 as in PostgreSQL.</summary>
/// <remarks>
/// Years are astronomical, so year 0 is 1 BC. .NET's date types cannot be used, because their range is smaller than PostgreSQL's.
/// </remarks>
internal static class Calendar
{
    public const long MicrosecondsPerSecond = 1_000_000;
    public const long MicrosecondsPerMinute = 60 * MicrosecondsPerSecond;
    public const long MicrosecondsPerHour = 60 * MicrosecondsPerMinute;
    public const long MicrosecondsPerDay = 24 * MicrosecondsPerHour;

    /// <summary>The timestamp <c>infinity</c>. Dates use <see cref="DateInfinity"/> instead.</summary>
    public const long Infinity = long.MaxValue;
    public const long NegativeInfinity = long.MinValue;
    public const long DateInfinity = int.MaxValue;
    public const long DateNegativeInfinity = int.MinValue;

    public const int YearMin = -4713;
    public const int DateYearMax = 5_874_897;

    /// <summary>The exclusive upper limit of timestamps: midnight at the start of 294277-01-01.</summary>
    public const long TimestampEnd = 9_223_371_331_200_000_000;

    /// <summary>The earliest timestamp: midnight at the start of 4714-11-24 BC.</summary>
    public const long TimestampMin = -211_813_488_000_000_000;

    private const int DaysPer400Years = 146_097;
    private const int DaysFromYearZero = 730_425;          // from 0000-03-01 to 2000-01-01

    public static bool IsFinite(long timestamp) => timestamp is not (Infinity or NegativeInfinity);

    public static bool IsFiniteDate(long days) => days is not (DateInfinity or DateNegativeInfinity);

    public static bool IsLeapYear(long year) => year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

    public static int DaysInMonth(long year, int month) => month == 2 ? IsLeapYear(year) ? 29 : 28 : month is 4 or 6 or 9 or 11 ? 30 : 31;

    /// <summary>
    /// Converts a date to days since 2000-01-01. The computation starts each year in March, which puts the leap day at the end.
    /// </summary>
    public static long ToDays(long year, int month, int day)
    {
        if (month <= 2)
            year--;
        long era = FloorDivide(year, 400);
        long yearOfEra = year - (era * 400);
        int dayOfYear = ((153 * (month + (month > 2 ? -3 : 9))) + 2) / 5 + day - 1;
        return (era * DaysPer400Years) + (yearOfEra * 365) + (yearOfEra / 4) - (yearOfEra / 100) + dayOfYear - DaysFromYearZero;
    }

    public static (int Year, int Month, int Day) ToDate(long days)
    {
        days += DaysFromYearZero;
        long era = FloorDivide(days, DaysPer400Years);
        long dayOfEra = days - (era * DaysPer400Years);
        long yearOfEra = (dayOfEra - (dayOfEra / 1460) + (dayOfEra / 36_524) - (dayOfEra / 146_096)) / 365;
        long dayOfYear = dayOfEra - ((365 * yearOfEra) + (yearOfEra / 4) - (yearOfEra / 100));
        long month = ((5 * dayOfYear) + 2) / 153;
        int day = (int)(dayOfYear - (((153 * month) + 2) / 5) + 1);
        return ((int)(yearOfEra + (era * 400) + (month >= 10 ? 1 : 0)), (int)(month < 10 ? month + 3 : month - 9), day);
    }

    /// <summary>Returns the day of the week, where 0 is Sunday.</summary>
    public static int DayOfWeek(long days) => (int)Modulo(days + 6, 7);

    /// <summary>
    /// Returns the ISO 8601 year and week. Weeks begin on Monday, and week 1 contains the year's first Thursday, so the ISO year may differ
    /// from the calendar year.
    /// </summary>
    public static (int Year, int Week) ToIsoWeek(long days)
    {
        long thursday = days - Modulo(days + 5, 7) + 3;
        int year = ToDate(thursday).Year;
        return (year, (int)((thursday - ToDays(year, 1, 1)) / 7) + 1);
    }

    public static (long Days, long Time) Split(long timestamp)
    {
        long days = FloorDivide(timestamp, MicrosecondsPerDay);
        return (days, timestamp - (days * MicrosecondsPerDay));
    }

    public static long ToTimestamp(long days, long time)
    {
        Int128 timestamp = ((Int128)days * MicrosecondsPerDay) + time;
        return timestamp >= TimestampMin && timestamp < TimestampEnd ? (long)timestamp : throw OutOfRange("timestamp");
    }

    public static SqlException OutOfRange(string what) => new(SqlState.DateTimeOverflow, $"{what} out of range");

    /// <summary>Rounds to the given number of fractional digits of a second, half away from zero.</summary>
    public static long RoundSeconds(long microseconds, int digits)
    {
        long unit = digits switch { 0 => 1_000_000, 1 => 100_000, 2 => 10_000, 3 => 1_000, 4 => 100, 5 => 10, _ => 1 };
        return microseconds >= 0 ? (microseconds + (unit / 2)) / unit * unit : -((-microseconds + (unit / 2)) / unit * unit);
    }

    public static long FloorDivide(long dividend, long divisor) => (dividend / divisor) - (dividend % divisor < 0 ? 1 : 0);

    public static long Modulo(long dividend, long divisor) => dividend - (FloorDivide(dividend, divisor) * divisor);
}
