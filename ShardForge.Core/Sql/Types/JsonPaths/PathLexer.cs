using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.JsonPaths;

internal enum PathTokenKind
{
    End,

    /// <summary>An unquoted key or a keyword.</summary>
    Word,
    String,
    Number,

    /// <summary>A variable such as <c>$name</c>. The root <c>$</c> is a <see cref="Symbol"/>.</summary>
    Variable,
    Symbol,
}

internal readonly record struct PathToken(PathTokenKind Kind, string Text)
{
    public bool Is(string text) => Text == text && Kind is PathTokenKind.Symbol or PathTokenKind.Word && Text == text;
}

/// <summary>Splits jsonpath text into tokens.</summary>
internal sealed class PathLexer(string text)
{
    private const string Signs = "?%$.[]{}()|&!=<>@#,*:-+/";

    private static readonly string[] s_symbols = ["**", "&&", "||", "==", "!=", "<>", "<=", ">="];

    private readonly string _text = text;
    private int _at;

    public List<PathToken> ReadAll()
    {
        List<PathToken> tokens = [];
        while (SkipBlanks())
            tokens.Add(Read());
        tokens.Add(new PathToken(PathTokenKind.End, ""));
        return tokens;
    }

    private bool SkipBlanks()
    {
        while (_at < _text.Length)
        {
            if (_text.AsSpan(_at).StartsWith("/*"))
            {
                int end = _text.IndexOf("*/", _at + 2, StringComparison.Ordinal);
                _at = end < 0 ? throw Invalid("unexpected end of comment") : end + 2;
            }
            else if (char.IsWhiteSpace(_text[_at]))
            {
                _at++;
            }
            else
            {
                return true;
            }
        }

        return false;
    }

    private static SqlException Invalid(string what) => new(SqlState.SyntaxError, $"{what} of jsonpath input");

    private PathToken Read()
    {
        char c = _text[_at];
        char next = _at + 1 < _text.Length ? _text[_at + 1] : '\0';
        if (c == '"')
            return new PathToken(PathTokenKind.String, ReadString());
        if (char.IsAsciiDigit(c) || (c == '.' && char.IsAsciiDigit(next)))
            return new PathToken(PathTokenKind.Number, ReadNumber());
        if (c == '$' && (next == '"' || IsWordPart(next)))
        {
            _at++;
            return new PathToken(PathTokenKind.Variable, next == '"' ? ReadString() : ReadWord());
        }

        foreach (string symbol in s_symbols)
        {
            if (!_text.AsSpan(_at).StartsWith(symbol))
                continue;
            _at += symbol.Length;
            return new PathToken(PathTokenKind.Symbol, symbol == "<>" ? "!=" : symbol);
        }

        if (!IsWordPart(c))
        {
            _at++;
            return new PathToken(PathTokenKind.Symbol, c.ToString());
        }

        return new PathToken(PathTokenKind.Word, ReadWord());
    }

    private static bool IsWordPart(char c) => c > ' ' && c != '"' && !Signs.Contains(c, StringComparison.Ordinal);

    private string ReadWord()
    {
        StringBuilder word = new();
        while (_at < _text.Length && IsWordPart(_text[_at]))
            Append(word);
        return word.ToString();
    }

    private string ReadNumber()
    {
        int start = _at;
        while (_at < _text.Length && (char.IsAsciiLetterOrDigit(_text[_at]) || _text[_at] is '.' or '_'
            || (_text[_at] is '+' or '-' && _text[_at - 1] is 'e' or 'E')))
        {
            // A dot starts a step only if the number already has a decimal point, as in 1.5.type().
            if (_text[_at] == '.' && _text.AsSpan(start, _at - start).Contains('.'))
                break;
            _at++;
        }

        string number = _text[start.._at];
        bool startsWithZero = number.Length > 1 && number[0] == '0' && char.IsAsciiDigit(number[1]);
        return !startsWithZero && double.TryParse(number, NumberStyles.Float, CultureInfo.InvariantCulture, out _)
            ? number : throw Invalid("trailing junk after numeric literal");
    }

    private string ReadString()
    {
        StringBuilder value = new();
        for (_at++; ;)
        {
            if (_at >= _text.Length)
                throw Invalid("unterminated quoted string at end");
            if (_text[_at] == '"')
                break;
            Append(value);
        }

        _at++;
        return value.ToString();
    }

    private void Append(StringBuilder value)
    {
        char c = _text[_at++];
        if (c != '\\')
        {
            value.Append(c);
            return;
        }

        if (_at >= _text.Length)
            throw Invalid("unexpected end after backslash at end");
        c = _text[_at++];
        if (c is 'u' or 'x')
        {
            value.Append(ReadCode(c));
            return;
        }

        value.Append(c switch { 'b' => '\b', 'f' => '\f', 'n' => '\n', 'r' => '\r', 't' => '\t', 'v' => '\v', _ => c });
    }

    /// <summary>Reads a character escape: <c>\x41</c>, <c>\u0041</c> or <c>\u{41}</c>.</summary>
    private string ReadCode(char kind)
    {
        bool isInBraces = kind == 'u' && _at < _text.Length && _text[_at] == '{';
        int first = isInBraces ? _at + 1 : _at;
        int length = isInBraces ? _text.IndexOf('}', first) - first : kind == 'x' ? 2 : 4;
        if (length is < 1 or > 6 || first + length > _text.Length
            || !int.TryParse(_text.AsSpan(first, length), NumberStyles.AllowHexSpecifier, null, out int code) || code > 0x10FFFF)
        {
            throw Invalid($"invalid {(kind == 'x' ? "hexadecimal character" : "Unicode escape")} sequence at or near \"\\{kind}\"");
        }

        _at = first + length + (isInBraces ? 1 : 0);
        if (code == 0)
            throw new SqlException(SqlState.UntranslatableCharacter, "unsupported Unicode escape sequence");
        return code <= char.MaxValue ? ((char)code).ToString() : char.ConvertFromUtf32(code);
    }
}
