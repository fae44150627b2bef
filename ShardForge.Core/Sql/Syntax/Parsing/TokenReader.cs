using System.Globalization;
using System.Runtime.InteropServices;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>The parser's cursor over the tokens, with lookahead and helpers for lists, names and constants.</summary>
internal sealed class TokenReader
{
    private readonly List<Token> _tokens;
    private readonly SqlException? _lexicalError;
    private readonly Queue<LiteralRows> _longLists = new();
    private int[]? _closings;                        // the index of each opening parenthesis's match; built on first use
    private int _index;

    public TokenReader(string text, IReadOnlySet<string>? parameterNames)
    {
        Text = text;
        _tokens = Lexer.Read(text, parameterNames, out _lexicalError, _longLists);
        ThrowIfBad();
    }

    public string Text { get; }

    public Token Current => _tokens[_index];

    public int Position => _tokens[_index].Position;

    /// <summary>The text index after the last consumed token.</summary>
    public int EndOfPrevious => _index == 0 ? 0 : _tokens[_index - 1].End;

    /// <summary>Releases the token list for reuse. The reader must not be used afterwards.</summary>
    public void Close() => Lexer.Return(_tokens);

    /// <summary>The number of tokens that have been taken.</summary>
    public int Index => _index;

    public ReadOnlySpan<Token> TakenSince(int index) => CollectionsMarshal.AsSpan(_tokens)[index.._index];

    /// <summary>Returns whether two ranges of tokens are known to be spelled alike.</summary>
    public bool AreAlike(Range one, Range other)
    {
        Span<Token> all = CollectionsMarshal.AsSpan(_tokens);
        ReadOnlySpan<Token> left = all[one], right = all[other];
        if (left.Length != right.Length)
            return false;
        for (int i = 0; i < left.Length; i++)
        {
            if (left[i].Kind != right[i].Kind || left[i].Text != right[i].Text || left[i].Kind == TokenKind.MoreRows)
                return false;
        }

        return true;
    }

    /// <summary>Returns the highest n of any <c>$n</c> among the tokens that were taken since an index, or 0.</summary>
    public int HighestParameterSince(int index)
    {
        int highest = 0;
        foreach (Token token in TakenSince(index))
        {
            if (token.Kind == TokenKind.Parameter && int.TryParse(token.Text, out int number))
                highest = Math.Max(highest, number);
        }

        return highest;
    }

    public Token Peek(int distance = 1) => _tokens[Math.Min(_index + distance, _tokens.Count - 1)];

    public Token Take()
    {
        Token taken = _tokens[_index];
        if (_index < _tokens.Count - 1)
            _index++;
        if (_index % Lexer.TokensBetweenChecks == Lexer.TokensBetweenChecks - 1)
            Interrupts.Check();
        ThrowIfBad();
        return taken;
    }

    /// <summary>
    /// After the first row of a long literal VALUES list, consumes the other rows and returns the whole list. Returns null anywhere else.
    /// </summary>
    public LiteralRows? AcceptMoreRows()
    {
        if (Current.Kind != TokenKind.MoreRows)
            return null;
        int comma = Take().Start;
        Take();

        // Earlier lists may have been skipped without being parsed.
        while (_longLists.Peek().FirstComma != comma)
            _longLists.Dequeue();
        return _longLists.Dequeue();
    }

    public bool Is(string word) => Current.Is(word);

    public bool Is(string first, string second) => Current.Is(first) && Peek().Is(second);

    public bool IsAny(params ReadOnlySpan<string> words)
    {
        foreach (string word in words)
        {
            if (Current.Is(word))
                return true;
        }

        return false;
    }

    public bool Accept(string word)
    {
        if (!Current.Is(word))
            return false;
        Take();
        return true;
    }

    /// <summary>Consumes both words if they come next, and otherwise nothing.</summary>
    public bool Accept(string first, string second)
    {
        if (!Is(first, second))
            return false;
        Take();
        Take();
        return true;
    }

    /// <summary>Consumes a two-word phrase. If the first word is present, the second is required.</summary>
    public bool AcceptPhrase(string first, string second)
    {
        if (!Accept(first))
            return false;
        Expect(second);
        return true;
    }

    public int Expect(string word)
    {
        int position = Position;
        if (!Accept(word))
            throw Unexpected();
        return position;
    }

    public void Expect(string first, string second)
    {
        Expect(first);
        Expect(second);
    }

    /// <summary>Creates PostgreSQL's "syntax error at or near" error for the current token.</summary>
    public SqlException Unexpected() =>
        MissingSyntax.Find(_tokens, _index) is { } feature ? SqlException.NotSupported(feature, Position) : Unexpected(Current);

    public SqlException Unexpected(Token token) => token.Kind == TokenKind.End
        ? new SqlException(SqlState.SyntaxError, "syntax error at end of input", token.Position)
        : new SqlException(SqlState.SyntaxError, $"syntax error at or near \"{Text[token.Start..token.End]}\"", token.Position);

    // ---- lists

    public List<T> List<T>(Func<T> item, int expectedCount = 0)
    {
        List<T> items = new(Math.Max(1, expectedCount)) { item() };
        while (Accept(","))
            items.Add(item());
        return items;
    }

    public List<T> ListInBrackets<T>(Func<T> item, int expectedCount = 0)
    {
        Expect("(");
        List<T> items = List(item, expectedCount);
        Expect(")");
        return items;
    }

    public List<string> NamesInBrackets() => ListInBrackets(Name);

    public List<string> OptionalNamesInBrackets() => Is("(") ? NamesInBrackets() : [];

    // ---- names

