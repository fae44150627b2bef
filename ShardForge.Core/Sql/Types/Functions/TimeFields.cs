using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Implements EXTRACT, <c>date_part</c>, <c>date_trunc</c> and <c>date_bin</c>.</summary>
internal static class TimeFields
{
    public const long SecondsFrom1970To2000 = 946_684_800;

    private const long JulianDayOf2000 = 2_451_545;

    /// <summary>Maps the abbreviations and plurals that PostgreSQL accepts to the field names.</summary>
    private static readonly Dictionary<string, string> s_synonyms = new(StringComparer.Ordinal)
    {
        ["microseconds"] = "microseconds",
        ["microsecond"] = "microseconds",
        ["us"] = "microseconds",
        ["usec"] = "microseconds",
        ["milliseconds"] = "milliseconds",
        ["millisecond"] = "milliseconds",
        ["ms"] = "milliseconds",
        ["msec"] = "milliseconds",
        ["second"] = "second",
        ["seconds"] = "second",
        ["sec"] = "second",
        ["secs"] = "second",
        ["s"] = "second",
        ["minute"] = "minute",
        ["minutes"] = "minute",
        ["min"] = "minute",
        ["mins"] = "minute",
        ["m"] = "minute",
        ["hour"] = "hour",
        ["hours"] = "hour",
        ["hr"] = "hour",
        ["hrs"] = "hour",
        ["h"] = "hour",
        ["day"] = "day",
        ["days"] = "day",
        ["d"] = "day",
        ["week"] = "week",
        ["weeks"] = "week",
        ["w"] = "week",
        ["month"] = "month",
        ["months"] = "month",
        ["mon"] = "month",
        ["mons"] = "month",
        ["quarter"] = "quarter",
        ["qtr"] = "quarter",
        ["year"] = "year",
        ["years"] = "year",
        ["yr"] = "year",
        ["yrs"] = "year",
        ["y"] = "year",
        ["decade"] = "decade",
        ["decades"] = "decade",
        ["dec"] = "decade",
        ["century"] = "century",
        ["centuries"] = "century",
        ["c"] = "century",
        ["millennium"] = "millennium",
        ["millennia"] = "millennium",
        ["mil"] = "millennium",
        ["mils"] = "millennium",
    };

    private delegate SqlNumeric? Extractor(string field, SqlValue value, EvaluationContext context);

    public static void AddTo(FunctionCatalog catalog)
    {
        AddExtract(catalog, SqlTypes.Date, static (field, value, _) => !Calendar.IsFiniteDate(value.Integer)
            ? OfInfinity(field, value.Integer > 0)
            : OfDate(field, value.Integer)
                ?? (field == "epoch" ? SqlNumeric.From((value.Integer * 86_400) + SecondsFrom1970To2000) : null));
        AddExtract(catalog, SqlTypes.Timestamp, static (field, value, _) => OfTimestamp(field, value.Integer, value.Integer));
        AddExtract(catalog, SqlTypes.TimestampTz, static (field, value, context) =>
            (Calendar.IsFinite(value.Integer) ? OfZone(field, context.TimeZone.OffsetAt(value.Integer)) : null)
                ?? OfTimestamp(field, context.TimeZone.ToLocal(value.Integer), value.Integer));
        AddExtract(catalog, SqlTypes.Time, static (field, value, _) => OfTime(field, value.Integer) ?? (field == "epoch"
            ? Seconds(value.Integer)
            : null));
        AddExtract(catalog, SqlTypes.TimeTz, static (field, value, _) => OfZone(field, -value.TimeWithZone.SecondsWest)
            ?? OfTime(field, value.TimeWithZone.Microseconds)
            ?? (field == "epoch"
                ? Seconds(value.TimeWithZone.Microseconds + (value.TimeWithZone.SecondsWest * Calendar.MicrosecondsPerSecond))
                : null));
        AddExtract(catalog, SqlTypes.Interval, static (field, value, _) => OfInterval(field, value.Interval));
        AddTruncation(catalog);
    }

