using System.Globalization;

namespace ShardForge.Sql.Language.Parsing;

/// <summary>The parser's place in the text: what comes next, and names, whose key words depend on where they stand.</summary>
internal sealed class TokenReader
{
    private readonly List<Token> _tokens;
    private readonly SqlException? _lexicalError;
    private readonly Queue<LiteralRows> _longLists = new();
    private int[]? _closings;                        // index of the bracket that closes the one at this index; made when first asked for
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

    /// <summary>Behind the last token taken.</summary>
    public int EndOfPrevious => _index == 0 ? 0 : _tokens[_index - 1].End;

    /// <summary>Nothing is read from now on.</summary>
    public void Close() => Lexer.Return(_tokens);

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

    /// <summary>Behind the first row of a long list of literals: takes the others, and gives all of them. Else null.</summary>
    public LiteralRows? AcceptMoreRows()
    {
        if (Current.Kind != TokenKind.MoreRows)
            return null;
        int comma = Take().Start;
        Take();

        // Earlier lists may have been passed over without being parsed.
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

    /// <summary>Takes both or none.</summary>
    public bool Accept(string first, string second)
    {
        if (!Is(first, second))
            return false;
        Take();
        Take();
        return true;
    }

    /// <summary>For a phrase whose first word allows no other second one.</summary>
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

    /// <summary>What PostgreSQL says of every text that its grammar has no rule for.</summary>
    public SqlException Unexpected() => Unexpected(Current);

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

    /// <summary>Whether it can be the name of a column, a table or anything else that is no function.</summary>
    public static bool IsName(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
        || (token.Kind == TokenKind.Keyword && KindOf(token) is KeywordKind.Unreserved or KeywordKind.ColumnName);

    /// <summary>Whether it can be the name of a function or a type without a schema.</summary>
    public static bool IsFunctionName(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
        || (token.Kind == TokenKind.Keyword && KindOf(token) is KeywordKind.Unreserved or KeywordKind.FunctionName);

    private static bool IsLabel(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier or TokenKind.Keyword;

    /// <summary>Whether it names a column of the result without AS before it.</summary>
    public static bool IsBareLabel(Token token) => token.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
        || (token.Kind == TokenKind.Keyword && Keywords.TryGet(token.Text, out Keyword? keyword) && keyword.IsBareLabel);

    public string Name() => IsName(Current) ? Take().Text : throw Unexpected();

    public string FunctionName() => IsFunctionName(Current) ? Take().Text : throw Unexpected();

    /// <summary>Behind AS or a dot, where no key word is special.</summary>
    public string Label() => IsLabel(Current) ? Take().Text : throw Unexpected();

    /// <summary>Of an option: any word that is not reserved, and ANALYZE.</summary>
    public string OptionName() =>
        IsName(Current) || IsFunctionName(Current) || IsAny("analyze", "analyse") ? Take().Text : throw Unexpected();

    /// <summary>Of a role: a name, or a word that stands for one.</summary>
    public string RoleName() => IsAny("current_user", "session_user", "current_role") ? Take().Text : Name();

    public Syntax.ObjectName ObjectName()
    {
        int position = Position;
        return QualifiedName(position, Name());
    }

    /// <summary><paramref name="first"/>: taken already.</summary>
    public Syntax.ObjectName QualifiedName(int position, string first)
    {
        if (!Accept("."))
            return new Syntax.ObjectName(position, null, first);
        string second = Label();
        if (!Accept("."))
            return new Syntax.ObjectName(position, first, second);
        string third = Label();
        return Is(".")
            ? throw TooManyParts(position, [first, second, third, Peek().Text])
            : new Syntax.ObjectName(position, second, third) { Catalog = first };
    }

    public static SqlException TooManyParts(int position, IReadOnlyList<string> parts) =>
        new(SqlState.SyntaxError, $"improper qualified name (too many dotted names): {string.Join('.', parts)}", position);

    // ---- constants

    public string String() => Current.Kind == TokenKind.String ? Take().Text : throw Unexpected();

    /// <summary>Without a sign, and small enough for an int4.</summary>
    public int Integer() =>
        Current.Kind == TokenKind.Integer && int.TryParse(Current.Text, NumberStyles.None, CultureInfo.InvariantCulture, out int value)
        ? Skip(value)
        : throw Unexpected();

    /// <summary>With a sign, for sequences and cursors.</summary>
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

    // ---- brackets

    /// <summary>Whether the bracket here holds a query. <c>((select 1) union select 2)</c> does, <c>((select 1) + 2)</c> does
    /// not.</summary>
    public bool IsQueryInBrackets(int distance = 0)
    {
        int outermost = Math.Min(_index + distance, _tokens.Count - 1);
        int at = outermost;
        while (_tokens[at].Is("("))
            at++;
        if (at == outermost || !IsBeginOfQuery(_tokens[at]))
            return false;

        // Outwards from the innermost bracket: behind a query in brackets, the enclosing one goes on as a query or as something else.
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
