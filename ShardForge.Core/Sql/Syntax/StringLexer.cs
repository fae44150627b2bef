using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Text;

namespace ShardForge.Sql.Syntax;

/// <summary>Reads quoted tokens: plain strings, escape strings, dollar-quoted strings and quoted identifiers.</summary>
internal sealed class StringLexer(string text)
{
    private static readonly UTF8Encoding s_strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    private readonly string _text = text;

    public static bool IsSpace(char c) => c is ' ' or '\t' or '\n' or '\r' or '\f' or '\v';

    public static int EndOfLine(string text, int at)
    {
        int length = text.AsSpan(at).IndexOfAny('\n', '\r');
        return length < 0 ? text.Length : at + length;
    }

    /// <summary>
    /// Reads a string without escapes. A following string continues it if they are separated only by white space that includes a line
    /// break.
    /// </summary>
    public string ReadPlain(int quote, out int end)
    {
        StringBuilder? earlier = null;
        int start = quote;
        while (true)
        {
            string part = ReadQuoted(quote, start, '\'', "unterminated quoted string", out end);
            int next = FindContinuation(end);
            if (next < 0)
                return earlier is null ? part : earlier.Append(part).ToString();
            earlier = (earlier ?? new StringBuilder()).Append(part);
            quote = next;
        }
    }

    public string ReadQuotedName(int quote, out int end)
    {
        string name = ReadQuoted(quote, quote, '"', "unterminated quoted identifier", out end);
        return name.Length > 0 ? name : throw Near(SqlState.SyntaxError, "zero-length delimited identifier", quote, end);
    }

    /// <summary>
    /// Reads up to the closing quote, and undoubles quotes. <paramref name="start"/> is the token's start, for error messages.
    /// </summary>
    private string ReadQuoted(int quote, int start, char mark, string unterminated, out int end)
    {
        int at = quote + 1;
        bool hasDoubled = false;
        while (true)
        {
            int length = _text.AsSpan(Math.Min(at, _text.Length)).IndexOf(mark);
            if (length < 0)
                throw Near(SqlState.SyntaxError, unterminated, start, _text.Length);
            at += length + 1;
            if (at == _text.Length || _text[at] != mark)
                break;
            hasDoubled = true;
            at++;
        }

        end = at;
        string value = _text[(quote + 1)..(at - 1)];
        return hasDoubled ? value.Replace(new string(mark, 2), mark.ToString(), StringComparison.Ordinal) : value;
    }

    /// <summary>
    /// Returns the index of the quote that continues a string which ended before <paramref name="at"/>, or -1 if the string is complete.
    /// </summary>
    private int FindContinuation(int at)
    {
        bool hasLineBreak = false;
        while (at < _text.Length)
        {
            char c = _text[at];
            if (c == '\'')
                return hasLineBreak ? at : -1;
            if (c == '-' && at + 1 < _text.Length && _text[at + 1] == '-')
            {
                at = EndOfLine(_text, at);
                continue;
            }

            if (!IsSpace(c))
                return -1;
            hasLineBreak |= c is '\n' or '\r';
            at++;
        }

        return -1;
    }

    /// <summary>
    /// Reads an escape string (<c>E'…'</c>). Octal and hexadecimal escapes give bytes, and the result must be valid UTF-8.
    /// </summary>
    /// <remarks><paramref name="quote"/> is the index of the opening quote, which follows the E.</remarks>
    public string ReadEscaped(int quote, out int end)
    {
        ArrayBufferWriter<byte> bytes = new(64);
        int start = quote - 1;
        int at = quote + 1;
        while (true)
        {
            int length = _text.AsSpan(Math.Min(at, _text.Length)).IndexOfAny('\'', '\\');
            if (length < 0 || (_text[at + length] == '\\' && at + length + 1 == _text.Length))
                throw Near(SqlState.SyntaxError, "unterminated quoted string", start, _text.Length);
            s_strict.GetBytes(_text.AsSpan(at, length), bytes);
            at += length;
            if (_text[at] == '\\')
            {
                ReadEscape(bytes, ref at);
            }
            else if (at + 1 < _text.Length && _text[at + 1] == '\'')
            {
                bytes.Write("'"u8);
                at += 2;
            }
            else
            {
                int next = FindContinuation(at + 1);
                if (next < 0)
                    break;
                at = next + 1;
            }
        }

        end = at + 1;
        return Decode(bytes.WrittenSpan);
    }