    /// <summary>Returns whether a token can be the name of a column, a table or any other object except a function or a type.</summary>
    public static bool IsName(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
        || (token.Kind == TokenKind.Keyword && KindOf(token) is KeywordKind.Unreserved or KeywordKind.ColumnName);

    /// <summary>Returns whether a token can be an unqualified function or type name.</summary>
    public static bool IsFunctionName(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
        || (token.Kind == TokenKind.Keyword && KindOf(token) is KeywordKind.Unreserved or KeywordKind.FunctionName);

    private static bool IsLabel(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier or TokenKind.Keyword;

    /// <summary>Returns whether a token can be a column alias without AS.</summary>
    public static bool IsBareLabel(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
        || (token.Kind == TokenKind.Keyword && Keywords.TryGet(token.Text, out Keyword? keyword) && keyword.IsBareLabel);

    public string Name() => IsName(Current) ? Take().Text : throw Unexpected();

    public string FunctionName() => IsFunctionName(Current) ? Take().Text : throw Unexpected();

    /// <summary>Reads a name after AS or a dot, where every keyword is allowed.</summary>
    public string Label() => IsLabel(Current) ? Take().Text : throw Unexpected();

    /// <summary>Reads an option name: any non-reserved word, or ANALYZE.</summary>
    public string OptionName() =>
        IsName(Current) || IsFunctionName(Current) || IsAny("analyze", "analyse") ? Take().Text : throw Unexpected();

    /// <summary>Reads a role name, or CURRENT_USER, SESSION_USER or CURRENT_ROLE.</summary>
    public string RoleName() => IsAny("current_user", "session_user", "current_role") ? Take().Text : Name();

    public ObjectName ObjectName()
    {
        int position = Position;
        return QualifiedName(position, Name());
    }

    /// <summary>Reads the rest of a qualified name whose <paramref name="first"/> part has been consumed.</summary>
    public ObjectName QualifiedName(int position, string first)
    {
        if (!Accept("."))
            return new ObjectName(position, null, first);
        string second = Label();
        if (!Accept("."))
            return new ObjectName(position, first, second);
        string third = Label();
        return Is(".")
            ? throw TooManyParts(position, [first, second, third, Peek().Text])
            : new ObjectName(position, second, third) { Catalog = first };
    }

    public static SqlException TooManyParts(int position, IReadOnlyList<string> parts) =>
        new(SqlState.SyntaxError, $"improper qualified name (too many dotted names): {string.Join('.', parts)}", position);

    // ---- constants

    public string String() => Current.Kind == TokenKind.String ? Take().Text : throw Unexpected();

    /// <summary>Reads an unsigned integer that fits in an int4.</summary>
    public int Integer() =>
        Current.Kind == TokenKind.Integer && int.TryParse(Current.Text, NumberStyles.None, CultureInfo.InvariantCulture, out int value)
        ? Skip(value)
        : throw Unexpected();

    /// <summary>Reads a 64-bit integer with an optional sign.</summary>
    public long SignedInteger()
    {
        bool isNegative = Accept("-");
        if (!isNegative)
            Accept("+");
        string digits = isNegative ? "-" + Current.Text : Current.Text;
        if (Current.Kind is not (TokenKind.Integer or TokenKind.Decimal))
            throw Unexpected();
        return long.TryParse(digits, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long value)
            ? Skip(value)
            : throw new SqlException(SqlState.InvalidText, $"invalid input syntax for type bigint: \"{digits}\"", Position);
    }

    private T Skip<T>(T value)
    {
        Take();
        return value;
    }

    // ---- parentheses

    /// <summary>
    /// Returns whether the parenthesis here encloses a query. <c>((select 1) union select 2)</c> is a query, and <c>((select 1) + 2)</c> is
    /// not.
    /// </summary>
    public bool IsQueryInBrackets(int distance = 0)
    {
        int outermost = Math.Min(_index + distance, _tokens.Count - 1);
        int at = outermost;
        while (_tokens[at].Is("("))
            at++;
        if (at == outermost || !IsBeginOfQuery(_tokens[at]) || (_tokens[at].Is("values") && !_tokens[at + 1].Is("(")))
            return false;

        // Work outwards from the innermost parenthesis. The token after each closing parenthesis tells whether the enclosing level is still
        // a query.
        for (int open = at - 1; open > outermost; open--)
        {
            Token next = _tokens[Math.Min(Closing(open) + 1, _tokens.Count - 1)];
            if (!next.Is(")") && next.Kind != TokenKind.End && !IsContinuationOfQuery(next))
                return false;
        }

        return true;
    }

    public static bool IsBeginOfQuery(Token token) =>
        token.Kind == TokenKind.Keyword && token.Text is "select" or "values" or "with" or "table";

    private static bool IsContinuationOfQuery(Token token) => token.Kind == TokenKind.Keyword
        && token.Text is "union" or "intersect" or "except" or "order" or "limit" or "offset" or "fetch" or "for";

    private int Closing(int open)
    {
        if (_closings is null)
        {
            _closings = new int[_tokens.Count];
            Array.Fill(_closings, _tokens.Count - 1);
            Stack<int> opened = new();
            for (int i = 0; i < _tokens.Count; i++)
            {
                if (_tokens[i].Is("("))
                    opened.Push(i);
                else if (_tokens[i].Is(")") && opened.TryPop(out int match))
                    _closings[match] = i;
            }
        }

        return _closings[open];
    }

    private static KeywordKind KindOf(Token token) =>
        Keywords.TryGet(token.Text, out Keyword? keyword) ? keyword.Kind : KeywordKind.Unreserved;

    private void ThrowIfBad()
    {
        if (Current.Kind == TokenKind.Error)
            throw _lexicalError!;
    }
}
