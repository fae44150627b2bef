using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Times;
using Calendar = ShardForge.Sql.Types.Times.Calendar;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Parses date and time templates and formats with them, as in <c>to_char(t, 'YYYY-MM-DD HH24:MI')</c> (section 9.8 of PostgreSQL's
/// manual).
/// </summary>
/// <remarks>
/// A template is a sequence of patterns, matched longest first. Any other character, and anything in double quotes, is literal text.
/// </remarks>
internal static class TimeTemplate
{
    private const int RecentMax = 32, RecentCharactersMax = 128;

    public static readonly string[] Months =
        ["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"];

    public static readonly string[] Days = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

    public static readonly string[] Romans = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

    /// <summary>The template patterns, longest first. If a pattern's case affects the output, each of its forms is listed.</summary>
    private static readonly string[] s_pieces =
    [
        "Y,YYY", "SSSSS", "MONTH", "Month", "month", "A.M.", "P.M.", "a.m.", "p.m.", "A.D.", "B.C.", "a.d.", "b.c.",
        "HH24", "HH12", "IDDD", "IYYY", "SSSS", "YYYY", "DAY", "Day", "day", "DDD", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "IYY",
        "MON", "Mon", "mon", "TZH", "TZM", "YYY", "AD", "AM", "BC", "CC", "DD", "DY", "Dy", "dy", "HH", "ID", "IW", "IY", "MI", "MM", "MS",
            "OF",
        "PM", "RM", "SS", "TZ", "US", "WW", "YY", "ad", "am", "bc", "pm", "rm", "tz", "D", "I", "J", "Q", "W", "Y",
    ];

    // A small cache, because a statement uses the same few templates for all its rows. If threads race, the last write wins.
    private static readonly Recent?[] s_recent = new Recent?[RecentMax];

    private sealed record Recent(string Template, IReadOnlyList<Piece> Pieces);

    public readonly record struct Piece(string Name, string Literal, bool IsUnpadded, string Ordinal, bool IsQuoted = false);

    public static IReadOnlyList<Piece> Split(string template)
    {
        if (template.Length > RecentCharactersMax)
            return Read(template);
        ref Recent? place = ref s_recent[(uint)template.GetHashCode(StringComparison.Ordinal) % RecentMax];
        return (place is { } known && known.Template == template ? known : place = new Recent(template, Read(template))).Pieces;
    }

    private static List<Piece> Read(string template)
    {
        List<Piece> pieces = [];
        bool isUnpadded = false, isTranslated = false;
        for (int at = 0; at < template.Length;)
        {
            Interrupts.Check();
            ReadOnlySpan<char> rest = template.AsSpan(at);
            if (rest.StartsWith("FM", StringComparison.OrdinalIgnoreCase) || rest.StartsWith("FX")
                || rest is ['T', 'M', ..] or ['t', 'm', ..])
            {
                isUnpadded |= rest.StartsWith("FM", StringComparison.OrdinalIgnoreCase);
                isTranslated |= rest[0] is 'T' or 't';
                at += 2;
                continue;
            }

            string? name = Find(rest);
            if (name is not null)
            {
                at += name.Length;
                bool hasOrdinal = at + 2 <= template.Length && template.AsSpan(at, 2).Equals("th", StringComparison.OrdinalIgnoreCase);
                isUnpadded |= isTranslated && name.ToUpperInvariant() is "MONTH" or "DAY";
                pieces.Add(new Piece(name, "", isUnpadded, hasOrdinal ? template.Substring(at, 2) : ""));
                at += hasOrdinal ? 2 : 0;
                isUnpadded = isTranslated = false;
            }
            else if (rest[0] == '"')
            {
                pieces.Add(new Piece("", ReadQuoted(template, ref at), false, "", IsQuoted: true));
            }
            else
            {
                at += rest.StartsWith("\\\"") ? 1 : 0;
                pieces.Add(new Piece("", template[at++].ToString(), false, ""));
            }
        }

        return pieces;
    }

    /// <summary>Reads a double-quoted literal, and advances past its closing quote. A backslash escapes the next character.</summary>
    public static string ReadQuoted(string template, ref int at)
    {
        StringBuilder text = new();
        for (at++; at < template.Length && template[at] != '"'; at++)
            text.Append(template[at] == '\\' && at + 1 < template.Length ? template[++at] : template[at]);
        at = Math.Min(at + 1, template.Length);
        return text.ToString();
    }

    private static string? Find(ReadOnlySpan<char> rest)
    {
        foreach (string piece in s_pieces)
        {
            // Numeric patterns may also be written entirely in lower case.
            if (rest.StartsWith(piece) || (rest.StartsWith(piece, StringComparison.OrdinalIgnoreCase)
                && !rest[..piece.Length].ContainsAnyInRange('A', 'Z') && !s_pieces.Contains(piece.ToLowerInvariant())))
                return piece;
        }

        return null;
    }

    // ---- to text

    /// <summary>Formats a timestamp. <paramref name="zone"/> is null for a timestamp without time zone.</summary>
    public static string Format(long timestamp, SqlTimeZone? zone, string template)
    {
        int offset = zone?.OffsetAt(timestamp) ?? 0;
        (long days, long time) = Calendar.Split(timestamp + (offset * Calendar.MicrosecondsPerSecond));
        return Format(template,
            piece => FormatDate(piece, days) ?? FormatTime(piece, time) ?? FormatZone(piece, zone?.AbbreviationAt(timestamp), offset));
    }

    /// <summary>Formats an interval. Hours may exceed 24, and day and month names are not allowed.</summary>
    public static string Format(SqlInterval interval, string template) =>
        Format(template, piece => FormatPart(piece, interval) ?? throw new SqlException(
            SqlState.InvalidDateTimeFormat, "invalid format specification for an interval value")
        {
            Hint = "Intervals are not tied to specific calendar dates.",
        });

    private static string Format(string template, Func<Piece, string> format)
    {
        StringBuilder text = new(template.Length + 16);
        foreach (Piece piece in Split(template))
        {
            Interrupts.Check();
            if (piece.Name.Length == 0)
            {
                text.Append(piece.Literal);
                continue;
            }

            string value = format(piece);
            text.Append(value).Append(piece.Ordinal.Length == 0 ? "" : OrdinalOf(value, piece.Ordinal));
        }

        return text.ToString();
    }

    private static string? FormatPart(Piece piece, SqlInterval interval)
    {
        long time = interval.Microseconds;
        long hour = time / Calendar.MicrosecondsPerHour;
        int years = interval.Months / 12;
        int months = interval.Months % 12;
        return piece.Name switch
        {
            "YYYY" => Signed(years, 4),
            "YYY" => Signed(years % 1000, 3),
            "YY" => Signed(years % 100, 2),
            "Y" => Signed(years % 10, 1),
            "MM" => Signed(months, 2),
            "Y,YYY" => string.Create(CultureInfo.InvariantCulture, $"{years / 1000},{Number(piece, years % 1000, 3)}"),
            "RM" or "rm" => interval.Months == 0 ? ""
                : FormatDate(piece, Calendar.ToDays(2000, months == 0 ? years > 0 ? 12 : 1 : months > 0 ? months : 13 + months, 1)),
            "DD" => Number(piece, interval.Days, 2),
            "W" => Number(piece, ((interval.Days - 1L) / 7) + 1, 1),
            "WW" => Number(piece, (((interval.Months * 30L) + interval.Days - 1) / 7) + 1, 2),
            ['I', ..] or "J" => throw SqlException.NotSupported($"\"{piece.Name}\" for an interval"),
            "DDD" => Number(piece, (interval.Months * 30L) + interval.Days, 3),
            "HH24" => Signed(hour, 2),
            "HH" or "HH12" => Signed(hour % 12 == 0 ? 12 : hour % 12, 2),
            "MI" => Signed(time / Calendar.MicrosecondsPerMinute % 60, 2),
            "SS" => Signed(time / Calendar.MicrosecondsPerSecond % 60, 2),
            "Q" => months == 0 ? "" : Signed(((months - 1) / 3) + 1, 1),
            "CC" => Signed(years / 100, 2),
            "SSSS" or "SSSSS" => (time / Calendar.MicrosecondsPerSecond).ToString(CultureInfo.InvariantCulture),
            "MS" or "US" or ['F', 'F', _] when time % Calendar.MicrosecondsPerSecond < 0 => FormatTime(piece, 0)!.Length is var digits
                ? Number(piece, time % Calendar.MicrosecondsPerSecond / (long)Math.Pow(10, 6 - digits), digits) : null,
            "MS" or "US" or ['F', 'F', _] or "AM" or "PM" or "am" or "pm" or "A.M." or "P.M." or "a.m." or "p.m." =>
                FormatTime(piece, Calendar.Modulo(time, Calendar.MicrosecondsPerDay)),
            _ => null,
        };

        string Signed(long number, int width) => Number(piece, number, number < 0 ? width + 1 : width);
    }

    private static string Number(Piece piece, long number, int width) => piece.IsUnpadded
        ? number.ToString(CultureInfo.InvariantCulture)
        : (number < 0 ? "-" : "") + Math.Abs(number).ToString(CultureInfo.InvariantCulture).PadLeft(number < 0 ? width - 1 : width, '0');

    private static string OrdinalOf(string number, string form)
    {
        if (number is not [.., >= '0' and <= '9'])
            return "";
        int last = number[^1] - '0';
        bool isTeen = number.Length > 1 && number[^2] == '1';
        string ending = isTeen ? "th" : last switch { 1 => "st", 2 => "nd", 3 => "rd", _ => "th" };
        return char.IsAsciiLetterUpper(form[0]) ? ending.ToUpperInvariant() : ending;
    }

    private static string? FormatDate(Piece piece, long days)
    {
        (int year, int month, int day) = Calendar.ToDate(days);
        (int isoYear, int isoWeek) = Calendar.ToIsoWeek(days);
        isoYear = isoYear > 0 ? isoYear : 1 - isoYear;
        int shown = year > 0 ? year : 1 - year;
        int weekday = Calendar.DayOfWeek(days);
        long dayOfYear = days - Calendar.ToDays(year, 1, 1) + 1;
        return piece.Name switch
        {
            "YYYY" => Number(piece, shown, 4),
            "Y,YYY" => string.Create(CultureInfo.InvariantCulture, $"{shown / 1000},{shown % 1000:D3}"),
            "YYY" => Number(piece, shown % 1000, 3),
            "YY" => Number(piece, shown % 100, 2),
            "Y" => Number(piece, shown % 10, 1),
            "IYYY" => Number(piece, isoYear, 4),
            "IYY" => Number(piece, isoYear % 1000, 3),
            "IY" => Number(piece, isoYear % 100, 2),
            "I" => Number(piece, isoYear % 10, 1),
            "BC" or "AD" => year > 0 ? "AD" : "BC",
            "bc" or "ad" => year > 0 ? "ad" : "bc",
            "B.C." or "A.D." => year > 0 ? "A.D." : "B.C.",
            "b.c." or "a.d." => year > 0 ? "a.d." : "b.c.",
            "MM" => Number(piece, month, 2),
            "DD" => Number(piece, day, 2),
            "DDD" => Number(piece, dayOfYear, 3),
            "IDDD" => Number(piece, ((isoWeek - 1) * 7) + (weekday == 0 ? 7 : weekday), 3),
            "D" => Number(piece, weekday + 1, 1),
            "ID" => Number(piece, weekday == 0 ? 7 : weekday, 1),
            "W" => Number(piece, ((day - 1) / 7) + 1, 1),
            "WW" => Number(piece, ((dayOfYear - 1) / 7) + 1, 2),
            "IW" => Number(piece, isoWeek, 2),
            "CC" => Number(piece, year > 0 ? (year + 99) / 100 : (year / 100) - 1, year > 0 ? 2 : 3),
            "J" => Number(piece, days + 2_451_545, 1),
            "Q" => Number(piece, ((month - 1) / 3) + 1, 1),
            "RM" => piece.IsUnpadded ? Romans[month - 1] : Romans[month - 1].PadRight(4),
            "rm" => piece.IsUnpadded ? Romans[month - 1].ToLowerInvariant() : Romans[month - 1].ToLowerInvariant().PadRight(4),
            _ => FormatName(piece, Months[month - 1], Days[weekday]),
        };
    }

    private static string? FormatName(Piece piece, string month, string day)
    {
        string? name = piece.Name.ToUpperInvariant() switch
        {
            "MONTH" => month,
            "MON" => month[..3],
            "DAY" => day,
            "DY" => day[..3],
            _ => null,
        };
        if (name is null)
            return null;
        if (char.IsAsciiLetterLower(piece.Name[0]))
            name = name.ToLowerInvariant();
        else if (char.IsAsciiLetterUpper(piece.Name[1]))
            name = name.ToUpperInvariant();
        // Full names are padded to the longest, September or Wednesday.
        return piece.IsUnpadded || name.Length == 3 && piece.Name.Length <= 3 && piece.Name is not ("DAY" or "Day" or "day")
            ? name
            : name.PadRight(9);
    }

    private static string? FormatTime(Piece piece, long time)
    {
        long hour = time / Calendar.MicrosecondsPerHour;
        long fraction = time % Calendar.MicrosecondsPerSecond;
        bool isAfternoon = hour is >= 12 and < 24;
        return piece.Name switch
        {
            "HH24" => Number(piece, hour, 2),
            "HH" or "HH12" => Number(piece, hour % 12 == 0 ? 12 : hour % 12, 2),
            "MI" => Number(piece, time / Calendar.MicrosecondsPerMinute % 60, 2),
            "SS" => Number(piece, time / Calendar.MicrosecondsPerSecond % 60, 2),
            "SSSS" or "SSSSS" => (time / Calendar.MicrosecondsPerSecond).ToString(CultureInfo.InvariantCulture),
            "MS" => (fraction / 1000).ToString("D3", CultureInfo.InvariantCulture),
            "US" => fraction.ToString("D6", CultureInfo.InvariantCulture),
            ['F', 'F', var digits] => fraction.ToString("D6", CultureInfo.InvariantCulture)[..(digits - '0')],
            "AM" or "PM" => isAfternoon ? "PM" : "AM",
            "am" or "pm" => isAfternoon ? "pm" : "am",
            "A.M." or "P.M." => isAfternoon ? "P.M." : "A.M.",
            "a.m." or "p.m." => isAfternoon ? "p.m." : "a.m.",
            _ => null,
        };
    }

    private static string FormatZone(Piece piece, string? zone, int offset) => piece.Name switch
    {
        "TZ" => zone ?? "",
        "tz" => zone?.ToLowerInvariant() ?? "",
        "TZH" => TimeText.FormatOffset(offset)[..3],
        "TZM" => (Math.Abs(offset) / 60 % 60).ToString("D2", CultureInfo.InvariantCulture),
        _ => TimeText.FormatOffset(offset / 60 * 60),
    };

    // ---- from text

    /// <summary>Parses text for jsonpath's datetime method. The template's fields determine the result's type.</summary>
    public static (SqlType Type, SqlValue Value, int SecondsEast) ParseAny(string text, string template)
    {
        string[] names =
            [.. Split(template).Where(static piece => piece.Name.Length > 0).Select(static piece => piece.Name.ToUpperInvariant())];
        bool hasTime = Array.Exists(names, static name =>
            name[0] is 'H' or 'S' or 'A' or 'P' || name is "MI" or "MS" or "US" or ['F', 'F', _]);
        bool hasDate = Array.Exists(names, static name => name[0] is 'Y' or 'D' or 'J' || name is "MM" or "MON" or "MONTH");
        TimeTemplateReader read = new(text, template, isStrict: true);
        long timestamp = read.Local;
        (long days, long time) = Calendar.Split(timestamp);
        if (!hasTime)
            return (SqlTypes.Date, SqlValue.From(days), 0);
        if (!Array.Exists(names, static name => name is "TZH" or "TZ" or "OF"))
            return hasDate ? (SqlTypes.Timestamp, SqlValue.From(timestamp), 0) : (SqlTypes.Time, SqlValue.From(time), 0);
        long utc = read.ToUtc(SqlTimeZone.Utc);
        int secondsEast = (int)((timestamp - utc) / Calendar.MicrosecondsPerSecond);
        return hasDate ? (SqlTypes.TimestampTz, SqlValue.From(utc), secondsEast)
            : (SqlTypes.TimeTz, SqlValue.From(new TimeWithZone(time, -secondsEast)), secondsEast);
    }
}
