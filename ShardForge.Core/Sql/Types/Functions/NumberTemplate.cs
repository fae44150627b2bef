using System.Globalization;
using System.Numerics;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Formats numbers with a template, as in <c>to_char(n, 'FM9,999.00')</c> (section 9.8 of PostgreSQL's manual).</summary>
/// <remarks>
/// 9 and 0 are digit positions, which are zero-padded from the first 0 on. The sign comes just before the first digit, unless the template
/// has a position for it.
/// </remarks>
internal sealed class NumberTemplate
{
    public const int RomanWidth = 15;

    private const int RomanLargest = 3999;
    private const string EscapedQuote = "\\\"";

    private static readonly string[] s_pieces =
        ["EEEE", "MI", "PL", "SG", "PR", "RN", "TH", "FM", "9", "0", ".", "D", ",", "G", "S", "L", "V", "B"];

    private static readonly (int Number, string Sign)[] s_romans =
    [
        (1000, "M"), (900, "CM"), (500, "D"), (400, "CD"), (100, "C"), (90, "XC"), (50, "L"), (40, "XL"), (10, "X"),
        (9, "IX"), (5, "V"), (4, "IV"), (1, "I"),
    ];

    private readonly List<string> _pieces = [];
    private readonly HashSet<string> _seen = new(StringComparer.Ordinal);
    private readonly bool _isUnpadded;
    private readonly int _wholePlaces;
    private readonly int _shift;                    // digits after V, each of which multiplies the number by ten
    private readonly int _firstZero = int.MaxValue; // position of the first 0 before the point
    private readonly int _lastZero = -1;            // position of the last 0 after the point
    private int _fractionPlaces;
    private bool _keepsMinus;                       // keeps the sign of a negative float that rounds to zero

    public NumberTemplate(string template)
    {
        bool isBehindPoint = false;
        bool isBehindShift = false;
        for (int at = 0; at < template.Length;)
        {
            Interrupts.Check();
            string piece = template[at] == '"' ? Quoted(template, at)
                : template.AsSpan(at).StartsWith(EscapedQuote) ? EscapedQuote : Find(template.AsSpan(at)) ?? template[at].ToString();
            at += piece.Length;
            if (DescribeClash(piece, isBehindPoint) is { } clash)
                throw new SqlException(SqlState.SyntaxError, clash);
            _seen.Add(piece);
            _isUnpadded |= piece == "FM";
            isBehindPoint |= piece is "." or "D";
            isBehindShift |= piece == "V";
            if (piece is "9" or "0")
            {
                if (piece == "0" && !isBehindPoint)
                    _firstZero = Math.Min(_firstZero, _wholePlaces);
                if (piece == "0" && isBehindPoint)
                    _lastZero = _fractionPlaces;
                _wholePlaces += isBehindPoint ? 0 : 1;
                _fractionPlaces += isBehindPoint ? 1 : 0;
                _shift += isBehindShift ? 1 : 0;
            }

            if (piece != "FM")
                _pieces.Add(piece);
        }
    }

    public IReadOnlyList<string> Pieces => _pieces;

    public int WholePlaces => _wholePlaces;

    public int FractionPlaces => _fractionPlaces;

    public int Shift => _shift;

    public bool IsUnpadded => _isUnpadded;

    /// <summary>Returns the error message if a pattern conflicts with an earlier pattern, and null otherwise.</summary>
    private string? DescribeClash(string piece, bool isBehindPoint)
    {
        string[] rivals = piece switch
        {
            "S" => ["S", "MI", "PL", "SG", "PR"],
            "MI" or "PL" or "SG" => ["S"],
            "PR" => ["S", "MI", "PL", "SG"],
            "9" or "0" => ["PR"],
            "." or "D" => [".", "D", "V"],
            "EEEE" => ["S", "MI", "PL", "SG", "PR", "RN", "rn", "V"],
            _ => [],
        };
        string? rival = piece == "EEEE" && _isUnpadded ? "FM" : piece == "V" && isBehindPoint ? "."
            : s_pieces.Contains(piece, StringComparer.OrdinalIgnoreCase) && _seen.Contains("EEEE")
                ? "EEEE" : Array.Find(rivals, _seen.Contains);
        return rival is null ? null : $"cannot use \"{piece}\" after \"{rival}\"";
    }

    private static string Quoted(string template, int at)
    {
        int end = at;
        TimeTemplate.ReadQuoted(template, ref end);
        return template[at..end];
    }

    public static string Unquoted(string piece)
    {
        int at = 0;
        return piece[0] == '"' ? TimeTemplate.ReadQuoted(piece, ref at) : piece == EscapedQuote ? "\"" : piece;
    }

    private static string? Find(ReadOnlySpan<char> rest)
    {
        foreach (string piece in s_pieces)
        {
            if (rest.StartsWith(piece, StringComparison.OrdinalIgnoreCase))
                return piece is "TH" or "RN" && char.IsLower(rest[0]) ? piece.ToLowerInvariant() : piece;
        }

        return null;
    }

    public static string Format(SqlNumeric value, string template) => new NumberTemplate(template).Format(value);

    private string Format(SqlNumeric value) =>
        _pieces.Count == 0 ? "" : _pieces.Contains("RN") ? FormatRoman(value)
        : _pieces.Contains("rn") ? FormatRoman(value).ToLowerInvariant()
        : _pieces.Contains("EEEE") ? FormatScientific(value) : FormatPlain(value);

    /// <summary>Formats a float. As in the C library, halves round to even, and no digits beyond the type's precision are shown.</summary>
    public static string Format(double value, int significantDigits, string template)
    {
        NumberTemplate parsed = new(template);
        if (!double.IsFinite(value) || parsed._pieces.Contains("EEEE"))
            return parsed.Format(SqlNumeric.From(value, significantDigits));
        int wholeDigits = Math.Abs(value).ToString("F0", CultureInfo.InvariantCulture).Length;
        parsed._fractionPlaces = Math.Clamp(significantDigits - wholeDigits, 0, parsed._fractionPlaces);
        parsed._keepsMinus = double.IsNegative(value);
        int places = parsed._fractionPlaces + parsed._shift;
        // Only a value that lies exactly halfway in binary needs rounding to even.
        bool isHalf = places <= 15 && double.IsOddInteger(Math.ScaleB(value, places + 1));
        string digits = (isHalf ? Math.Round(value, places) : value).ToString($"F{places}", CultureInfo.InvariantCulture);
        return parsed.Format(NumericText.Parse(digits));
    }

    // ---- plain numbers

    private string FormatPlain(SqlNumeric value)
    {
        SqlNumeric rounded = value.IsFinite
            ? (value * SqlNumeric.From((long)Math.Pow(10, _shift))).Round(_fractionPlaces)
            : SqlNumeric.Zero;
        bool isNegative = _keepsMinus || (value.IsFinite ? rounded.Sign : value.IsNaN ? 0 : value.Sign) < 0;
        string digits = BigInteger.Abs(rounded.Digits).ToString(CultureInfo.InvariantCulture).PadLeft(_fractionPlaces + 1, '0');
        string whole = digits[..(digits.Length - _fractionPlaces)].TrimStart('0');
        string fraction = digits[(digits.Length - _fractionPlaces)..];
        if (whole.Length == 0 && _fractionPlaces == 0)
            whole = "0";
        if (value.IsNaN && _wholePlaces >= 3)
            (whole, fraction) = ("NaN", "");
        else if (!value.IsFinite && !value.IsNaN && _wholePlaces >= "Infinity".Length)
            (whole, fraction) = ("Infinity", "");
        else if (Math.Max(whole.Length, 1) > _wholePlaces || !value.IsFinite)
            (whole, fraction) = (new string('#', _wholePlaces), new string('#', _fractionPlaces));
        if (_isUnpadded)
            fraction = fraction[..Math.Clamp(_lastZero + 1, fraction.TrimEnd('0').Length, fraction.Length)];
        // With FM, zero must still produce one digit.
        if (_isUnpadded && whole.Length == 0 && fraction.Length == 0 && _wholePlaces > 0)
            whole = "0";
        return Fill(whole, fraction, isNegative);
    }

    private string Fill(string whole, string fraction, bool isNegative)
    {
        int firstDigit = Math.Min(_wholePlaces - whole.Length, _firstZero);
        StringBuilder text = new();
        bool isBracketed = _pieces.Contains("PR");
        // The sign or bracket to write just before the first digit.
        string pending = isBracketed ? isNegative ? "<" : _isUnpadded ? "" : " "
            : HasLeadingSign ? isNegative ? "-" : "+"
            : _pieces.Exists(piece => piece is "S" or "MI" or "SG") ? ""
            : isNegative ? "-" : _isUnpadded ? "" : " ";
        string closing = isBracketed ? (isNegative ? ">" : _isUnpadded ? "" : " ")
            : _pieces.Contains("S") && !HasLeadingSign ? (isNegative ? "-" : "+") : "";
        int lastPlace = _pieces.FindLastIndex(IsPlace);
        int place = 0;
        int fractionPlace = 0;
        bool isBehindPoint = false;

        // A whole number has no point, unless it overflows. Programs find the decimal separator with to_char(1, 'D').
        bool hasPoint = (_fractionPlaces > 0 || whole is [] or ['#', ..]) && !whole.AsSpan().ContainsAny('N', 'I');
        foreach ((int at, string piece) in _pieces.Index())
        {
            switch (piece)
            {
                case "9" or "0" when isBehindPoint:
                    if (fractionPlace < fraction.Length)
                        text.Append(fraction[fractionPlace]);
                    fractionPlace++;
                    break;
                case "9" or "0":
                    if (place >= firstDigit)
                    {
                        int index = place - _wholePlaces + whole.Length;
                        text.Append(pending).Append(index >= 0 ? whole[index] : '0');
                        pending = "";
                    }
                    else if (!_isUnpadded)
                    {
                        text.Append(' ');
                    }

                    place++;
                    break;
                case "." or "D":
                    text.Append(pending).Append(hasPoint ? "." : "");
                    pending = "";
                    isBehindPoint = true;
                    break;
                case "," or "G":
                    text.Append(place > firstDigit || isBehindPoint ? "," : _isUnpadded ? "" : " ");
                    break;
                case "TH" or "th":
                    text.Append(isBehindPoint ? "" : Ordinal(piece, whole, isNegative));
                    break;
                default:
                    text.Append(FormatSign(piece, isNegative) ?? Unquoted(piece));
                    break;
            }

            text.Append(at == lastPlace ? closing : "");
        }

        return text.ToString();
    }

    private static bool IsPlace(string piece) => piece is "9" or "0" or "." or "D";

    /// <summary>Whether S comes before a digit position of the integer part. Otherwise the sign follows the last digit.</summary>
    private bool HasLeadingSign => _pieces.IndexOf("S") is >= 0 and int at && _pieces.Take(at).Count(IsPlace) < _wholePlaces;

    private string? FormatSign(string piece, bool isNegative) => piece switch
    {
        "SG" => isNegative ? "-" : "+",
        "MI" => isNegative ? "-" : _isUnpadded ? "" : " ",
        "PL" => isNegative ? _isUnpadded ? "" : " " : "+",
        "L" => " ",
        "S" or "V" or "B" or "PR" => "",
        _ => null,
    };

    private static string Ordinal(string piece, string whole, bool isNegative)
    {
        if (isNegative || whole.StartsWith('#'))
            return "";
        bool isTeen = whole.Length > 1 && whole[^2] == '1';
        string ending = isTeen ? "th" : whole.Length == 0 ? "th" : whole[^1] switch { '1' => "st", '2' => "nd", '3' => "rd", _ => "th" };
        return piece == "TH" ? ending.ToUpperInvariant() : ending;
    }

    // ---- other notations

    private string FormatScientific(SqlNumeric value)
    {
        if (!value.IsFinite)
            return $" #.{new string('#', _fractionPlaces + 4)}";
        int exponent = value.Sign == 0 ? 0 : SqlNumeric.CountDigits(BigInteger.Abs(value.Digits)) - value.DecimalPlaces - 1;
        SqlNumeric mantissa = Scale(value, exponent);
        if (BigInteger.Abs(mantissa.Digits) >= SqlNumeric.PowerOfTen(_fractionPlaces + 1))
            mantissa = Scale(value, ++exponent);
        string sign = value.Sign < 0 ? "" : _isUnpadded ? "" : " ";
        return string.Create(CultureInfo.InvariantCulture, $"{sign}{mantissa}e{(exponent < 0 ? '-' : '+')}{Math.Abs(exponent):D2}");
    }

    private SqlNumeric Scale(SqlNumeric value, int exponent) => exponent >= 0
        ? SqlNumeric.Create(value.Digits, value.DecimalPlaces + exponent).Round(_fractionPlaces)
        : (value * SqlNumeric.Create(SqlNumeric.PowerOfTen(-exponent), 0)).Round(_fractionPlaces);

    private string FormatRoman(SqlNumeric value)
    {
        SqlNumeric rounded = value.Round(0);
        if (!value.IsFinite || rounded.Digits < 1 || rounded.Digits > RomanLargest)
            return new string('#', RomanWidth);
        string text = ToRoman((int)rounded.Digits);
        return _isUnpadded ? text : text.PadLeft(RomanWidth);
    }

    /// <summary>Returns the value of a Roman numeral in capitals, or null if it is not in the standard form.</summary>
    public static int? ParseRoman(string numeral)
    {
        (int value, int at) = (0, 0);
        foreach ((int number, string sign) in s_romans)
        {
            for (; numeral.AsSpan(at).StartsWith(sign, StringComparison.Ordinal); at += sign.Length)
                value += number;
        }

        return value is > 0 and <= RomanLargest && ToRoman(value) == numeral ? value : null;
    }

    private static string ToRoman(int rest)
    {
        StringBuilder text = new();
        foreach ((int number, string sign) in s_romans)
        {
            for (; rest >= number; rest -= number)
                text.Append(sign);
        }

        return text.ToString();
    }
}
