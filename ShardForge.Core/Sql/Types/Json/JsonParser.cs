using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Json;

/// <summary>Parses JSON as PostgreSQL does. For json it only validates the text, and for jsonb it builds the value.</summary>
internal ref struct JsonParser
{
    /// <summary>The maximum nesting depth, because later processing recurses over the value.</summary>
    public const int DepthMax = 1000;

    private readonly string _text;
    private readonly bool _onlyChecks;
    private readonly bool _refusesRepeatedKeys;
    private int _at;
    private int _depth;

    private JsonParser(string text, bool onlyChecks = false, bool refusesRepeatedKeys = false) =>
        (_text, _onlyChecks, _refusesRepeatedKeys) = (text, onlyChecks, refusesRepeatedKeys);

    // To compare keys, PostgreSQL converts every string to text.
    private readonly bool AcceptsAnyEscape => _onlyChecks && !_refusesRepeatedKeys;

    /// <exception cref="SqlException">22P02: the text is not valid JSON. The error's detail says why.</exception>
    public static JsonValue Parse(string text) => new JsonParser(text).ReadWhole();

    /// <summary>
    /// Validates text for the json type, which also accepts escapes and numbers that SQL cannot represent, such as <c>"\u0000"</c> and
    /// <c>1e1000000</c>.
    /// </summary>
    /// <returns>A value with the right structure, whose strings and numbers must not be used.</returns>
    public static JsonValue Check(string text, bool refusesRepeatedKeys = false) =>
        new JsonParser(text, onlyChecks: true, refusesRepeatedKeys).ReadWhole();

    private JsonValue ReadWhole()
    {
        JsonValue value = ReadValue();
        SkipBlanks();
        return _at == _text.Length ? value : throw Unexpected("Expected end of input, but found");
    }

    /// <summary>Splits an object or array into the original texts of its parts, which the json type preserves.</summary>
    /// <returns>The parts, with null keys for an array, or null if the text is a scalar.</returns>
    public static List<(string? Key, string Text)>? Split(string text)
    {
        JsonParser parser = new(text);
        parser.SkipBlanks();
        char open = parser._at < text.Length ? text[parser._at] : ' ';
        if (open is not ('{' or '['))
            return null;
        parser.Open();
        List<(string?, string)> parts = [];
        char close = open == '{' ? '}' : ']';
        while (!parser.Accept(close))
        {
            parser.Accept(',');
            parser.SkipBlanks();
            string? key = open == '{' ? parser.ReadString() : null;
            if (key is not null)
                parser.Accept(':');
            parser.SkipBlanks();
            int start = parser._at;
            parser.ReadValue();
            parts.Add((key, text[start..parser._at]));
        }

        return parts;
    }

    private void SkipBlanks()
    {
        while (_at < _text.Length && _text[_at] is ' ' or '\t' or '\n' or '\r')
            _at++;
    }

    private JsonValue ReadValue()
    {
        StackGuard.Check();
        SkipBlanks();
        if (_at == _text.Length)
            throw Ended();
        switch (_text[_at])
        {
            case '{':
                return Nested(ReadObject());
            case '[':
                return Nested(ReadArray());
            case '"':
                return new JsonString(ReadString());
            case '-' or (>= '0' and <= '9'):
                return new JsonNumber(ReadNumber());
            default:
                return ReadWord();
        }
    }

    private JsonValue Nested(JsonValue value)
    {
        _depth--;
        return value;
    }

    private void Open()
    {
        _at++;
        if (++_depth > DepthMax)
            throw new SqlException(SqlState.StatementTooComplex, "stack depth limit exceeded");
    }

    private JsonObject ReadObject()
    {
        Open();
        List<KeyValuePair<string, JsonValue>> members = [];
        if (Accept('}'))
            return new JsonObject(members);
        do
        {
            SkipBlanks();
            if (_at == _text.Length)
                throw Ended();
            if (_text[_at] != '"')
                throw Unexpected("Expected string, but found");
            string key = ReadString();
            if (!Accept(':'))
                throw _at == _text.Length ? Ended() : Unexpected("Expected \":\", but found");
            members.Add(new(key, ReadValue()));
        }
        while (Accept(','));
        if (_refusesRepeatedKeys && members.DistinctBy(static member => member.Key, StringComparer.Ordinal).Count() < members.Count)
            throw new SqlException(SqlState.DuplicateJsonKey, "duplicate JSON object key value");
        return Accept('}')
            ? new JsonObject(members)
            : throw (_at == _text.Length ? Ended() : Unexpected("Expected \",\" or \"}\", but found"));
    }

    private JsonArray ReadArray()
    {
        Open();
        List<JsonValue> items = [];
        if (Accept(']'))
            return new JsonArray(items);
        do
        {
            items.Add(ReadValue());
        }
        while (Accept(','));
        return Accept(']')
            ? new JsonArray(items)
            : throw (_at == _text.Length ? Ended() : Unexpected("Expected \",\" or \"]\", but found"));
    }

    private bool Accept(char c)
    {
        SkipBlanks();
        if (_at == _text.Length || _text[_at] != c)
            return false;
        _at++;
        return true;
    }

    private string ReadString()
    {
        int length = _text.AsSpan(_at + 1).IndexOf('"');
        if (length >= 0 && JsonText.IsPlain(_text.AsSpan(_at + 1, length)))
        {
            _at += length + 2;
            return _text.Substring(_at - length - 1, length);
        }

        StringBuilder value = new();
        for (_at++; _at < _text.Length; _at++)
        {
            char c = _text[_at];
            if (c == '"')
            {
                _at++;
                string text = value.ToString();
                return AcceptsAnyEscape || Utf8Text.DescribeInvalid(text) is null
                    ? text : throw Invalid("Unicode low surrogate must follow a high surrogate.");
            }

            if (c < ' ')
                throw Invalid($"Character with value 0x{(int)c:x2} must be escaped.");
            value.Append(c == '\\' ? ReadEscape() : c);
        }

        throw Unexpected("", isToken: true);
    }

    private char ReadEscape()
    {
        if (++_at == _text.Length)
            throw Ended();
        char c = _text[_at];
        if (c != 'u')
        {
            return c switch
            {
                '"' or '\\' or '/' => c,
                'b' => '\b',
                'f' => '\f',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                _ => throw Invalid($"Escape sequence \"\\{c}\" is invalid."),
            };
        }

        if (_at + 4 >= _text.Length
            || !int.TryParse(_text.AsSpan(_at + 1, 4), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out int code))
        {
            throw Invalid("\"\\u\" must be followed by four hexadecimal digits.");
        }

        _at += 4;
        return code != 0 || AcceptsAnyEscape
            ? (char)code
            : throw new SqlException(SqlState.UntranslatableCharacter, "unsupported Unicode escape sequence")
            {
                Detail = "\\u0000 cannot be converted to text.",
            };
    }

    private SqlNumeric ReadNumber()
    {
        int start = _at;
        if (_text[_at] == '-')
            _at++;
        int whole = _at;
        SkipDigits();
        bool isWrong = _at == whole || (_text[whole] == '0' && _at > whole + 1);
        if (_at < _text.Length && _text[_at] == '.')
        {
            _at++;
            isWrong |= SkipDigits() == 0;
        }

        if (_at < _text.Length && _text[_at] is 'e' or 'E')
        {
            _at++;
            if (_at < _text.Length && _text[_at] is '+' or '-')
                _at++;
            isWrong |= SkipDigits() == 0;
        }

        if (!isWrong && (_at == _text.Length || !char.IsLetterOrDigit(_text[_at])))
            return _onlyChecks ? SqlNumeric.Zero : NumericText.Parse(_text[start.._at]);
        _at = start;
        throw Unexpected("", isToken: true);
    }

    private int SkipDigits()
    {
        int start = _at;
        while (_at < _text.Length && char.IsAsciiDigit(_text[_at]))
            _at++;
        return _at - start;
    }

    private JsonValue ReadWord()
    {
        int end = EndOfToken();
        JsonValue? value = _text.AsSpan(_at, end - _at) switch
        {
            "null" => JsonValue.Null,
            "true" => JsonValue.True,
            "false" => JsonValue.False,
            _ => null,
        };
        if (value is null)
            throw char.IsLetterOrDigit(_text[_at]) ? Unexpected("", isToken: true) : Unexpected("Expected JSON value, but found");
        _at = end;
        return value;
    }

    private readonly int EndOfToken()
    {
        int end = _at;
        while (end < _text.Length && (char.IsLetterOrDigit(_text[end]) || _text[end] is '_' or '.' or '-' or '+' || _text[end] >= 0x80))
            end++;
        return Math.Max(end, Math.Min(_at + 1, _text.Length));
    }

    private readonly SqlException Ended() => Invalid("The input string ended unexpectedly.");

    private readonly SqlException Unexpected(string expectation, bool isToken = false)
    {
        string token = _text[Math.Min(_at, _text.Length)..EndOfToken()];
        return Invalid(isToken ? $"Token \"{token}\" is invalid." : $"{expectation} \"{token}\".");
    }

    private static SqlException Invalid(string detail) =>
        new(SqlState.InvalidText, "invalid input syntax for type json") { Detail = detail };
}
