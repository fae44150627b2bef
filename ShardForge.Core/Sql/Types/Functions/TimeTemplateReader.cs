using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Times;
using Calendar = ShardForge.Sql.Types.Times.Calendar;
using Piece = ShardForge.Sql.Types.Functions.TimeTemplate.Piece;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements <c>to_timestamp</c> and <c>to_date</c>. Fields that the template omits default to midnight on 1 January, 1 BC.
/// </summary>
internal sealed class TimeTemplateReader
{
    private const long JulianDayOf2000 = 2_451_545;

    private readonly Dictionary<string, long> _fields = new(StringComparer.Ordinal);
    private readonly string _text;
    private int _at;

    // The number of spaces skipped in the text, minus the template separators that the text lacked.
    private int _skipped;
    private int _fractionDigits = 6;
    private bool _hasShortYear;
    private bool? _isIso;

    /// <remarks>If <paramref name="isStrict"/>, as in a JSON path, the text must have all of the template and nothing else.</remarks>
    public TimeTemplateReader(string text, string template, bool isStrict = false)
    {
        _text = text;
        bool isExact = isStrict || template.StartsWith("FX", StringComparison.Ordinal);
        IReadOnlyList<Piece> pieces = TimeTemplate.Split(template);
        for (int i = 0; i < pieces.Count && (isStrict || _at < text.Length); i++)
        {
            if (isStrict)
                Require(pieces[i]);
            if (!isExact && (i == 0 || pieces[i].Name.Length > 0))
                SkipBlanks();
            if (pieces[i].Name.Length == 0)
            {
                SkipLiteral(pieces[i], isExact);
                continue;
            }

            // In YYYYMMDD each number has a fixed width. A number before a separator takes all the digits that are there.
            Read(pieces[i].Name.ToUpperInvariant(),
                isFixed: pieces[i] is { IsUnpadded: false, Ordinal: "" } && i + 1 < pieces.Count && IsNumber(pieces[i + 1]));
            (_at, _skipped) = (_at + pieces[i].Ordinal.Length, 0);
            if (!isExact)
                SkipBlanks();
        }

        if (isStrict && _at < text.AsSpan().TrimEnd().Length)
            throw Invalid("trailing characters remain in input string after datetime format");
        long time = GetTime();
        Local = Calendar.ToTimestamp(GetDays(), time);
    }

    public long Local { get; }

    private char Next => _at < _text.Length ? _text[_at] : '\0';

    private long this[string name] => _fields.GetValueOrDefault(name);

    public long ToUtc(SqlTimeZone zone) => !_fields.ContainsKey("TZH") && !_fields.ContainsKey("TZM") ? zone.ToUtc(Local)
        : Local - (_fields.GetValueOrDefault("sign",
            1) * ((Within(this["TZH"], 15) * 60) + Within(this["TZM"], 59)) * Calendar.MicrosecondsPerMinute);

    private static bool IsNumber(Piece piece) => piece.Name.Length > 0
        ? piece.Name != "TZH" && WordsOf(piece.Name.ToUpperInvariant()) is null : piece.Literal is [>= '0' and <= '9', ..];

    private static bool IsSeparator(char c) => c is > '\0' and < '\x7F' && !char.IsAsciiLetterOrDigit(c);

    private void Require(Piece piece)
    {
        if (_at >= _text.Length)
            throw Invalid("input string is too short for datetime format");
        if (piece.Name.Length == 0 && !_text.AsSpan(_at).StartsWith(piece.Literal, StringComparison.Ordinal))
            throw Invalid($"unmatched format {(piece.IsQuoted ? "character" : "separator")} \"{piece.Literal}\"");
    }

    private void SkipBlanks()
    {
        for (; char.IsWhiteSpace(Next); _at++)
            _skipped++;
    }

