using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Times;

/// <summary>Parses dates and times in the input formats that PostgreSQL accepts.</summary>
/// <remarks><code>
/// 2026-01-02 03:04:05.6+02    2026-01-02T03:04:05Z    20260102 030405    01/02/2026    2-Jan-2026    Jan 2, 2026 3:04 pm America/New_York
/// now    today    yesterday    tomorrow    epoch    infinity    -infinity    allballs
/// </code>
/// The parser makes one pass and classifies each token by its form. A missing or repeated field is an error.
/// </remarks>
internal ref struct DateTimeParser
{
    private static readonly string[] s_months = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
    private static readonly string[] s_monthNames =
        ["january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december"];

    private static readonly string[] s_days = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

    private readonly string _text;
    private readonly string _typeName;
    private readonly EvaluationContext _context;
    private ReadOnlySpan<char> _rest;
    private long? _year;
    private int? _month;
    private int? _day;
    private int? _dayOfYear;
    private bool _hasShortYear;
    private bool _hasMonthName;
    private bool _isBeforeChrist;
    private bool? _isAfternoon;
    private long? _time;
    private int? _offset;
    private SqlTimeZone? _zone;
    private long? _special;                  // the UTC timestamp of now, epoch or infinity
    private bool _isSpecialLocalDate;

    private DateTimeParser(string text, string typeName, EvaluationContext context)
    {
        _text = text;
        _typeName = typeName;
        _context = context;
        _rest = text;
    }

    private readonly bool HasDate => _year is not null || _month is not null || _day is not null;

    /// <summary>Whether the input is a valid time of day. A region whose UTC offset varies is only accepted together with a date.</summary>
    private readonly bool IsTimeOfDay =>
        _time is not null && _special is null && (HasDate || _zone is null || _zone.IsFixed || _zone.HasHistory);

    /// <summary>
    /// Parses a timestamp. For <c>timestamptz</c>, the result is in UTC. For <c>timestamp</c>, any zone in the text is ignored.
    /// </summary>
    public static long ParseTimestamp(string text, EvaluationContext context, bool hasZone)
    {
        DateTimeParser parser = new(text, hasZone ? "timestamp with time zone" : "timestamp", context);
        parser.ReadAll();
        if (parser._special is { } special && !parser._isSpecialLocalDate)
            return hasZone || !Calendar.IsFinite(special) || special == EpochOfUnix ? special : context.TimeZone.ToLocal(special);
        long local = Calendar.ToTimestamp(parser.GetDays(), parser.GetTime());
        if (!hasZone)
            return local;
        int offset = parser._offset ?? (parser._zone ?? context.TimeZone).OffsetOfLocal(local);
        long timestamp = local - (offset * Calendar.MicrosecondsPerSecond);
        return timestamp is >= Calendar.TimestampMin and < Calendar.TimestampEnd ? timestamp : throw OutOfRange("timestamp out of range");
    }

    public static long ParseDate(string text, EvaluationContext context)
    {
        DateTimeParser parser = new(text, "date", context);
        parser.ReadAll();
        if (parser._special is not { } special || parser._isSpecialLocalDate)
            return parser.GetDays();
        return special switch
        {
            Calendar.Infinity => Calendar.DateInfinity,
            Calendar.NegativeInfinity => Calendar.DateNegativeInfinity,
            EpochOfUnix => Calendar.Split(special).Days,
            _ => Calendar.Split(context.TimeZone.ToLocal(special)).Days,
        };
    }

    public static long ParseTime(string text, EvaluationContext context)
    {
        DateTimeParser parser = new(text, "time", context);
        parser.ReadAll();
        if (parser._special is { } special && !parser._isSpecialLocalDate && Calendar.IsFinite(special))
            return Calendar.Split(context.TimeZone.ToLocal(special)).Time;
        return parser.IsTimeOfDay ? parser.GetTime() : throw parser.Invalid();
    }

    public static TimeWithZone ParseTimeTz(string text, EvaluationContext context)
    {
        DateTimeParser parser = new(text, "time with time zone", context);
        parser.ReadAll();
        if (parser._special is { } special && !parser._isSpecialLocalDate && Calendar.IsFinite(special))
            return new TimeWithZone(Calendar.Split(context.TimeZone.ToLocal(special)).Time, -context.TimeZone.OffsetAt(special));
        if (!parser.IsTimeOfDay)
            throw parser.Invalid();
        // A region's UTC offset depends on the date. Use the date in the text, or else today.
        SqlTimeZone zone = parser._zone ?? context.TimeZone;
        int offset = parser._offset ?? zone.OffsetOfLocal(Calendar.ToTimestamp(
            parser.HasDate ? parser.GetDays() : zone.IsFixed ? 0 : parser.ReadToday(), parser.GetTime()));
        return new TimeWithZone(parser.GetTime(), -offset);
    }

    /// <summary>The Julian day number of 2000-01-01. Julian days, written as <c>J2451545</c>, count from 4714 BC.</summary>
    private const long JulianDayOf2000 = 2_451_545;

    private const long EpochOfUnix = -946_684_800_000_000;

    // ---- tokens

    private void ReadAll()
    {
        int pieces = 0;
        while (true)
        {
            // Punctuation that is no part of a field separates fields, as in '(now())'.
            _rest = _rest.TrimStart(" \t\n\r\f\v,()[]{}<>\"'`~!@#$%^&*=|\\;?");
            if (_rest.IsEmpty)
                break;
            pieces++;
            if (char.IsAsciiDigit(_rest[0]))
                ReadNumber();
            else if (char.IsAsciiLetter(_rest[0]))
                ReadWord();
            else if (_rest[0] is '+' or '-')
                ReadSigned();
            else
                throw Invalid();
        }

        if (pieces == 0)
            throw Invalid();
    }

    private ReadOnlySpan<char> Take(int length)
    {
        ReadOnlySpan<char> taken = _rest[..length];
        _rest = _rest[length..];
        return taken;
    }

    private void ReadNumber()
    {
        int digits = CountDigits(_rest);
        char next = digits < _rest.Length ? _rest[digits] : ' ';
        if (next == ':')
        {
            ReadTime();
        }
        else if ((next is '-' or '/' && _day is null && !(digits == 6 && _typeName is "time" or "time with time zone"))
            || (next == '.' && _time is null && !HasDate && digits <= 4 && _rest[(digits + 1)..].Contains('.')))
        {
            ReadDate(next);
        }
        else
        {
            int fraction = next == '.' ? 1 + CountDigits(_rest[(digits + 1)..]) : 0;
            if (digits >= 4 && fraction == 4 && !HasDate && _time is null && _typeName is not ("time" or "time with time zone"))
            {
                // A year and a day of the year, as in 2026.123.
                _year = ParseNumber(Take(digits));
                _dayOfYear = (int)ParseNumber(Take(fraction)[1..]);
                return;
            }

            ReadBareNumber(Take(digits), Take(fraction));
        }
    }

    private static int CountDigits(ReadOnlySpan<char> text)
    {
        int end = text.IndexOfAnyExceptInRange('0', '9');
        return end < 0 ? text.Length : end;
    }

    /// <summary>Reads up to three date fields with the same separator between them. One field may be a month name.</summary>
    private void ReadDate(char separator)
    {
        int length = 0;
        int separators = 0;
        while (length < _rest.Length && (char.IsAsciiLetterOrDigit(_rest[length]) || (_rest[length] == separator && separators < 2)))
        {
            // In 2026-01-02T03:04, the letter starts the time.
            if (separators == 2 && char.IsAsciiLetter(_rest[length]) && char.IsAsciiDigit(_rest[length - 1]))
                break;
            separators += _rest[length] == separator ? 1 : 0;
            length++;
        }

        if ((HasDate && !(_hasMonthName && _year is null && _day is null)) || separators == 0)
            throw Invalid();
        ReadOnlySpan<char> date = Take(length);
        if (separators == 1 && CountDigits(date) >= 4 && date.Length - CountDigits(date) == 4 && separator != '/')
        {
            // A year and a day of the year, as in 2026-123.
            _year = ParseNumber(date[..CountDigits(date)]);
            _dayOfYear = (int)ParseNumber(date[(CountDigits(date) + 1)..]);
            return;
        }

        foreach (Range range in date.Split(separator))
        {
            ReadOnlySpan<char> part = date[range];
            if (part.IsEmpty)
                throw Invalid();
            if (char.IsAsciiLetter(part[0]))
                SetMonth(FindMonth(part));
            else
                ReadDatePart(part);
        }
    }

    /// <summary>Assigns a number to the year, month or day, first by its length and then by the field order of <c>DateStyle</c>.</summary>
    private void ReadDatePart(ReadOnlySpan<char> part)
    {
        int value = (int)Math.Min(ParseNumber(part), int.MaxValue);
        if (_year is null && (part.Length >= 3 || (_month is not null && _day is not null)))
        {
            _year = value;
            _hasShortYear = part.Length <= 2;
        }
        else if (_hasMonthName && _hasShortYear && _day is null && part.Length >= 3)
        {
            // Input such as 08-Jan-1999 under YMD order: the first number was the day after all.
            (_day, _year, _hasShortYear) = ((int?)_year, value, false);
        }
        else if (_year is null && _month is null && _day is null && _context.DateOrder == DateOrder.YearMonthDay)
        {
            _year = value;
            _hasShortYear = part.Length <= 2;
        }
        else if (_month is null && (_year is not null || _day is not null || _context.DateOrder == DateOrder.MonthDayYear))
        {
            _month = value;
        }
        else if (_day is null)
        {
            _day = value;
        }
        else
        {
            throw Invalid();
        }
    }

    private void ReadTime()
    {
        int length = _rest.IndexOfAnyExcept(Texts.TimeChars);
        ReadOnlySpan<char> text = Take(length < 0 ? _rest.Length : length);
        if (_time is not null)
            throw Invalid();
        int point = text.IndexOf('.');
        ReadOnlySpan<char> whole = point < 0 ? text : text[..point];
        Span<long> parts = stackalloc long[3];
        int count = 0;
        foreach (Range range in whole.Split(':'))
        {
            if (count == 3 || whole[range].IsEmpty)
                throw Invalid();
            parts[count++] = ParseNumber(whole[range]);
        }

        // Two parts with a fraction are minutes and seconds.
        if (count == 2 && point >= 0)
            (parts[0], parts[1], parts[2]) = (0, parts[0], parts[1]);
        if (text.Count('.') > 1 || (point >= 0 && text[point..].Contains(':')))
            throw Invalid();
        SetTime(parts[0], parts[1], parts[2], point < 0 ? 0 : ParseFraction(text[point..]));
    }

    private void SetTime(long hours, long minutes, long seconds, long microseconds)
    {
        bool isEndOfDay = hours == 24 && minutes == 0 && seconds == 0 && microseconds == 0;
        if (minutes > 59 || seconds > 60 || (hours > 23 && !isEndOfDay))
            throw OutOfRange($"date/time field value out of range: \"{_text}\"");
        _time = (hours * Calendar.MicrosecondsPerHour) + (minutes * Calendar.MicrosecondsPerMinute) + (
            seconds * Calendar.MicrosecondsPerSecond) + microseconds;
        if (_time > Calendar.MicrosecondsPerDay)
            throw FieldOutOfRange();
    }

    /// <summary>
    /// Converts a fraction of a second to microseconds. It goes through a double, so that half a microsecond rounds as in PostgreSQL.
    /// </summary>
    internal static long ParseFraction(ReadOnlySpan<char> text) => text.Length <= 1
        ? 0
        : (long)Math.Round(double.Parse(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture) * 1_000_000);

    /// <summary>Reads digits without separators: a date (<c>20260102</c>), a time (<c>030405</c>) or a single date field.</summary>
    private void ReadBareNumber(ReadOnlySpan<char> digits, ReadOnlySpan<char> fraction)
    {
        bool isClock = _typeName is "time" or "time with time zone";
        bool isDate = !HasDate && digits.Length is 8 or 6 && fraction.IsEmpty && !HasDate && !(isClock && digits.Length == 6);
        if (isDate)
        {
            _hasShortYear = digits.Length == 6;
            _year = ParseNumber(digits[..^4]);
            _month = (int)ParseNumber(digits[^4..^2]);
            _day = (int)ParseNumber(digits[^2..]);
        }
        else if (_time is null && digits.Length is 6 or 4 && (isClock || (_year is not null && _day is not null)))
        {
            long seconds = digits.Length == 6 ? ParseNumber(digits[4..]) : 0;
            SetTime(ParseNumber(digits[..2]), ParseNumber(digits[2..4]), seconds, ParseFraction(fraction));
        }
        else if (fraction.IsEmpty && (HasDate || digits.Length <= 2 || (digits.Length <= 5 && !_rest.IsWhiteSpace()))
            && _typeName != "time")
        {
            if (_month is not null && _day is null && digits.Length <= 2)
                _day = (int)ParseNumber(digits);
            else
                ReadDatePart(digits);
        }
        else
        {
            throw digits.Length + fraction.Length >= 8 ? FieldOutOfRange() : Invalid();
        }
    }

    private void ReadSigned()
    {
        if (_rest[1..].StartsWith("infinity", StringComparison.OrdinalIgnoreCase))
        {
            _special = _rest[0] == '-' ? Calendar.NegativeInfinity : Calendar.Infinity;
            Take(9);
            return;
        }

        int length = 1 + Math.Max(_rest[1..].IndexOfAnyExcept(Texts.TimeChars), -1);
        if (length == 0)
            length = _rest.Length;
        ReadOnlySpan<char> offset = Take(length);
        if (_offset is not null || (_time is null && _day is null && SqlTimeZone.TryParseOffset(offset, out _)))
            throw Invalid();
        _offset = SqlTimeZone.TryParseOffset(offset, out int seconds)
            ? seconds
            : throw new SqlException(SqlState.InvalidTimeZoneOffset, $"time zone displacement out of range: \"{_text}\"");
    }

    private void ReadWord()
    {
        int length = _rest.IndexOfAnyExcept(Texts.Letters);
        length = length < 0 ? _rest.Length : length;
        string word = _rest[..length].ToString().ToLowerInvariant();
        if (word == "t" && length < _rest.Length && char.IsAsciiDigit(_rest[length]))
        {
            Take(length);
            return;
        }

        if (word is "j" or "jd" or "julian" && length < _rest.Length && char.IsAsciiDigit(_rest[length]) && !HasDate)
        {
            Take(length);
            (int julianYear, int julianMonth, int julianDay) =
                Calendar.ToDate(ParseNumber(Take(CountDigits(_rest))) - JulianDayOf2000);
            (_year, _month, _day) = (julianYear, julianMonth, julianDay);
            return;
        }

        int month = FindMonthOrZero(word);
        if (month > 0)
        {
            Take(length);
            SetMonth(month);
            if (!_rest.IsEmpty && _rest[0] is '-' or '/')
                Take(1);
            return;
        }

        if (!TryReadSpecial(word) && !IsFiller(word))
        {
            ReadZone();
            return;
        }

        Take(length);
        if (!_rest.IsEmpty && _rest[0] == '.')
            Take(1);
    }

    private static bool IsFiller(string word) => word is "at" or "on" or "tues" or "weds" or "thur" or "thurs" or "sunday" or "monday"
        or "tuesday" or "wednesday" or "thursday" or "friday" or "saturday" || s_days.Contains(word);

    private bool TryReadSpecial(string word)
    {
        switch (word)
        {
            case "ad":
                return true;
            case "bc":
                return _isBeforeChrist = true;
            case "am" or "pm":
                _isAfternoon = word == "pm";
                return true;
            case "now":
                _special = _context.ReadClockForLiteral();
                return true;
            case "epoch":
                _special = EpochOfUnix;
                return true;
            case "infinity" or "inf":
                _special = Calendar.Infinity;
                return true;
            case "allballs":
                _time = 0;
                _offset = 0;
                return true;
            case "today" or "tomorrow" or "yesterday":
                long days = ReadToday();
                days += word switch { "today" => 0, "tomorrow" => 1, _ => -1 };
                (int year, int month, int day) = Calendar.ToDate(days);
                (_year, _month, _day, _isSpecialLocalDate) = (year, month, day, true);
                return true;
            default:
                return false;
        }
    }

    private readonly long ReadToday() => Calendar.Split(_context.TimeZone.ToLocal(_context.ReadClockForLiteral())).Days;

    private void ReadZone()
    {
        int length = _rest.IndexOfAny(" \t\n,");
        string name = Take(length < 0 ? _rest.Length : length).ToString();
        if (_zone is not null || _offset is not null || (_time is null && !HasDate) || !SqlTimeZone.TryFind(name, out _zone))
        {
            throw name.Contains('/', StringComparison.Ordinal)
                ? new SqlException(SqlState.InvalidParameterValue, $"time zone \"{name.ToLowerInvariant()}\" not recognized")
                : Invalid();
        }
    }

    private void SetMonth(int month)
    {
        // In "2 Jan", the number was first taken as the month, so it becomes the day.
        _hasMonthName = true;
        if (_month is not null && _day is null)
            _day = _month;
        else if (_month is not null)
            throw Invalid();
        _month = month;
    }

    private readonly int FindMonth(ReadOnlySpan<char> name) =>
        FindMonthOrZero(name.ToString().ToLowerInvariant()) is > 0 and var month ? month : throw Invalid();

    private static int FindMonthOrZero(string word) =>
        word == "sept" ? 9 : Math.Max(Array.IndexOf(s_months, word), Array.IndexOf(s_monthNames, word)) + 1;

    // ---- results

    private readonly long GetTime()
    {
        long time = _time ?? 0;
        if (_isAfternoon is not { } isAfternoon)
            return time;
        long hours = time / Calendar.MicrosecondsPerHour;
        if (hours > 12)
            throw OutOfRange($"date/time field value out of range: \"{_text}\"");
        return time + ((isAfternoon ? hours == 12 ? 0 : 12 : hours == 12 ? -12 : 0) * Calendar.MicrosecondsPerHour);
    }

    private readonly long GetDays()
    {
        // A single number is taken as a month, so most inputs with only one number are reported as out of range.
        if (_month is < 1 or > 12)
            throw FieldOutOfRange();
        if (_year is not { } year || ((_month is null || _day is null) && _dayOfYear is null))
            throw Invalid();
        if (_isBeforeChrist)
            year = year > 0 ? 1 - year : throw FieldOutOfRange();
        else if (_hasShortYear)
            year += year < 70 ? 2000 : 1900;
        else if (year == 0)
            throw FieldOutOfRange();

        if (_dayOfYear is { } dayOfYear)
            return dayOfYear is > 0 and <= 366 ? Calendar.ToDays(year, 1, 1) + dayOfYear - 1 : throw FieldOutOfRange();
        int month = _month!.Value;
        int day = _day!.Value;
        if (month is < 1 or > 12 || day < 1 || day > Calendar.DaysInMonth(year, month))
            throw FieldOutOfRange();
        return year is >= Calendar.YearMin and <= Calendar.DateYearMax && Calendar.ToDays(year, month, day) >= -JulianDayOf2000
            ? Calendar.ToDays(year, month, day)
            : throw OutOfRange($"{_typeName} out of range: \"{_text}\"");
    }

    private readonly long ParseNumber(ReadOnlySpan<char> digits) =>
        long.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out long value) ? value : throw Invalid();

    private readonly SqlException Invalid() =>
        new(SqlState.InvalidDateTimeFormat, $"invalid input syntax for type {_typeName}: \"{_text}\"");

    private readonly SqlException FieldOutOfRange() => OutOfRange($"date/time field value out of range: \"{_text}\"");

    private static SqlException OutOfRange(string message) => new(SqlState.DateTimeOverflow, message);
}
