using System.Buffers;
using System.Globalization;
using System.Numerics;

namespace ShardForge.Sql.Syntax;

/// <summary>
/// Splits SQL text into tokens by the rules of PostgreSQL's scanner. Quoted tokens are read by <see cref="StringLexer"/>.
/// </summary>
/// <remarks>
/// The lexer never throws for invalid text. It emits an error token at that point instead, so that the parser reports an earlier syntax
/// error first.
/// </remarks>
internal sealed class Lexer
{
    /// <summary>
    /// The number of tokens between cancellation checks. A shorter text, such as <c>ROLLBACK</c>, is read even if its statement is
    /// cancelled.
    /// </summary>
    public const int TokensBetweenChecks = 1_024;

    private const string OperatorChars = "~!@#^&|`?+-*/%<>=";

    private static readonly SearchValues<char> s_unusualOperatorChars = SearchValues.Create("~!@#^&|`?%");

    // One token list is reused, because that of a long INSERT is on the large object heap, where each allocation brings a full collection
    // nearer.
    private const int SpareTokensMin = 2_048, SpareTokensMax = 131_072;
    private static List<Token>? s_spare;

    private readonly string _text;
    private readonly IReadOnlySet<string>? _parameterNames;
    private readonly List<Token> _tokens = Interlocked.Exchange(ref s_spare, null) ?? [];
    private readonly StringLexer _strings;
    private readonly bool _hasSurrogates;
    private readonly Queue<LiteralRows>? _longLists;
    private LiteralRows? _lastList;
    private bool _hasUnderscoreInNumber;
    private int _at;
    private int _signsEnd;            // the end of a run of + and - that are tokens of their own
    private int _positionAt;          // the text index that _position corresponds to
    private int _position = 1;

    private Lexer(string text, IReadOnlySet<string>? parameterNames, Queue<LiteralRows>? longLists)
    {
        _longLists = longLists;
        _text = text;
        _parameterNames = parameterNames;
        _strings = new StringLexer(text);
        _hasSurrogates = text.AsSpan().ContainsAnyInRange('\uD800', '\uDFFF');
    }

    /// <summary>Tokenizes a text.</summary>
    /// <param name="text">The SQL text.</param>
    /// <param name="parameterNames">The names that are parameters after <c>@</c> or <c>:</c>. Before any other name, or if this is null,
    /// those characters keep their usual meaning.</param>
    /// <param name="error">The error for the final <see cref="TokenKind.Error"/> token, or null if there is none.</param>
    /// <param name="longLists">Receives the rows that <see cref="TokenKind.MoreRows"/> tokens stand for. If null, no such tokens are
    /// produced.</param>
    public static List<Token> Read(
        string text, IReadOnlySet<string>? parameterNames, out SqlException? error, Queue<LiteralRows>? longLists = null)
    {
        Lexer lexer = new(text, parameterNames, longLists);
        error = null;
        try
        {
            lexer.ReadAll();
        }
        catch (SqlException bad)
        {
            error = bad;
            lexer.Add(TokenKind.Error, "", lexer._at, text.Length);
        }

        return lexer._tokens;
    }

    /// <summary>Returns a list from <see cref="Read"/> for reuse. The caller must no longer use it.</summary>
    public static void Return(List<Token> tokens)
    {
        if (tokens.Capacity is < SpareTokensMin or > SpareTokensMax)
            return;
        tokens.Clear();
        Volatile.Write(ref s_spare, tokens);
    }

    private void ReadAll()
    {
        CheckCharacters();
        while (true)
        {
            _at = SkipBlanks(_at);
            if (_at == _text.Length)
                break;
            if (_tokens.Count % TokensBetweenChecks == TokensBetweenChecks - 1)
                Interrupts.Check();
            ReadToken(_text[_at]);
        }

        Add(TokenKind.End, "", _at, _at);
    }