    private void SkipLiteral(Piece piece, bool isExact)
    {
        foreach (char c in piece.Literal)
        {
            if (isExact || (IsSeparator(c) && !piece.IsQuoted ? IsSeparator(Next) : _skipped <= 0))
                _at++;
            else
                _skipped--;
        }
    }

    private static (string Field, string[] Words)? WordsOf(string name) => name switch
    {
        "MONTH" => ("MM", TimeTemplate.Months),
        "MON" => ("MM", Array.ConvertAll(TimeTemplate.Months, static month => month[..3])),
        "RM" => ("MM", TimeTemplate.Romans),
        "DAY" => ("D", TimeTemplate.Days),
        "DY" => ("D", Array.ConvertAll(TimeTemplate.Days, static day => day[..3])),
        "AM" or "PM" => ("half", ["am", "pm"]),
        "A.M." or "P.M." => ("half", ["a.m.", "p.m."]),
        "AD" or "BC" => ("era", ["ad", "bc"]),
        "A.D." or "B.C." => ("era", ["a.d.", "b.c."]),
        _ => null,
    };

    private void Read(string name, bool isFixed)
    {
        if (name is "TZ" or "OF")
            throw new SqlException(SqlState.FeatureNotSupported, $"formatting field \"{name}\" is only supported in to_char");
        if (name is ['I' or 'Y' or 'W', ..] or "D" or "DD" or "DDD" or "MM" or "MON" or "MONTH" or "RM"
            && (_isIso ??= name[0] == 'I') != (name[0] == 'I'))
            throw Invalid("invalid combination of date conventions");
        if (WordsOf(name) is var (field, words))
        {
            string word = words.Where(each => _text.AsSpan(_at).StartsWith(each, StringComparison.OrdinalIgnoreCase))
                .MaxBy(static each => each.Length)
                ?? throw Invalid($"invalid value \"{_text[_at..]}\" for \"{name}\"");
            Set(field, Array.IndexOf(words, word) + 1);
            _at += word.Length;
        }
        else if (name == "Y,YYY")
        {
            long thousands = ReadNumber(name, width: null);
            _at += Next == ',' ? 1 : throw Invalid("invalid input string for \"Y,YYY\"");
            Set("YYYY", (thousands * 1_000) + ReadNumber(name, 3));
        }
        else
        {
            if (name == "TZH")
                Set("sign", (Next is '+' or '-' ? _text[_at++] == '-' : _skipped > 0 && _text[_at - 1] == '-') ? -1 : 1);
            ReadField(name, isFixed);
        }
    }

    private void ReadField(string name, bool isFixed)
    {
        int width = name switch
        {
            ['H', ..] or "TZH" or "TZM" => 2,
            "MS" or "IDDD" => 3,
            "US" => 6,
            "ID" => 1,
            ['F', 'F', var n] => n - '0',
            _ => name.Length
        };
        int start = _at;
        long value = ReadNumber(name, isFixed ? width : null);
        int digits = _at - start;
        _fractionDigits = name[0] == 'F' ? width : _fractionDigits;
        _hasShortYear |= name is "YY" or "Y" or "IY" or "I";
        (string field, long number) = name switch
        {
            "YYY" or "YY" or "Y" or "IYY" or "IY" or "I" when digits < 4 =>
                ("YYYY", value + value switch { < 70 => 2000, < 100 => 1900, < 520 => 2000, _ => 1000 }),
            [.., 'Y'] or "I" => ("YYYY", value),
            "HH" => ("HH12", value),
            "MS" => (name, value * (long)Math.Pow(10, Math.Max(3 - digits, 0))),
            "US" or ['F', ..] => ("US", value * (long)Math.Pow(10, Math.Max(6 - digits, 0))),
            "SSSSS" => ("SSSS", value),
            "ID" => ("D", (value % 7) + 1),
            _ => (name, value),
        };
        Set(field, number);
    }