    private static void AddExtract(FunctionCatalog catalog, SqlType type, Extractor extract)
    {
        FunctionBody body = (arguments, context) => Extract(arguments[0].Text, arguments[1], type, extract, context);
        Volatility volatility = type == SqlTypes.TimestampTz ? Volatility.Stable : Volatility.Immutable;
        catalog.Add($"extract(text, {type.Name}) numeric", body, volatility);
        // Only EXTRACT has a variant for dates. date_part casts a date to a timestamp.
        if (type == SqlTypes.Date)
        {
            body = static (arguments, context) =>
                Extract(arguments[0].Text, SqlValue.From(Casts.ToTimestamp(arguments[1].Integer)), SqlTypes.Timestamp,
                static (field, value, _) => OfTimestamp(field, value.Integer, value.Integer), context);
        }

        catalog.Add($"date_part(text, {type.Name}) float8", (arguments, context) =>
            body(arguments, context) is { IsNull: false } part ? SqlValue.From(part.Numeric.ToDouble()) : SqlValue.Null, volatility);
    }

    private static SqlValue Extract(string text, SqlValue value, SqlType type, Extractor extract, EvaluationContext context)
    {
        string name = text.ToLowerInvariant();
        SqlNumeric? part = extract(Normalize(name), value, context);
        return part is { } found
            ? found.IsNaN ? SqlValue.Null : SqlValue.From(found)
            : throw NotFound(name, type, isKnown: s_synonyms.ContainsKey(name) || IsField(name));
    }

    private static string Normalize(string name) => s_synonyms.GetValueOrDefault(name.ToLowerInvariant(), name.ToLowerInvariant());

    private static bool IsField(string name) =>
        name is "epoch" or "dow" or "doy" or "isodow" or "isoyear" or "julian" or "timezone" or "timezone_hour" or "timezone_minute";

    private static SqlException NotFound(string name, SqlType type, bool isKnown) => isKnown
        ? new SqlException(SqlState.FeatureNotSupported, $"unit \"{name}\" not supported for type {type}")
        : new SqlException(SqlState.InvalidParameterValue, $"unit \"{name}\" not recognized for type {type}");

    private static SqlNumeric Seconds(Int128 microseconds) => SqlNumeric.Create((BigInteger)microseconds, 6);

    /// <summary>
    /// Extracts a field of an infinite value. Monotonic fields are infinite, and the others are NaN here, which the caller turns into NULL.
    /// </summary>
    private static SqlNumeric? OfInfinity(string field, bool isPositive)
    {
        if (field is "year" or "decade" or "century" or "millennium" or "julian" or "isoyear" or "epoch")
            return isPositive ? SqlNumeric.Infinity : SqlNumeric.NegativeInfinity;
        return s_synonyms.ContainsKey(field) || IsField(field) ? SqlNumeric.NaN : null;
    }

    private static SqlNumeric? OfTimestamp(string field, long local, long instant)
    {
        if (!Calendar.IsFinite(local))
            return OfInfinity(field, local > 0);
        (long days, long time) = Calendar.Split(local);
        return field switch
        {
            "epoch" => Seconds(instant + ((Int128)SecondsFrom1970To2000 * Calendar.MicrosecondsPerSecond)),
            "julian" => SqlNumeric.From(days + JulianDayOf2000) + (SqlNumeric.From(time) / SqlNumeric.From(Calendar.MicrosecondsPerDay)),
            _ => OfDate(field, days) ?? OfTime(field, time),
        };
    }