    /// <summary>Rejects NUL characters and unpaired surrogates, which PostgreSQL's text or UTF-8 cannot represent.</summary>
    private void CheckCharacters()
    {
        if (_text.Contains('\0', StringComparison.Ordinal))
            throw new SqlException(SqlState.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00");
        if (_hasSurrogates && Utf8Text.DescribeInvalid(_text) is { } fault)
            throw new SqlException(SqlState.CharacterNotInRepertoire, $"invalid text for encoding \"UTF8\": it {fault}");
    }

    private void ReadToken(char first)
    {
        if (_at == _lastList?.FirstComma)
            SkipRows(_lastList);
        else if (first is ',' or '(' or ')')
            Add(TokenKind.Symbol, first switch { ',' => ",", '(' => "(", _ => ")" }, _at, _at + 1);
        else if (Identifiers.IsStart(first))
            ReadWord(first);
        else if (char.IsAsciiDigit(first) || (first == '.' && char.IsAsciiDigit(At(_at + 1))))
            ReadNumber();
        else if (first == '\'')
            Add(TokenKind.String, _strings.ReadPlain(_at, out int end), _at, end);
        else if (first == '"')
            ReadQuotedName(_at);
        else if (first == '$')
            ReadDollar();
        else if (first is '@' or ':' && TryReadNamedParameter(_at))
            return;
        else if (OperatorChars.Contains(first, StringComparison.Ordinal))
            ReadOperator();
        else
            ReadPunctuation(first);
    }

    private void ReadWord(char first)
    {
        char second = At(_at + 1);
        if (second == '\'' && first is 'e' or 'E')
        {
            Add(TokenKind.String, _strings.ReadEscaped(_at + 1, out int end), _at, end);
        }
        else if (second == '\'' && first is 'b' or 'B' or 'x' or 'X')
        {
            string digits = _strings.ReadPlain(_at + 1, out int end);
            Add(first is 'b' or 'B' ? TokenKind.BitString : TokenKind.HexString, digits, _at, end);
        }
        else if (second == '\'' && first is 'n' or 'N')
        {
            // N'text' is short for nchar 'text'.
            Add(TokenKind.Keyword, "nchar", _at, _at + 1);
        }
        else if (second == '&' && first is 'u' or 'U' && At(_at + 2) == '\'')
        {
            string raw = _strings.ReadPlain(_at + 2, out int end);
            Add(TokenKind.String, _strings.Unescape(raw, _at + 3, ref end), _at, end);
        }
        else if (second == '&' && first is 'u' or 'U' && At(_at + 2) == '"')
        {
            string raw = _strings.ReadQuotedName(_at + 2, out int end);
            Add(TokenKind.QuotedIdentifier, Identifiers.Truncate(_strings.Unescape(raw, _at + 3, ref end)), _at, end);
        }
        else
        {
            int end = _at + 1;
            while (end < _text.Length && Identifiers.IsPart(_text[end]))
                end++;
            string name = Identifiers.Fold(_text.AsSpan(_at, end - _at));
            Add(Keywords.TryGet(name, out _) ? TokenKind.Keyword : TokenKind.Identifier, name, _at, end);

            // After a dot, "values" may be the name of a function.
            if (name == "values" && _longLists is not null && !_hasSurrogates && _tokens is not [.., { Text: "." }, _])
                _lastList = LiteralRows.TryRead(_text, end);
        }
    }

    private void SkipRows(LiteralRows rows)
    {
        _longLists!.Enqueue(rows);
        Add(TokenKind.MoreRows, ",", _at, _at + 1);
        Add(TokenKind.MoreRows, ")", rows.End - 1, rows.End);
    }

    private void ReadQuotedName(int quote)
    {
        string name = _strings.ReadQuotedName(quote, out int end);
        Add(TokenKind.QuotedIdentifier, Identifiers.Truncate(name), _at, end);
    }

    /// <summary>
    /// Reads a number such as <c>12</c>, <c>1_000</c>, <c>0x1F</c>, <c>1.5</c>, <c>.5</c> or <c>1e-3</c>. A letter directly after it is an
    /// error.
    /// </summary>
    private void ReadNumber()
    {
        if (_text[_at] == '0' && RadixOf(At(_at + 1)) is int radix and > 0)
        {
            ReadInteger(radix);
            return;
        }

        int end = SkipDigits(_at);
        bool isInteger = true;
        // Two dots are a range: 1..5.
        if (At(end) == '.' && At(end + 1) != '.')
        {
            isInteger = false;
            end = SkipDigits(end + 1);
        }

        if (At(end) is 'e' or 'E')
        {
            int digits = At(end + 1) is '+' or '-' ? end + 2 : end + 1;
            if (char.IsAsciiDigit(At(digits)))
            {
                isInteger = false;
                end = SkipDigits(digits);
            }
        }

        RefuseJunk("trailing junk after numeric literal", end);
        string number = _hasUnderscoreInNumber ? _text[_at..end].Replace("_", "", StringComparison.Ordinal) : _text[_at..end];
        Add(isInteger ? TokenKind.Integer : TokenKind.Decimal, number, _at, end);
    }

    private void ReadInteger(int radix)
    {
        int end = _at + 2;
        BigInteger value = BigInteger.Zero;
        int digitCount = 0;
        for (; ; end++)
        {
            char c = At(end);
            int digit = char.IsAsciiHexDigit(c) ? int.Parse([c], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture) : radix;
            if (digit < radix)
            {
                value = (value * radix) + digit;
                digitCount++;
            }
            else if (c != '_' || !char.IsAsciiHexDigit(At(end + 1)))
            {
                break;
            }
        }

        if (digitCount == 0)
        {
            string name = radix switch { 16 => "hexadecimal", 8 => "octal", _ => "binary" };
            throw Near($"invalid {name} integer", _at, end);
        }

        RefuseJunk("trailing junk after numeric literal", end);
        Add(TokenKind.Integer, value.ToString(CultureInfo.InvariantCulture), _at, end);
    }

    /// <summary>Returns the plain digits of a number such as <c>0x1F</c> or <c>1_000</c>, and null for any other text.</summary>
    public static string? FindDecimalForm(ReadOnlySpan<char> text)
    {
        // Converting from another radix takes quadratic time.
        const int LengthMax = 10_000;
        return text.Length <= LengthMax && (text.Contains('_') || (text is ['0', var letter, ..] && RadixOf(letter) > 0))
            && Read(text.ToString(), null, out _)[0] is { Kind: TokenKind.Integer or TokenKind.Decimal, Start: 0 } number
            && number.End == text.Length ? number.Text : null;
    }

    private static int RadixOf(char c) => c switch { 'x' or 'X' => 16, 'o' or 'O' => 8, 'b' or 'B' => 2, _ => 0 };

    private int SkipDigits(int at)
    {
        for (; ; at++)
        {
            if (char.IsAsciiDigit(At(at)))
                continue;
            if (At(at) != '_' || !char.IsAsciiDigit(At(at + 1)) || at == 0 || !char.IsAsciiDigit(_text[at - 1]))
                return at;
            _hasUnderscoreInNumber = true;
        }
    }

    private void RefuseJunk(string message, int end)
    {
        if (!Identifiers.IsStart(At(end)))
            return;
        while (Identifiers.IsPart(At(end)))
            end++;
        throw Near(message, _at, end);
    }

    /// <summary>Reads a parameter (<c>$1</c>) or a dollar-quoted string (<c>$tag$ … $tag$</c>).</summary>
    private void ReadDollar()
    {
        if (char.IsAsciiDigit(At(_at + 1)))
        {
            int end = _at + 1;
            while (char.IsAsciiDigit(At(end)))
                end++;
            RefuseJunk("trailing junk after parameter", end);
            Add(TokenKind.Parameter, _text[(_at + 1)..end], _at, end);
        }
        else if (_strings.TryReadDollarQuoted(_at, out string? value, out int end))
        {
            Add(TokenKind.String, value, _at, end);
        }
        else
        {
            throw Near("syntax error", _at, _at + 1);
        }
    }

    private bool TryReadNamedParameter(int at)
    {
        if (_parameterNames is null || !Identifiers.IsStart(At(at + 1)))
            return false;
        int end = at + 2;
        while (Identifiers.IsPart(At(end)))
            end++;
        string name = _text[(at + 1)..end];
        // ReadPunctuation consumes both colons of a cast, so a colon that gets here is a single colon.
        if (!_parameterNames.Contains(name))
            return false;
        Add(TokenKind.NamedParameter, name, at, end);
        return true;
    }

    /// <summary>Reads the longest run of operator characters, except for characters that belong to the next token.</summary>
    private void ReadOperator()
    {
        int end = _at + 1;
        if (_at < _signsEnd)
        {
            Add(TokenKind.Symbol, _text[_at..end], _at, end);
            return;
        }

        while (end < _text.Length && OperatorChars.Contains(_text[end], StringComparison.Ordinal))
        {
            if (StartsComment(end) || StartsParameter(end))
                break;
            end++;
        }

        // A trailing + or - is a sign, as in a=-1, unless the run has a character that standard SQL operators do not use.
        if (!_text.AsSpan(_at, end - _at).ContainsAny(s_unusualOperatorChars))
        {
            _signsEnd = end;
            while (end - _at > 1 && _text[end - 1] is '+' or '-')
                end--;
        }

        string symbol = _text[_at..end];
        Add(TokenKind.Symbol, symbol == "!=" ? "<>" : symbol, _at, end);
    }

    private bool StartsComment(int at) => (_text[at] == '-' && At(at + 1) == '-') || (_text[at] == '/' && At(at + 1) == '*');

    /// <summary>
    /// Returns whether <c>@</c> starts a parameter, as in <c>id=@id</c>. In <c>a&lt;@b</c> and <c>a@@b</c> it belongs to the operator.
    /// </summary>
    private bool StartsParameter(int at)
    {
        if (_text[at] != '@' || _parameterNames is null || (at == _at + 1 && _text[_at] is '<' or '@'))
            return false;
        int end = at + 1;
        while (Identifiers.IsPart(At(end)))
            end++;
        return end > at + 1 && _parameterNames.Contains(_text[(at + 1)..end]);
    }

    private void ReadPunctuation(char first)
    {
        char second = At(_at + 1);
        int length = (first, second) is (':', ':') or (':', '=') or ('.', '.') ? 2 : 1;
        if (length == 1 && !"[].;:".Contains(first, StringComparison.Ordinal))
            throw Near("syntax error", _at, _at + 1);
        Add(TokenKind.Symbol, _text.Substring(_at, length), _at, _at + length);
    }

    /// <summary>Skips white space and comments. Block comments nest.</summary>
    private int SkipBlanks(int at)
    {
        while (at < _text.Length)
        {
            if (StringLexer.IsSpace(_text[at]))
            {
                at++;
            }
            else if (_text[at] == '-' && At(at + 1) == '-')
            {
                at = StringLexer.EndOfLine(_text, at);
            }
            else if (_text[at] == '/' && At(at + 1) == '*')
            {
                _at = at;
                at = SkipComment(at);
            }
            else
            {
                break;
            }
        }

        return at;
    }

    private int SkipComment(int start)
    {
        int depth = 0;
        for (int at = start; at < _text.Length; at++)
        {
            if (_text[at] == '/' && At(at + 1) == '*')
            {
                depth++;
                at++;
            }
            else if (_text[at] == '*' && At(at + 1) == '/')
            {
                at++;
                if (--depth == 0)
                    return at + 1;
            }
        }

        throw Near("unterminated /* comment", start, _text.Length);
    }

    private char At(int index) => index < _text.Length ? _text[index] : '\0';

    private void Add(TokenKind kind, string text, int start, int end)
    {
        _tokens.Add(new Token(kind, text, start, end, PositionOf(start)));
        _at = end;
    }

    private SqlException Near(string message, int start, int end) =>
        new(SqlState.SyntaxError, $"{message} at or near \"{_text[start..end]}\"", PositionOf(start));

    private int PositionOf(int index)
    {
        if (!_hasSurrogates)
            return index + 1;
        for (; _positionAt < index; _positionAt++)
        {
            if (!char.IsLowSurrogate(_text[_positionAt]))
                _position++;
        }

        return _position;
    }
}