    private long ReadNumber(string name, int? width)
    {
        SkipBlanks();
        int start = _at;
        _at += Next is '-' or '+' ? 1 : 0;
        while (char.IsAsciiDigit(Next) && _at - start != width)
            _at++;
        if (_at == start || !char.IsAsciiDigit(_text[_at - 1]) || _at - start < width)
            throw Invalid($"invalid value \"{_text[start..]}\" for \"{name}\"");
        return int.TryParse(_text.AsSpan(start, _at - start), CultureInfo.InvariantCulture, out int value) ? value : throw OutOfRange();
    }

    private void Set(string field, long value) =>
        _fields[field] = this[field] == 0 || this[field] == value
            ? value : throw Invalid($"conflicting values for \"{field}\" field in formatting string");

    private long GetTime()
    {
        long hour = _fields.GetValueOrDefault("HH12", _fields.GetValueOrDefault("HH24", this["SSSS"] / 3_600));
        if (_fields.ContainsKey("HH12") || _fields.ContainsKey("half"))
            hour = hour is >= 1 and <= 12
                ? (hour % 12) + (this["half"] == 2 ? 12 : 0) : throw Invalid($"hour \"{hour}\" is invalid for the 12-hour clock");
        long seconds = (Within(hour, 23) * 3_600) + (Within(_fields.GetValueOrDefault("MI", this["SSSS"] / 60 % 60), 59) * 60)
            + Within(_fields.GetValueOrDefault("SS", this["SSSS"] % 60), 59);
        return Calendar.RoundSeconds((seconds * Calendar.MicrosecondsPerSecond) + Within((this["MS"] * 1_000) + this["US"], 999_999),
            _fractionDigits);
    }

    /// <summary>Returns the astronomical year, in which 0 is 1 BC.</summary>
    private long GetYear()
    {
        long year = this["YYYY"];
        if (this["CC"] is not 0 and long century && (year == 0 || _hasShortYear))
            year = Math.Sign(century) * (((Math.Abs(century) - 1) * 100) + (year == 0 ? 1 : ((year + 99) % 100) + 1));
        year *= this["era"] == 2 ? -1 : 1;
        return Math.Abs(year) > Calendar.DateYearMax ? throw OutOfRange() : year < 0 ? year + 1 : year;
    }

    private long GetDays()
    {
        if (this["J"] != 0)
            return this["J"] - JulianDayOf2000;
        long year = GetYear();
        if (this["YYYY"] == 0 && this["CC"] == 0 && (this["IDDD"] != 0 || this["DDD"] != 0 || this["WW"] != 0))
            throw Invalid("cannot calculate day of year without year information");
        long first = Calendar.ToDays(year, 1, 1);
        if (this["IW"] != 0 || this["IDDD"] != 0)
        {
            // The first ISO week is the week that contains 4 January.
            long monday = first + 3 - ((Calendar.DayOfWeek(first + 3) + 6) % 7);
            return monday + (this["IW"] == 0 ? this["IDDD"] - 1 : ((this["IW"] - 1) * 7) + (this["D"] == 0 ? 0 : (this["D"] + 5) % 7));
        }

        long dayOfYear = this["WW"] == 0 ? this["DDD"] : (this["WW"] * 7) - 6;
        if (dayOfYear != 0 && (this["MM"] == 0 || this["DD"] == 0))
            return first + Within(dayOfYear - 1, Calendar.ToDays(year, 12, 31) - first);
        int month = (int)Math.Max(Within(this["MM"], 12), 1);
        return Calendar.ToDays(year, month,
            (int)Math.Max(Within(this["W"] == 0 ? this["DD"] : (this["W"] * 7) - 6, Calendar.DaysInMonth(year, month)), 1));
    }

    private long Within(long value, long max) => value >= 0 && value <= max ? value : throw OutOfRange();

    private SqlException OutOfRange() => new(SqlState.DateTimeOverflow, $"date/time field value out of range: \"{_text}\"");

    private static SqlException Invalid(string message) => new(SqlState.InvalidDateTimeFormat, message);
}
