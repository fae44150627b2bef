using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Types.Times;

/// <summary>
/// Parses interval input such as <c>1 year 2 mons 3 days 04:05:06</c>, <c>1.5 hours ago</c>, <c>1-2</c>, <c>P1Y2MT3H</c>.
/// </summary>
internal ref struct IntervalParser
{
    // The largest accepted number. Even sums of this many hours fit in a decimal when converted to microseconds.
    private const decimal CountMax = 1e19m;

    private readonly string _text;
    private readonly IntervalFields _fields;
    private ReadOnlySpan<char> _rest;
    private decimal _microseconds;
    private decimal _days;
    private decimal _months;
    private Units _seen;
    private bool _negatesAll;

    private IntervalParser(string text, IntervalFields fields)
    {
        _text = text;
        _fields = fields;
        _rest = text.AsSpan().Trim(" \t\n\r\f\v");
    }

    /// <summary>The units of an interval. Each may appear only once in the input.</summary>
    [Flags]
    private enum Units
    {
        None = 0,
        Microsecond = 1 << 0,
        Millisecond = 1 << 1,
        Second = 1 << 2,
        Minute = 1 << 3,
        Hour = 1 << 4,
        Day = 1 << 5,
        Week = 1 << 6,
        Month = 1 << 7,
        Year = 1 << 8,
        Decade = 1 << 9,
        Century = 1 << 10,
        Millennium = 1 << 11,
        Time = Microsecond | Millisecond | Second | Minute | Hour,
    }

    /// <summary>
    /// Parses an interval. <paramref name="fields"/> comes from the type modifier; its smallest field is the unit of a bare number, as in
    /// <c>interval '5' day</c>.
    /// </summary>
    public static SqlInterval Parse(string text, IntervalStyle style, IntervalFields fields = IntervalFields.All)
    {
        IntervalParser parser = new(text, fields);

        // In the SQL standard style, a leading minus applies to all fields unless another field has its own sign.
        parser._negatesAll = style == IntervalStyle.SqlStandard && parser._rest.StartsWith('-')
            && !text.Contains('+', StringComparison.Ordinal) && !parser._rest.Contains(" -", StringComparison.Ordinal);
        if (parser._rest.Length > 1 && parser._rest[0] is 'P' && parser._rest[1] != ' ')
            parser.ReadIso();
        else
            parser.ReadAll();
        return parser.GetResult();
    }

    private readonly SqlInterval GetResult() =>
        _months is >= int.MinValue and <= int.MaxValue && _days is >= int.MinValue and <= int.MaxValue
            && Math.Round(_microseconds) is >= long.MinValue and <= long.MaxValue
        ? new SqlInterval((long)Math.Round(_microseconds), (int)_days, (int)_months)
        : throw FieldOutOfRange();

    private void ReadAll()
    {
        int pieces = 0;
        while (!_rest.IsEmpty)
        {
            if (_rest[0] is '@' or ' ' or '\t' or '\n' or ',')
            {
                _rest = _rest[1..];
            }
            else if (_rest.Equals("ago", StringComparison.OrdinalIgnoreCase) && pieces > 0)
            {
                (_months, _days, _microseconds) = (-_months, -_days, -_microseconds);
                return;
            }
            else
            {
                ReadPiece();
                GetResult();
                pieces++;
            }
        }

        if (pieces == 0)
            throw Invalid();
    }

    private void ReadPiece()
    {
        bool isNegative = _rest[0] == '-' || _negatesAll;
        if (_rest[0] is '-' or '+')
            _rest = _rest[1..].TrimStart(" \t\n");
        int length = _rest.IndexOfAnyExcept(Texts.NumberChars);
        ReadOnlySpan<char> digits = length < 0 ? _rest : _rest[..length];
        _rest = _rest[digits.Length..];
        if (digits.IsEmpty || !(char.IsAsciiDigit(digits[0]) || digits[0] == '.'))
            throw Invalid();
        if (digits.Contains(':'))
        {
            _microseconds += ReadTime(digits) * (isNegative ? -1 : 1);
            See(Units.Time);
        }
        else if (digits.Contains('-'))
        {
            int dash = digits.IndexOf('-');
            ReadOnlySpan<char> rest = digits[(dash + 1)..];
            int end = rest.IndexOf('-');
            decimal month = ParseNumber(end < 0 ? rest : rest[..end]);
            if (month >= 12 || end >= 0)
                throw month >= 12 ? FieldOutOfRange() : Invalid();
            decimal months = (ParseNumber(digits[..dash]) * 12) + month;
            _months += isNegative ? -months : months;
            See(Units.Month);
        }
        else
        {
            decimal count = ParseNumber(digits);
            Units unit = UnitOf(ReadUnit());
            Add(isNegative ? -count : count, unit);
            See(unit == Units.Second && count % 1 != 0 ? Units.Second | Units.Millisecond | Units.Microsecond : unit);
        }
    }

    private void See(Units units) => _seen = (_seen & units) == Units.None ? _seen | units : throw Invalid();

    private readonly decimal ReadTime(ReadOnlySpan<char> text)
    {
        Span<decimal> parts = stackalloc decimal[3];
        int count = 0;
        foreach (Range range in text.Split(':'))
        {
            if (count == 3 || text[range].IsEmpty)
                throw Invalid();
            parts[count++] = ParseNumber(text[range]);
        }

        // Two parts are hours and minutes, unless the second one has a fraction or the type says minute to second.
        bool isShort = count == 2 && (text.Contains('.') || _fields == (IntervalFields.Minute | IntervalFields.Second));
        (decimal hours, decimal minutes, decimal seconds) = isShort ? (0, parts[0], parts[1]) : (parts[0], parts[1], parts[2]);
        if (minutes >= 60 && !isShort || seconds > 60)
            throw FieldOutOfRange();
        return (hours * Calendar.MicrosecondsPerHour) + (minutes * Calendar.MicrosecondsPerMinute) + Math.Round(
            seconds * Calendar.MicrosecondsPerSecond);
    }

    private string ReadUnit()
    {
        _rest = _rest.TrimStart(" \t\n");
        int length = _rest.IndexOfAnyExcept(Texts.Letters);
        ReadOnlySpan<char> word = length < 0 ? _rest : _rest[..length];
        if (word.IsEmpty || word.Equals("ago", StringComparison.OrdinalIgnoreCase))
            return _rest.IsEmpty ? UnitOfFields() : IsBeforeTime() ? "day" : throw Invalid();
        _rest = _rest[word.Length..];
        return word.ToString().ToLowerInvariant();
    }

    /// <summary>
    /// Whether a time or a number of hours follows, which makes the preceding bare number a day count, as in <c>3 04:05</c> or <c>3 4
    /// hours</c>.
    /// </summary>
    private readonly bool IsBeforeTime()
    {
        StackGuard.Check();
        IntervalParser next = this;
        next._rest = _rest.IndexOfAnyExcept(Texts.NumberChars) is >= 0 and int length ? _rest[length..] : [];
        return _rest[..^next._rest.Length].Contains(':') || (next._rest.Length < _rest.Length && UnitOf(next.ReadUnit()) == Units.Hour);
    }

    private readonly string UnitOfFields()
    {
        if (_fields.HasFlag(IntervalFields.Second) || _fields == IntervalFields.All)
            return "second";
        return _fields.HasFlag(IntervalFields.Minute) ? "minute" : _fields.HasFlag(IntervalFields.Hour) ? "hour"
            : _fields.HasFlag(IntervalFields.Day) ? "day" : _fields.HasFlag(IntervalFields.Month) ? "month" : "year";
    }

    /// <summary>Looks up a unit name. As in PostgreSQL, only the first ten letters are compared.</summary>
    private readonly Units UnitOf(string word) => word[..Math.Min(word.Length, 10)] switch
    {
        "us" or "usec" or "usecs" or "usecond" or "useconds" or "microsecon" => Units.Microsecond,
        "ms" or "msec" or "msecs" or "msecond" or "mseconds" or "millisecon" => Units.Millisecond,
        "s" or "sec" or "secs" or "second" or "seconds" => Units.Second,
        "m" or "min" or "mins" or "minute" or "minutes" => Units.Minute,
        "h" or "hr" or "hrs" or "hour" or "hours" => Units.Hour,
        "d" or "day" or "days" => Units.Day,
        "w" or "week" or "weeks" => Units.Week,
        "mon" or "mons" or "month" or "months" => Units.Month,
        "y" or "yr" or "yrs" or "year" or "years" => Units.Year,
        "dec" or "decs" or "decade" or "decades" => Units.Decade,
        "c" or "cent" or "century" or "centuries" => Units.Century,
        "mil" or "mils" or "millennium" or "millennia" => Units.Millennium,
        _ => throw Invalid(),
    };

    /// <summary>
    /// Adds a quantity. Fractions spill into smaller units: half a month is 15 days, and half a day is 12 hours. Fractional years are
    /// rounded to whole months.
    /// </summary>
    private void Add(decimal count, Units unit)
    {
        switch (unit)
        {
            case Units.Microsecond or Units.Millisecond:
                _microseconds += count * (unit == Units.Millisecond ? 1000 : 1);
                break;
            case Units.Second:
                _microseconds += Math.Round(count * Calendar.MicrosecondsPerSecond);
                break;
            case Units.Minute or Units.Hour:
                _microseconds += count * (unit == Units.Hour ? Calendar.MicrosecondsPerHour : Calendar.MicrosecondsPerMinute);
                break;
            case Units.Day or Units.Week:
                AddDays(count * (unit == Units.Week ? 7 : 1));
                break;
            case Units.Month:
                _months += Math.Truncate(count);
                AddDays((count - Math.Truncate(count)) * IntervalMath.DaysPerMonth);
                break;
            default:
                AddYears(count * unit switch { Units.Decade => 10, Units.Century => 100, Units.Millennium => 1000, _ => 1 });
                break;
        }
    }

    private void AddYears(decimal count) => _months += Math.Round(count * 12);

    private void AddDays(decimal count)
    {
        _days += Math.Truncate(count);
        _microseconds += Math.Round((count - Math.Truncate(count)) * Calendar.MicrosecondsPerDay);
    }

    /// <summary>Reads the ISO 8601 format with designators, such as <c>P1Y2MT3H</c>. The units after the T are time units.</summary>
    private void ReadIso()
    {
        _rest = _rest[1..];
        bool isTime = false;
        while (!_rest.IsEmpty)
        {
            if (_rest[0] == 'T')
            {
                isTime = true;
                _rest = _rest[1..];
                continue;
            }

            int length = _rest.IndexOfAnyExcept(Texts.NumberChars);
            if (length < 0 || (length > 0 && _rest[length] == 'T'))
            {
                ReadIsoFields(length < 0 ? _rest.Length : length, isTime);
                continue;
            }

            if (length <= 0)
                throw Invalid();
            decimal count = ParseNumber(_rest[..length]);
            string unit = (_rest[length], isTime) switch
            {
                ('Y', false) => "year",
                ('M', false) => "month",
                ('W', false) => "week",
                ('D', false) => "day",
                ('H', true) => "hour",
                ('M', true) => "minute",
                ('S', true) => "second",
                _ => throw Invalid(),
            };
            Add(count, UnitOf(unit));
            GetResult();
            _rest = _rest[(length + 1)..];
        }
    }

    /// <summary>Reads the ISO 8601 alternative format, <c>P0001-02-03T04:05:06</c>, with or without separators.</summary>
    private void ReadIsoFields(int length, bool isTime)
    {
        string text = _rest[..length].ToString();
        string[] parts = text.Split(isTime ? ':' : '-', 3);
        if (parts.Length == 1 && length == (isTime ? 6 : 8))
            parts = [text[..^4], text[^4..^2], text[^2..]];
        foreach ((string part, string unit) in parts.Zip<string, string>(isTime ? ["hour", "minute", "second"] : ["year", "month", "day"]))
            Add(ParseNumber(part), UnitOf(unit));
        GetResult();
        _rest = _rest[length..];
    }

    private readonly decimal ParseNumber(ReadOnlySpan<char> text) =>
        decimal.TryParse(text, NumberStyles.AllowDecimalPoint | NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture,
            out decimal value)
            ? Math.Abs(value) <= CountMax ? value : throw FieldOutOfRange()
            : throw Invalid();

    private readonly SqlException Invalid() => _text.Trim().TrimStart('-', '+').Equals("infinity", StringComparison.OrdinalIgnoreCase)
        ? SqlException.NotSupported("An infinite interval")
        : new(SqlState.InvalidDateTimeFormat, $"invalid input syntax for type interval: \"{_text}\"");

    private readonly SqlException FieldOutOfRange() => new(SqlState.IntervalOverflow, $"interval field value out of range: \"{_text}\"");
}