    private static SqlNumeric? OfDate(string field, long days)
    {
        (int year, int month, int day) = Calendar.ToDate(days);
        // There is no year 0: 1 BC comes before 1 AD.
        long shown = year > 0 ? year : year - 1;
        long? part = field switch
        {
            "day" => day,
            "month" => month,
            "quarter" => ((month - 1) / 3) + 1,
            "year" => shown,
            "decade" => Calendar.FloorDivide(year, 10),
            "century" => year > 0 ? (year + 99) / 100 : -((99 - (year - 1)) / 100),
            "millennium" => year > 0 ? (year + 999) / 1000 : -((999 - (year - 1)) / 1000),
            "week" => Calendar.ToIsoWeek(days).Week,
            "isoyear" => Calendar.ToIsoWeek(days).Year is > 0 and var isoYear ? isoYear : Calendar.ToIsoWeek(days).Year - 1,
            "dow" => Calendar.DayOfWeek(days),
            "isodow" => Calendar.DayOfWeek(days) is > 0 and var weekday ? weekday : 7,
            "doy" => days - Calendar.ToDays(year, 1, 1) + 1,
            "julian" => days + JulianDayOf2000,
            _ => null,
        };
        return part is { } number ? SqlNumeric.From(number) : null;
    }

    private static SqlNumeric? OfTime(string field, long time) => field switch
    {
        "hour" => SqlNumeric.From(time / Calendar.MicrosecondsPerHour),
        "minute" => SqlNumeric.From(time / Calendar.MicrosecondsPerMinute % 60),
        "second" => Seconds(time % Calendar.MicrosecondsPerMinute),
        "milliseconds" => SqlNumeric.Create(time % Calendar.MicrosecondsPerMinute, 3),
        "microseconds" => SqlNumeric.From(time % Calendar.MicrosecondsPerMinute),
        _ => null,
    };

    private static SqlNumeric? OfZone(string field, int secondsEast) => field switch
    {
        "timezone" => SqlNumeric.From(secondsEast),
        "timezone_hour" => SqlNumeric.From(secondsEast / 3600),
        "timezone_minute" => SqlNumeric.From(secondsEast / 60 % 60),
        _ => null,
    };

    /// <summary>Extracts a field of an interval. For epoch, a year has 365.25 days and a month has 30.</summary>
    private static SqlNumeric? OfInterval(string field, SqlInterval value) => field switch
    {
        "year" => SqlNumeric.From(value.Months / 12),
        "month" => SqlNumeric.From(value.Months % 12),
        "quarter" => SqlNumeric.From((value.Months % 12 / 3) + 1),
        "decade" => SqlNumeric.From(value.Months / 120),
        "century" => SqlNumeric.From(value.Months / 1200),
        "millennium" => SqlNumeric.From(value.Months / 12_000),
        "week" => SqlNumeric.From(value.Days / 7),
        "day" => SqlNumeric.From(value.Days),
        "epoch" =>
            Seconds(
                value.Microseconds + ((((Int128)(value.Months / 12) * 36_525 / 25 * 25 * 864) + ((Int128)(value.Months % 12) * 30 * 86_400)
            + ((Int128)value.Days * 86_400)) * Calendar.MicrosecondsPerSecond)),
        _ => OfTime(field, value.Microseconds),
    };

    // ---- date_trunc

    private static void AddTruncation(FunctionCatalog catalog)
    {
        catalog.Add("date_trunc(text, timestamp) timestamp", static (arguments, _) =>
            SqlValue.From(Truncate(arguments[0].Text, arguments[1].Integer, SqlTypes.Timestamp)));
        catalog.Add("date_trunc(text, timestamptz) timestamptz", static (arguments, context) =>
            SqlValue.From(TruncateIn(context.TimeZone, arguments)), Volatility.Stable);
        catalog.Add("date_trunc(text, timestamptz, text) timestamptz", static (arguments, _) =>
            SqlValue.From(TruncateIn(SqlTimeZone.Find(arguments[2].Text).Region, arguments)));
        catalog.Add("date_trunc(text, interval) interval",
            static (arguments, _) => SqlValue.From(Truncate(arguments[0].Text, arguments[1].Interval)));
        catalog.Add("date_bin(interval, timestamp, timestamp) timestamp", static (arguments, _) => SqlValue.From(Bin(arguments)));
        catalog.Add("date_bin(interval, timestamptz, timestamptz) timestamptz", static (arguments, _) => SqlValue.From(Bin(arguments)));
    }

