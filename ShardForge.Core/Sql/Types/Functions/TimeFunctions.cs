using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The date and time functions and operators (section 9.9 of PostgreSQL's manual). For EXTRACT and <c>date_trunc</c>, see
/// <see cref="TimeFields"/>.
/// </summary>
internal static class TimeFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddDates(catalog);
        AddIntervals(catalog);
        AddTimestamps(catalog);
        AddTimes(catalog);
        AddClocks(catalog);
        AddMakers(catalog);
        AddZones(catalog);
        AddTemplates(catalog);
        TimeFields.AddTo(catalog);
    }

    // ---- operators

    private static void AddDates(FunctionCatalog catalog)
    {
        FunctionBody addDays = static (arguments, _) => AddDays(arguments[0].Integer, arguments[1].Integer);
        catalog.AddOperator("+(date, int4) date", addDays);
        catalog.AddOperator("+(int4, date) date", static (arguments, _) => AddDays(arguments[1].Integer, arguments[0].Integer));
        catalog.AddOperator("-(date, int4) date", static (arguments, _) => AddDays(arguments[0].Integer, -arguments[1].Integer));
        catalog.AddOperator("-(date, date) int4", static (arguments, _) =>
            Calendar.IsFiniteDate(arguments[0].Integer) && Calendar.IsFiniteDate(arguments[1].Integer)
                ? SqlValue.From(arguments[0].Integer - arguments[1].Integer)
                : throw new SqlException(SqlState.DateTimeOverflow, "cannot subtract infinite dates"));
        catalog.AddOperator("+(date, time) timestamp", static (arguments, _) => At(arguments[0].Integer, arguments[1].Integer));
        catalog.AddOperator("+(time, date) timestamp", static (arguments, _) => At(arguments[1].Integer, arguments[0].Integer));
        catalog.Add("timestamptz(date, timetz) timestamptz", static (arguments, _) => At(arguments[0].Integer, arguments[1].TimeWithZone));
        catalog.Add("timestamptz(date, time) timestamptz", static (arguments, context) =>
            SqlValue.From(context.TimeZone.ToUtc(At(arguments[0].Integer, arguments[1].Integer).Integer)), Volatility.Stable);
        catalog.AddOperator("+(date, timetz) timestamptz", static (arguments, _) => At(arguments[0].Integer, arguments[1].TimeWithZone));
        catalog.AddOperator("+(timetz, date) timestamptz", static (arguments, _) => At(arguments[1].Integer, arguments[0].TimeWithZone));
        catalog.AddOperator("+(date, interval) timestamp",
            static (arguments, _) => Add(Casts.ToTimestamp(arguments[0].Integer), arguments[1].Interval));
        catalog.AddOperator("+(interval, date) timestamp",
            static (arguments, _) => Add(Casts.ToTimestamp(arguments[1].Integer), arguments[0].Interval));
        catalog.AddOperator("-(date, interval) timestamp", static (arguments, _) =>
            Add(Casts.ToTimestamp(arguments[0].Integer), IntervalMath.Negate(arguments[1].Interval)));
    }

    private static SqlValue AddDays(long date, long days)
    {
        if (!Calendar.IsFiniteDate(date))
            return SqlValue.From(date);
        long sum = date + days;
        return sum >= Calendar.TimestampMin / Calendar.MicrosecondsPerDay && sum < int.MaxValue - 2_451_545
            ? SqlValue.From(sum)
            : throw Calendar.OutOfRange("date");
    }

    private static SqlValue At(long date, long time) => SqlValue.From(
        Calendar.IsFiniteDate(date) ? Calendar.ToTimestamp(date, time) : Casts.ToTimestamp(date));

    private static SqlValue At(long date, TimeWithZone time) =>
        At(date, time.Microseconds + (time.SecondsWest * Calendar.MicrosecondsPerSecond));

    private static SqlValue Add(long timestamp, SqlInterval interval) => SqlValue.From(IntervalMath.AddTo(timestamp, interval));

    private static void AddIntervals(FunctionCatalog catalog)
    {
        catalog.AddOperator("-(interval) interval", static (arguments, _) => SqlValue.From(IntervalMath.Negate(arguments[0].Interval)));
        catalog.AddOperator("+(interval, interval) interval", static (arguments, _) =>
            SqlValue.From(IntervalMath.Add(arguments[0].Interval, arguments[1].Interval)));
        catalog.AddOperator("-(interval, interval) interval", static (arguments, _) =>
            SqlValue.From(IntervalMath.Add(arguments[0].Interval, IntervalMath.Negate(arguments[1].Interval))));
        catalog.AddOperator("*(interval, float8) interval", static (arguments, _) =>
            SqlValue.From(IntervalMath.Multiply(arguments[0].Interval, arguments[1].Float)));
        catalog.AddOperator("*(float8, interval) interval", static (arguments, _) =>
            SqlValue.From(IntervalMath.Multiply(arguments[1].Interval, arguments[0].Float)));
        catalog.AddOperator("/(interval, float8) interval", static (arguments, _) =>
            SqlValue.From(IntervalMath.Divide(arguments[0].Interval, arguments[1].Float)));
        catalog.Add("justify_days(interval) interval",
            static (arguments, _) => SqlValue.From(IntervalMath.JustifyDays(arguments[0].Interval)));
        catalog.Add("justify_hours(interval) interval",
            static (arguments, _) => SqlValue.From(IntervalMath.JustifyHours(arguments[0].Interval)));
        catalog.Add("justify_interval(interval) interval",
            static (arguments, _) => SqlValue.From(IntervalMath.Justify(arguments[0].Interval)));
        catalog.Add("isfinite(interval) bool", static (_, _) => SqlValue.From(true));
    }

    private static void AddTimestamps(FunctionCatalog catalog)
    {
        catalog.AddOperator("+(timestamp, interval) timestamp", static (arguments, _) => Add(arguments[0].Integer, arguments[1].Interval));
        catalog.AddOperator("+(interval, timestamp) timestamp", static (arguments, _) => Add(arguments[1].Integer, arguments[0].Interval));
        catalog.AddOperator("-(timestamp, interval) timestamp",
            static (arguments, _) => Add(arguments[0].Integer, IntervalMath.Negate(arguments[1].Interval)));
        catalog.AddOperator("+(timestamptz, interval) timestamptz", static (arguments, context) =>
            SqlValue.From(IntervalMath.AddTo(arguments[0].Integer, arguments[1].Interval, context.TimeZone)), Volatility.Stable);
        foreach ((string name, bool subtracts) in ((string, bool)[])[("date_add", false), ("date_subtract", true)])
        {
            FunctionBody body = (arguments, context) => SqlValue.From(IntervalMath.AddTo(arguments[0].Integer,
                subtracts ? IntervalMath.Negate(arguments[1].Interval) : arguments[1].Interval,
                arguments is [_, _, var zone] ? SqlTimeZone.Find(zone.Text) : context.TimeZone));
            catalog.Add($"{name}(timestamptz, interval) timestamptz", body, Volatility.Stable);
            catalog.Add($"{name}(timestamptz, interval, text) timestamptz", body);
        }

        catalog.AddOperator("+(interval, timestamptz) timestamptz", static (arguments, context) =>
            SqlValue.From(IntervalMath.AddTo(arguments[1].Integer, arguments[0].Interval, context.TimeZone)), Volatility.Stable);
        catalog.AddOperator("-(timestamptz, interval) timestamptz", static (arguments, context) =>
            SqlValue.From(
                IntervalMath.AddTo(arguments[0].Integer, IntervalMath.Negate(arguments[1].Interval), context.TimeZone)), Volatility.Stable);
        foreach (string type in new[] { "timestamp", "timestamptz" })
        {
            catalog.AddOperator($"-({type}, {type}) interval", static (arguments, _) =>
                SqlValue.From(IntervalMath.Subtract(arguments[0].Integer, arguments[1].Integer)));
            catalog.Add($"isfinite({type}) bool", static (arguments, _) => SqlValue.From(Calendar.IsFinite(arguments[0].Integer)));
        }

        catalog.Add("isfinite(date) bool", static (arguments, _) => SqlValue.From(Calendar.IsFiniteDate(arguments[0].Integer)));
        catalog.Add("age(timestamp, timestamp) interval",
            static (arguments, _) => SqlValue.From(IntervalMath.Age(arguments[0].Integer, arguments[1].Integer)));
        catalog.Add("age(timestamptz, timestamptz) interval", static (arguments, context) =>
            SqlValue.From(
                IntervalMath.Age(context.TimeZone.ToLocal(arguments[0].Integer),
                    context.TimeZone.ToLocal(arguments[1].Integer))), Volatility.Stable);
        catalog.Add("age(timestamp) interval", static (arguments, context) =>
            SqlValue.From(IntervalMath.Age(Today(context), arguments[0].Integer)), Volatility.Stable);
        catalog.Add("age(timestamptz) interval", static (arguments, context) =>
            SqlValue.From(IntervalMath.Age(Today(context), context.TimeZone.ToLocal(arguments[0].Integer))), Volatility.Stable);
        TimeOverlaps.AddTo(catalog);
    }

    public static long Today(EvaluationContext context) =>
        Calendar.Split(context.TimeZone.ToLocal(context.TransactionStart)).Days * Calendar.MicrosecondsPerDay;

    private static void AddTimes(FunctionCatalog catalog)
    {
        catalog.AddOperator("-(time, time) interval", static (arguments, _) =>
            SqlValue.From(new SqlInterval(arguments[0].Integer - arguments[1].Integer, 0, 0)));
        catalog.AddOperator("+(time, interval) time",
            static (arguments, _) => AddWrapping(arguments[0].Integer, arguments[1].Interval.Microseconds));
        catalog.AddOperator("+(interval, time) time",
            static (arguments, _) => AddWrapping(arguments[1].Integer, arguments[0].Interval.Microseconds));
        catalog.AddOperator("-(time, interval) time",
            static (arguments, _) => AddWrapping(arguments[0].Integer, -arguments[1].Interval.Microseconds));
        catalog.AddOperator("+(timetz, interval) timetz",
            static (arguments, _) => AddWrapping(arguments[0].TimeWithZone, arguments[1].Interval.Microseconds));
        catalog.AddOperator("+(interval, timetz) timetz",
            static (arguments, _) => AddWrapping(arguments[1].TimeWithZone, arguments[0].Interval.Microseconds));
        catalog.AddOperator("-(timetz, interval) timetz",
            static (arguments, _) => AddWrapping(arguments[0].TimeWithZone, -arguments[1].Interval.Microseconds));
    }

    /// <summary>Adds microseconds to a time of day, wrapping around at midnight.</summary>
    public static SqlValue AddWrapping(long time, long microseconds) =>
        SqlValue.From(Calendar.Modulo(time + (microseconds % Calendar.MicrosecondsPerDay), Calendar.MicrosecondsPerDay));

    private static SqlValue AddWrapping(TimeWithZone time, long microseconds) =>
        SqlValue.From(time with { Microseconds = AddWrapping(time.Microseconds, microseconds).Integer });

    // ---- current time

    private static void AddClocks(FunctionCatalog catalog)
    {
        catalog.Add("now() timestamptz", static (_, context) => SqlValue.From(context.TransactionStart), Volatility.Stable);
        catalog.Add("transaction_timestamp() timestamptz", static (_, context) => SqlValue.From(context.TransactionStart),
            Volatility.Stable);
        catalog.Add("statement_timestamp() timestamptz", static (_, context) => SqlValue.From(context.StatementStart), Volatility.Stable);
        catalog.Add("clock_timestamp() timestamptz", static (_, context) => SqlValue.From(ToTimestamp(context.Clock.GetUtcNow())),
            Volatility.Volatile);
        catalog.Add("timeofday() text", static (_, context) => SqlValue.From(TimeTemplate.Format(
            ToTimestamp(context.Clock.GetUtcNow()), context.TimeZone, "Dy Mon DD HH24:MI:SS.US YYYY TZ")), Volatility.Volatile);
        catalog.Add("to_timestamp(float8) timestamptz", static (arguments, _) => FromUnixTime(arguments[0].Float));
    }

    /// <summary>Converts a time to microseconds since 2000-01-01 UTC.</summary>
    public static long ToTimestamp(DateTimeOffset time) =>
        (time.UtcTicks - new DateTime(2000, 1, 1, 0, 0, 0, DateTimeKind.Utc).Ticks) / TimeSpan.TicksPerMicrosecond;

    private static SqlValue FromUnixTime(double seconds)
    {
        if (double.IsNaN(seconds))
            throw new SqlException(SqlState.DateTimeOverflow, "timestamp cannot be NaN");
        if (double.IsInfinity(seconds))
            return SqlValue.From(seconds > 0 ? Calendar.Infinity : Calendar.NegativeInfinity);
        double microseconds = Math.Round((seconds - TimeFields.SecondsFrom1970To2000) * Calendar.MicrosecondsPerSecond);
        return microseconds is >= Calendar.TimestampMin and < Calendar.TimestampEnd
            ? SqlValue.From((long)microseconds)
            : throw new SqlException(SqlState.DateTimeOverflow, $"timestamp out of range: \"{FloatFormat.ToText(seconds)}\"");
    }

    // ---- constructors

    private static void AddMakers(FunctionCatalog catalog)
    {
        catalog.Add("make_date(year int4, month int4, day int4) date", static (arguments, _) => SqlValue.From(MakeDate(arguments)));
        catalog.Add("make_time(hour int4, min int4, sec float8) time", static (arguments, _) => SqlValue.From(MakeTime(arguments)));
        catalog.Add("make_timestamp(year int4, month int4, mday int4, hour int4, min int4, sec float8) timestamp", static (arguments, _) =>
            SqlValue.From(Calendar.ToTimestamp(MakeDate(arguments), MakeTime(arguments[3..]))));
        catalog.Add("make_timestamptz(year int4, month int4, mday int4, hour int4, min int4, sec float8) timestamptz",
            static (arguments, context) =>
            SqlValue.From(context.TimeZone.ToUtc(Calendar.ToTimestamp(MakeDate(arguments), MakeTime(arguments[3..])))), Volatility.Stable);
        catalog.Add("make_timestamptz(year int4, month int4, mday int4, hour int4, min int4, sec float8, timezone text) timestamptz",
            static (arguments, _) =>
            SqlValue.From(
                SqlTimeZone.FindByOffsetOrName(arguments[6].Text).ToUtc(
                    Calendar.ToTimestamp(MakeDate(arguments), MakeTime(arguments[3..])))), Volatility.Stable);
        catalog.Add("make_interval(years int4 = 0, months int4 = 0, weeks int4 = 0, days int4 = 0, hours int4 = 0, mins int4 = 0, "
            + "secs float8 = 0) interval",
            static (arguments, _) => MakeInterval(arguments));
    }

    private static long MakeDate(ReadOnlySpan<SqlValue> arguments)
    {
        (long year, long month, long day) = (arguments[0].Integer, arguments[1].Integer, arguments[2].Integer);
        long astronomical = year < 0 ? year + 1 : year;
        bool exists = year != 0 && month is >= 1 and <= 12 && day >= 1 && day <= Calendar.DaysInMonth(astronomical, (int)month);
        return exists && astronomical is >= -4713 and <= Calendar.DateYearMax
            ? Calendar.ToDays(astronomical, (int)month, (int)day)
            : throw new SqlException(SqlState.DateTimeOverflow, $"date field value out of range: {year}-{month:D2}-{day:D2}");
    }

    private static long MakeTime(ReadOnlySpan<SqlValue> arguments)
    {
        (long hour, long minute, double second) = (arguments[0].Integer, arguments[1].Integer, arguments[2].Float);
        bool exists = hour is >= 0 and <= 24 && minute is >= 0 and < 60 && second is >= 0 and <= 60
            && (hour < 24 || (minute == 0 && second == 0));
        return exists
            ? (hour * Calendar.MicrosecondsPerHour) + (minute * Calendar.MicrosecondsPerMinute) + (long)Math.Round(
                second * Calendar.MicrosecondsPerSecond)
            : throw new SqlException(SqlState.DateTimeOverflow,
                $"time field value out of range: {hour}:{minute:D2}:{FloatFormat.ToText(second).PadLeft(2, '0')}");
    }

    /// <summary>Implements make_interval. The arguments are years, months, weeks, days, hours, minutes and seconds.</summary>
    private static SqlValue MakeInterval(ReadOnlySpan<SqlValue> arguments)
    {
        Span<long> parts = stackalloc long[6];
        for (int i = 0; i < Math.Min(arguments.Length, 6); i++)
            parts[i] = arguments[i].Integer;
        double seconds = arguments.Length > 6 ? arguments[6].Float : 0;
        long months = (parts[0] * 12) + parts[1];
        long days = (parts[2] * 7) + parts[3];
        Int128 time = ((Int128)parts[4] * Calendar.MicrosecondsPerHour) + (parts[5] * Calendar.MicrosecondsPerMinute)
            + (Int128)Math.Clamp(Math.Round(seconds * Calendar.MicrosecondsPerSecond), -1e30, 1e30);
        return months != (int)months || days != (int)days || double.IsNaN(seconds) || time != (long)time
            ? throw Calendar.OutOfRange("interval") : SqlValue.From(new SqlInterval((long)time, (int)days, (int)months));
    }

    // ---- zones

    /// <summary>
    /// Registers AT TIME ZONE, which converts a local time in a zone to an instant, or an instant to the zone's local time.
    /// </summary>
    private static void AddZones(FunctionCatalog catalog)
    {
        catalog.Add("timezone(text, timestamp) timestamptz",
            static (arguments, _) => InRange(SqlTimeZone.Find(arguments[0].Text).ToUtc(arguments[1].Integer)));
        catalog.Add("timezone(text, timestamptz) timestamp",
            static (arguments, _) => InRange(SqlTimeZone.Find(arguments[0].Text).ToLocal(arguments[1].Integer)));
        catalog.Add("timezone(interval, timestamp) timestamptz",
            static (arguments, _) => InRange(ZoneOf(arguments[0].Interval).ToUtc(arguments[1].Integer)));
        catalog.Add("timezone(interval, timestamptz) timestamp",
            static (arguments, _) => InRange(ZoneOf(arguments[0].Interval).ToLocal(arguments[1].Integer)));
        catalog.Add("timezone(text, timetz) timetz", static (arguments, context) =>
            Move(arguments[1].TimeWithZone, SqlTimeZone.Find(arguments[0].Text), context), Volatility.Stable);
        catalog.Add("timezone(interval, timetz) timetz", static (arguments, context) =>
            Move(arguments[1].TimeWithZone, ZoneOf(arguments[0].Interval), context));
    }

    private static SqlValue InRange(long timestamp) =>
        !Calendar.IsFinite(timestamp) || timestamp is >= Calendar.TimestampMin and < Calendar.TimestampEnd
            ? SqlValue.From(timestamp) : throw Calendar.OutOfRange("timestamp");

    private static SqlValue Move(TimeWithZone time, SqlTimeZone zone, EvaluationContext context)
    {
        int west = -zone.OffsetAt(context.TransactionStart);
        long moved = time.Microseconds + ((time.SecondsWest - west) * Calendar.MicrosecondsPerSecond);
        return SqlValue.From(new TimeWithZone(Calendar.Modulo(moved, Calendar.MicrosecondsPerDay), west));
    }

    private static SqlTimeZone ZoneOf(SqlInterval interval) => interval is { Days: 0, Months: 0 }
        ? SqlTimeZone.Fixed((int)(interval.Microseconds / Calendar.MicrosecondsPerSecond))
        : throw new SqlException(SqlState.InvalidParameterValue,
            $"interval time zone \"{IntervalText.Format(interval, IntervalStyle.Postgres)}\" must not include months or days");

    // ---- templates

    private static void AddTemplates(FunctionCatalog catalog)
    {
        catalog.Add("to_char(timestamp, text) text", static (arguments, _) => HasText(arguments)
            ? SqlValue.From(TimeTemplate.Format(arguments[0].Integer, null, arguments[1].Text))
            : SqlValue.Null, Volatility.Stable);
        catalog.Add("to_char(timestamptz, text) text", static (arguments, context) => HasText(arguments)
            ? SqlValue.From(TimeTemplate.Format(arguments[0].Integer, context.TimeZone, arguments[1].Text))
            : SqlValue.Null, Volatility.Stable);
        catalog.Add("to_char(interval, text) text", static (arguments, _) => arguments[1].Text.Length > 0
            ? SqlValue.From(TimeTemplate.Format(arguments[0].Interval, arguments[1].Text))
            : SqlValue.Null, Volatility.Stable);
        catalog.Add("to_timestamp(text, text) timestamptz", static (arguments, context) =>
            SqlValue.From(new TimeTemplateReader(arguments[0].Text, arguments[1].Text).ToUtc(context.TimeZone)), Volatility.Stable);
        catalog.Add("to_date(text, text) date", static (arguments, _) =>
            SqlValue.From(Calendar.Split(new TimeTemplateReader(arguments[0].Text, arguments[1].Text).Local).Days), Volatility.Stable);

        static bool HasText(ReadOnlySpan<SqlValue> arguments) => Calendar.IsFinite(arguments[0].Integer) && arguments[1].Text.Length > 0;
    }
}