    private void ReadEscape(ArrayBufferWriter<byte> bytes, ref int at)
    {
        char c = _text[at + 1];
        switch (c)
        {
            case 'u' or 'U':
                bytes.Write(Encoding.UTF8.GetBytes(ReadUnicodeEscapes(ref at)));
                return;
            case 'x' when at + 2 < _text.Length && char.IsAsciiHexDigit(_text[at + 2]):
                bytes.Write([(byte)ReadDigits(at + 2, 2, 16, out at)]);
                return;
            case >= '0' and <= '7':
                bytes.Write([(byte)ReadDigits(at + 1, 3, 8, out at)]);
                return;
        }

        char plain = c switch { 'b' => '\b', 'f' => '\f', 'n' => '\n', 'r' => '\r', 't' => '\t', 'v' => '\v', _ => c };
        // Keep the two halves of a surrogate pair together.
        int length = char.IsHighSurrogate(c) ? 2 : 1;
        s_strict.GetBytes(length == 2 ? _text.AsSpan(at + 1, 2) : [plain], bytes);
        at += 1 + length;
    }

    private int ReadDigits(int at, int countMax, int radix, out int end)
    {
        int value = 0;
        end = at;
        while (end < _text.Length && end - at < countMax && char.IsAsciiHexDigit(_text[end]) && HexDigit(_text[end]) < radix)
            value = (value * radix) + HexDigit(_text[end++]);
        return value;
    }

    /// <summary>Reads one character written as <c>\u00e4</c>, as <c>\U0001F600</c>, or as two escapes that form a surrogate pair.</summary>
    private string ReadUnicodeEscapes(ref int at)
    {
        int first = ReadUnicodeEscape(ref at);
        if (!char.IsHighSurrogate((char)Math.Min(first, char.MaxValue)))
            return ToText(first, at);
        bool follows = at + 1 < _text.Length && _text[at] == '\\' && _text[at + 1] is 'u' or 'U';
        int second = follows ? ReadUnicodeEscape(ref at) : 0;
        return JoinPair(first, second, at);
    }

    private int ReadUnicodeEscape(ref int at)
    {
        int digitCount = _text[at + 1] == 'u' ? 4 : 8;
        int start = at;
        at += 2;
        return TryReadHex(_text, at, digitCount, out int value)
            ? Advance(ref at, digitCount, value)
            : throw new SqlException(SqlState.InvalidEscapeSequence, "invalid Unicode escape", PositionOf(start))
            {
                Hint = "Unicode escapes must be \\uXXXX or \\UXXXXXXXX.",
            };
    }

    private static int Advance(ref int at, int count, int value)
    {
        at += count;
        return value;
    }

    /// <summary>
    /// Decodes the Unicode escapes of <c>U&amp;'d\0061t\+000061'</c>. A UESCAPE clause can replace the backslash with another character.
    /// </summary>
    /// <remarks>
    /// <paramref name="start"/> is the value's index in the text, for error messages. <paramref name="end"/> is advanced past any UESCAPE
    /// clause.
    /// </remarks>
    public string Unescape(string value, int start, ref int end)
    {
        char sign = ReadEscapeSign(ref end);
        if (!value.Contains(sign, StringComparison.Ordinal))
            return value;

        StringBuilder plain = new(value.Length);
        int high = 0;
        for (int at = 0; at < value.Length;)
        {
            int code;
            if (value[at] != sign)
            {
                code = -1;
            }
            else if (at + 1 < value.Length && value[at + 1] == sign)
            {
                at++;
                code = -1;
            }
            else if (TryReadHex(value, at + 1, 4, out code))
            {
                at += 5;
            }
            else if (at + 1 < value.Length && value[at + 1] == '+' && TryReadHex(value, at + 2, 6, out code))
            {
                at += 8;
            }
            else
            {
                throw new SqlException(SqlState.SyntaxError, "invalid Unicode escape", PositionOf(start + at))
                {
                    Hint = "Unicode escapes must be \\XXXX or \\+XXXXXX.",
                };
            }

            if (high != 0)
            {
                plain.Append(JoinPair(high, Math.Max(code, 0), start + at));
                high = 0;
            }
            else if (code < 0)
            {
                plain.Append(value[at++]);
            }
            else if (code is >= 0xD800 and < 0xDC00)
            {
                high = code;
            }
            else
            {
                plain.Append(ToText(code, start + at));
            }
        }

        return high == 0 ? plain.ToString() : throw InvalidPair(start + value.Length);
    }

