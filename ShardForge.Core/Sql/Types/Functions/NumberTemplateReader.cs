using System.Globalization;
using System.Numerics;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements <c>to_number</c>. Each digit position of the template consumes one character of the text, even if that is not a digit.
/// </summary>
internal sealed class NumberTemplateReader(string text, NumberTemplate template)
{
    private readonly StringBuilder _digits = new();
    private readonly HashSet<string> _kinds = new(template.Pieces, StringComparer.Ordinal);
    private int _at;
    private int? _fractionDigits;       // null until the decimal point is read
    private int? _romanDigits;
    private bool? _isNegative;

    private char Next => _at < text.Length ? text[_at] : '\0';

    private bool Has(string piece) => _kinds.Contains(piece);

    public SqlNumeric Read()
    {
        if (Has("EEEE"))
            throw SqlException.NotSupported("\"EEEE\" for input");
        foreach (string piece in template.Pieces.TakeWhile(_ => _at < text.Length))
            Read(piece);
        if (_digits.Length == 0)
            throw new SqlException(SqlState.InvalidText, $"invalid input syntax for type numeric: \"{text}\"");
        SqlNumeric value = NumericText.FromDigits(_digits.ToString(), _fractionDigits ?? 0, _isNegative == true);
        if (BigInteger.Abs(value.Digits) >= SqlNumeric.PowerOfTen((_romanDigits ?? template.WholePlaces) + (_fractionDigits ?? 0)))
            throw new SqlException(SqlState.NumberOutOfRange, "numeric field overflow");
        return template.Shift == 0 ? value
            : value * NumericSeries.Power(SqlNumeric.From(10), SqlNumeric.From(-template.Shift), isFormer: false, CancellationToken.None);
    }

    private void Read(string piece)
    {
        switch (piece)
        {
            case "9" or "0" or "." or "D":
                ReadPlace(isForDigit: piece is "9" or "0");
                _at++;
                break;
            case "," or "G":
                _at += Next == ',' && !template.IsUnpadded ? 1 : 0;
                break;
            case "MI" or "PL" or "SG":
                if (!AcceptSign(mayBeMinus: piece != "PL", mayBePlus: piece != "MI"))
                    SkipOther();
                break;
            case "TH" or "th" when !Has(".") && !Has("D"):
                SkipOther();
                SkipOther();
                break;
            case "RN" or "rn":
                ReadRoman();
                break;
            case "L":
                SkipOther();
                break;
            case "S" or "PR" or "V" or "B" or "TH" or "th":
                break;
            default:
                foreach (Rune _ in NumberTemplate.Unquoted(piece).EnumerateRunes())
                    _at += char.IsHighSurrogate(Next) ? 2 : 1;
                break;
        }
    }

    private void ReadRoman()
    {
        while (Next is ' ' or (>= '\t' and <= '\r'))
            _at++;
        int start = _at;
        while (_at - start < NumberTemplate.RomanWidth && "IVXLCDMivxlcdm".Contains(Next, StringComparison.Ordinal))
            _at++;
        string digits = NumberTemplate.ParseRoman(text[start.._at].ToUpperInvariant())?.ToString(CultureInfo.InvariantCulture)
            ?? throw new SqlException(SqlState.InvalidText, "invalid Roman numeral");
        _digits.Append(digits);
        _romanDigits = digits.Length;
    }

    /// <summary>Reads one digit position. A space and a sign before the digit do not need positions of their own.</summary>
    private void ReadPlace(bool isForDigit)
    {
        _at += Next == ' ' ? 1 : 0;
        if (isForDigit && _isNegative is null && _digits.Length == 0 && !AcceptSign() && Next == '<' && Has("PR"))
            (_isNegative, _at) = (true, _at + 1);
        bool isDigit = char.IsAsciiDigit(Next), isPoint = Next == '.' && _fractionDigits is null && (Has(".") || Has("D"));
        if (isDigit && _fractionDigits == template.FractionPlaces)
            return;
        _digits.Append(isDigit ? Next.ToString() : "");
        _fractionDigits = isPoint ? 0 : _fractionDigits + (isDigit ? 1 : 0);
        if (_isNegative is not null || _digits.Length == 0)
            return;
        int signAt = isDigit || isPoint ? Has("S") ? _at + 1 : -1 : Has("MI") || Has("PL") || Has("SG") ? _at : -1;
        if (text.ElementAtOrDefault(signAt) is ('-' or '+') and var sign)
            (_isNegative, _at) = (sign == '-', signAt);
    }

    private bool AcceptSign(bool mayBeMinus = true, bool mayBePlus = true)
    {
        if (!(Next == '-' && mayBeMinus) && !(Next == '+' && mayBePlus))
            return false;
        _isNegative = text[_at++] == '-';
        return true;
    }

    private void SkipOther() => _at += char.IsAsciiDigit(Next) || Next is '.' or ',' or '+' or '-' ? 0 : char.IsHighSurrogate(Next) ? 2 : 1;
}