    /// <summary>Units below a day keep the offset of the value: 02:30+02 in the repeated hour becomes 02:00+02, not the later
    /// 02:00+01.</summary>
    private static long TruncateIn(SqlTimeZone zone, ReadOnlySpan<SqlValue> arguments)
    {
        long local = zone.ToLocal(arguments[1].Integer), truncated = Truncate(arguments[0].Text, local, SqlTypes.TimestampTz);
        return UnitOf(Normalize(arguments[0].Text)) > 0 ? arguments[1].Integer - (local - truncated) : zone.ToUtc(truncated);
    }

    private static long Truncate(string name, long timestamp, SqlType type)
    {
        string field = s_synonyms.GetValueOrDefault(name.ToLowerInvariant(), "");
        if (field.Length == 0)
            throw NotFound(name.ToLowerInvariant(), type, isKnown: false);
        if (!Calendar.IsFinite(timestamp))
            return timestamp;
        (long days, long time) = Calendar.Split(timestamp);
        (int year, int month, int _) = Calendar.ToDate(days);
        long unit = UnitOf(field);
        if (unit > 0)
            return Calendar.ToTimestamp(days, time / unit * unit);
        long begin = field switch
        {
            "day" => days,
            "week" => days - Calendar.Modulo(days + 5, 7),
            "month" => Calendar.ToDays(year, month, 1),
            "quarter" => Calendar.ToDays(year, ((month - 1) / 3 * 3) + 1, 1),
            "year" => Calendar.ToDays(year, 1, 1),
            "decade" => Calendar.ToDays(Calendar.FloorDivide(year, 10) * 10, 1, 1),
            "century" => Calendar.ToDays((Calendar.FloorDivide(year - 1, 100) * 100) + 1, 1, 1),
            _ => Calendar.ToDays((Calendar.FloorDivide(year - 1, 1000) * 1000) + 1, 1, 1),
        };
        return Calendar.ToTimestamp(begin, 0);
    }

    /// <summary>Returns the length in microseconds of a unit smaller than a day, or 0 for any other field.</summary>
    private static long UnitOf(string field) => field switch
    {
        "microseconds" => 1,
        "milliseconds" => 1000,
        "second" => Calendar.MicrosecondsPerSecond,
        "minute" => Calendar.MicrosecondsPerMinute,
        "hour" => Calendar.MicrosecondsPerHour,
        _ => 0,
    };

    private static SqlInterval Truncate(string name, SqlInterval value)
    {
        string field = s_synonyms.GetValueOrDefault(name.ToLowerInvariant(), "");
        if (field.Length == 0 || field == "week")
            throw NotFound(name.ToLowerInvariant(), SqlTypes.Interval, field == "week");
        long unit = UnitOf(field);
        if (unit > 0)
            return value with { Microseconds = value.Microseconds / unit * unit };
        int months = field switch { "day" or "month" => 1, "quarter" => 3, "year" => 12, "decade" => 120, "century" => 1200, _ => 12_000 };
        return new SqlInterval(0, field == "day" ? value.Days : 0, value.Months / months * months);
    }

    private static long Bin(ReadOnlySpan<SqlValue> arguments)
    {
        SqlInterval stride = arguments[0].Interval;
        if (!Calendar.IsFinite(arguments[1].Integer))
            return arguments[1].Integer;
        if (!Calendar.IsFinite(arguments[2].Integer))
            throw Calendar.OutOfRange("origin");
        if (stride.Months != 0)
            throw new SqlException(SqlState.FeatureNotSupported, "timestamps cannot be binned into intervals containing months or years");
        Int128 width = stride.Microseconds + ((Int128)stride.Days * Calendar.MicrosecondsPerDay);
        Int128 distance = (Int128)arguments[1].Integer - arguments[2].Integer;
        if (width <= 0)
            throw new SqlException(SqlState.DateTimeOverflow, "stride must be greater than zero");
        if (width > long.MaxValue || Int128.Abs(distance) > long.MaxValue)
            throw Calendar.OutOfRange("interval");
        (long days, long time) = Calendar.Split(arguments[1].Integer);
        return Calendar.ToTimestamp(days, time - Calendar.Modulo((long)distance, (long)width));
    }
}