    private char ReadEscapeSign(ref int end)
    {
        int at = end;
        while (at < _text.Length && IsSpace(_text[at]))
            at++;
        if (!_text.AsSpan(at).StartsWith("uescape", StringComparison.OrdinalIgnoreCase)
            || (at + 7 < _text.Length && Identifiers.IsPart(_text[at + 7])))
        {
            return '\\';
        }

        int quote = at + 7;
        while (quote < _text.Length && IsSpace(_text[quote]))
            quote++;
        if (quote == _text.Length || _text[quote] != '\'')
            throw Near(SqlState.SyntaxError, "UESCAPE must be followed by a simple string literal", at, at + 7);
        string sign = ReadPlain(quote, out end);
        return sign.Length == 1 && !char.IsAsciiHexDigit(sign[0]) && !IsSpace(sign[0]) && sign[0] is not ('+' or '\'' or '"')
            ? sign[0]
            : throw Near(SqlState.SyntaxError, "invalid Unicode escape character", quote, end);
    }

    public bool TryReadDollarQuoted(int start, [NotNullWhen(true)] out string? value, out int end)
    {
        value = null;
        end = start + 1;
        while (end < _text.Length && _text[end] != '$' && Identifiers.IsPart(_text[end]))
            end++;
        if (end == _text.Length || _text[end] != '$')
            return false;

        string tag = _text[start..++end];
        int close = _text.IndexOf(tag, end, StringComparison.Ordinal);
        if (close < 0)
            throw Near(SqlState.SyntaxError, "unterminated dollar-quoted string", start, _text.Length);
        value = _text[end..close];
        end = close + tag.Length;
        return true;
    }

    private static bool TryReadHex(string text, int at, int digitCount, out int value)
    {
        value = 0;
        return at + digitCount <= text.Length
            && int.TryParse(text.AsSpan(at, digitCount), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out value);
    }

    private static int HexDigit(char c) => char.IsAsciiDigit(c) ? c - '0' : (c | 0x20) - 'a' + 10;

    private string JoinPair(int high, int low, int at) => low is >= 0xDC00 and < 0xE000
        ? new string([(char)high, (char)low])
        : throw InvalidPair(at);

    private string ToText(int code, int at)
    {
        if (code is >= 0xDC00 and < 0xE000)
            throw InvalidPair(at);
        return Rune.IsValid(code) && code != 0
            ? new Rune(code).ToString()
            : throw new SqlException(SqlState.SyntaxError, "invalid Unicode escape value", PositionOf(at));
    }

    private SqlException InvalidPair(int at) =>
        new(SqlState.SyntaxError, "invalid Unicode surrogate pair", PositionOf(Math.Min(at, _text.Length)));

    private static string Decode(ReadOnlySpan<byte> bytes)
    {
        try
        {
            if (!bytes.Contains((byte)0))
                return s_strict.GetString(bytes);
        }
        catch (DecoderFallbackException error) when (error.BytesUnknown is { Length: > 0 } unknown)
        {
            string shown = string.Join(' ', unknown.Select(b => $"0x{b:x2}"));
            throw new SqlException(SqlState.CharacterNotInRepertoire, $"invalid byte sequence for encoding \"UTF8\": {shown}");
        }

        throw new SqlException(SqlState.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00");
    }

    private SqlException Near(string state, string message, int start, int end) =>
        new(state, $"{message} at or near \"{_text[start..end]}\"", PositionOf(start));

    private int PositionOf(int index)
    {
        int position = 1;
        for (int i = 0; i < index; i++)
        {
            if (!char.IsLowSurrogate(_text[i]))
                position++;
        }

        return position;
    }
}
