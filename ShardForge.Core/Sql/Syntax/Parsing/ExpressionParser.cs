using System.Globalization;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>
/// Parses expressions by precedence climbing: an operand, and then each operator that binds at least as tightly as the caller requires.
/// </summary>
/// <remarks>
/// As in PostgreSQL's grammar (b_expr), a restricted expression has no AND, NOT, IN, LIKE or similar operator at its top level. It is used
/// where those words mean something else, as in <c>between 1 and 2</c> and <c>default 1 not null</c>.
/// </remarks>
internal sealed class ExpressionParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>Operator precedence, from loosest to tightest.</summary>
    private enum Precedence
    {
        None,
        Or,
        And,
        Not,
        Is,
        Comparison,
        Like,
        Operator,
        Additive,
        Multiplicative,
        Power,
        AtTimeZone,
        Collate,
        Sign,
        Cast,
    }

    public Expression Parse() => Parse(Precedence.Or, isRestricted: false);

    /// <summary>Parses an item of VALUES. Long lists consist mostly of literals, which skip the operator loop.</summary>
    public Expression ParseValue() =>
        _tokens.Current.Kind is TokenKind.Integer or TokenKind.Decimal or TokenKind.String
        && _tokens.Peek() is { Kind: TokenKind.Symbol, Text: [',' or ')'] } ? ParsePrimary() : Parse();

    public Expression ParseRestricted() => Parse(Precedence.Or, isRestricted: true);

    private Expression Parse(Precedence loosest, bool isRestricted)
    {
        int neighbours = _grammar.Height.Open(_tokens.Position);
        int start = _tokens.Position;
        Expression left = ParsePrefix(isRestricted);
        // The precedence of the previous operator if it is non-associative, so that a = b = c is rejected.
        Precedence unchained = Precedence.None;
        while (true)
        {
            Precedence precedence = PrecedenceOf(_tokens.Current, isRestricted);
            if (precedence == Precedence.None || precedence < loosest)
                break;
            if (precedence == unchained)
                throw _tokens.Unexpected();
            _grammar.Height.Raise(_tokens.Position);
            (left, unchained) = ParseOperator(left, precedence, isRestricted);
            _grammar.Operations?.Add(new WrittenOperation(left, start, _tokens.Position));
        }

        _grammar.Height.Close(neighbours);
        return left;
    }

    private Precedence PrecedenceOf(Token token, bool isRestricted)
    {
        if (token.Kind == TokenKind.Symbol)
        {
            return token.Text switch
            {
                "+" or "-" => Precedence.Additive,
                "*" or "/" or "%" => Precedence.Multiplicative,
                "^" => Precedence.Power,
                "=" or "<" or ">" or "<=" or ">=" or "<>" => Precedence.Comparison,
                "::" => Precedence.Cast,
                "(" or ")" or "[" or "]" or "," or ";" or "." or ".." or ":" or ":=" or "=>" => Precedence.None,
                _ => Precedence.Operator,
            };
        }

        if (token.Kind != TokenKind.Keyword)
            return Precedence.None;
        if (token.Text == "operator")
            return _tokens.Peek().Is("(") ? Precedence.Operator : Precedence.None;
        if (isRestricted)
            return token.Text == "is" && IsDistinctAhead() ? Precedence.Is : Precedence.None;
        return token.Text switch
        {
            "or" => Precedence.Or,
            "and" => Precedence.And,
            "is" or "isnull" or "notnull" => Precedence.Is,
            "between" or "in" or "like" or "ilike" => Precedence.Like,
            "similar" when _tokens.Peek().Is("to") => Precedence.Like,
            "not" when _tokens.Peek() is { Kind: TokenKind.Keyword, Text: "between" or "in" or "like" or "ilike" or "similar" } =>
                Precedence.Like,
            "at" when _tokens.Peek().Is("time") => Precedence.AtTimeZone,
            "collate" => Precedence.Collate,
            _ => Precedence.None,
        };
    }

    private bool IsDistinctAhead() => _tokens.Peek().Is("distinct") || (_tokens.Peek().Is("not") && _tokens.Peek(2).Is("distinct"));

    // ---- prefix operators

    private Expression ParsePrefix(bool isRestricted)
    {
        Token token = _tokens.Current;
        if (token.Is("not") && !isRestricted)
        {
            _tokens.Take();
            return new NotExpression(token.Position, Parse(Precedence.Not, isRestricted: false));
        }

        // DEFAULT is accepted anywhere here, because only the binder knows whether the context allows it.
        if (token.Is("default") && !isRestricted)
        {
            _tokens.Take();
            return new DefaultValue(token.Position);
        }

        if (token.Is("+") || token.Is("-"))
        {
            _tokens.Take();
            Expression operand = Parse(Precedence.Sign, isRestricted);
            // The smallest integer has no positive counterpart, so the sign belongs to the number.
            return token.Text == "-" && operand is NumberLiteral number
                ? new NumberLiteral(token.Position, number.Text[0] == '-' ? number.Text[1..] : "-" + number.Text)
                : new UnaryOperation(token.Position, new OperatorName(token.Position, null, token.Text), operand);
        }

        if (PrecedenceOf(token, isRestricted) == Precedence.Operator)
        {
            OperatorName name = ParseOperatorName();
            return new UnaryOperation(token.Position, name, Parse(Precedence.Operator + 1, isRestricted));
        }

        return ParsePrimary();
    }

    // ---- infix and postfix operators

    /// <summary>Parses an operator and its right side. Also returns the operator's precedence if it is non-associative.</summary>
    private (Expression Result, Precedence Unchained) ParseOperator(Expression left, Precedence precedence, bool isRestricted)
    {
        int position = _tokens.Position;
        switch (precedence)
        {
            case Precedence.Or:
                return (new OrExpression(position, ParseChain(left, "or", precedence)), Precedence.None);
            case Precedence.And:
                return (new AndExpression(position, ParseChain(left, "and", precedence)), Precedence.None);
            case Precedence.Is:
                return ParseTest(left, isRestricted);
            case Precedence.Like:
                return ParseMatch(left);
            case Precedence.Cast:
                _tokens.Take();
                return (new CastExpression(position, left, _grammar.Types.Parse()), Precedence.None);
            case Precedence.Collate:
                _tokens.Take();
                return (new CollateExpression(position, left, _tokens.ObjectName()), Precedence.None);
            case Precedence.AtTimeZone:
                _tokens.Take();
                _tokens.Expect("time", "zone");
                return (CallParser.BuiltIn(position, "timezone", Parse(precedence + 1, isRestricted), left), Precedence.None);
        }

        OperatorName name = ParseOperatorName();
        if (!isRestricted && IsQuantifier())
            return (ParseQuantified(position, left, name), Precedence.None);
        return (new BinaryOperation(position, name, left, Parse(precedence + 1, isRestricted)),
            precedence == Precedence.Comparison ? precedence : Precedence.None);
    }

    private List<Expression> ParseChain(Expression first, string word, Precedence precedence)
    {
        List<Expression> operands = [first];
        while (_tokens.Accept(word))
            operands.Add(Parse(precedence + 1, isRestricted: false));
        return operands;
    }

    /// <summary>Parses an operator name, such as <c>+</c> or <c>operator(pg_catalog.+)</c>.</summary>
    public OperatorName ParseOperatorName()
    {
        int position = _tokens.Position;
        if (!_tokens.Accept("operator"))
            return new OperatorName(position, null, ParseSymbol());
        _tokens.Expect("(");
        string? schema = null;
        while (TokenReader.IsName(_tokens.Current))
        {
            schema = _tokens.Name();
            _tokens.Expect(".");
        }

        OperatorName name = new(position, schema, ParseSymbol());
        _tokens.Expect(")");
        return name;
    }

    private string ParseSymbol() =>
        PrecedenceOf(_tokens.Current, isRestricted: true) is > Precedence.Is and not Precedence.Cast && !_tokens.Is("operator")
        ? _tokens.Take().Text
        : throw _tokens.Unexpected();

    /// <summary>Parses all forms of IS, and ISNULL and NOTNULL.</summary>
    private (Expression Result, Precedence Unchained) ParseTest(Expression left, bool isRestricted)
    {
        Token word = _tokens.Take();
        if (word.Text != "is")
            return (new NullTest(word.Position, left, IsNegated: word.Text == "notnull"), Precedence.None);

        bool isNegated = _tokens.Accept("not");
        Token what = _tokens.Take();
        switch (what.Kind == TokenKind.Keyword ? what.Text : "")
        {
            case "null":
                return (new NullTest(word.Position, left, isNegated), Precedence.None);
            case "true" or "false":
                return (new BooleanTest(word.Position, left, what.Text == "true", isNegated), Precedence.None);
            case "unknown":
                return (new BooleanTest(word.Position, left, null, isNegated), Precedence.None);
            case "distinct":
                _tokens.Expect("from");
                return (new DistinctTest(word.Position, left, Parse(Precedence.Is + 1, isRestricted), isNegated), Precedence.Is);
            case "nfc" or "nfd" or "nfkc" or "nfkd":
                _tokens.Expect("normalized");
                StringLiteral form = new(what.Position, what.Text);
                return (Negate(CallParser.BuiltIn(word.Position, "is_normalized", left, form)), Precedence.None);
            case "normalized":
                return (Negate(CallParser.BuiltIn(word.Position, "is_normalized", left)), Precedence.None);
            case "" when what is { Kind: TokenKind.Identifier, Text: "json" }:
                return (Negate(new SqlJsonParser(_grammar).ParseTest(word.Position, left)), Precedence.None);
            case "document":
                return (Negate(SqlXmlParser.Create(word.Position, "is document", left) with { ColumnName = "?column?" }), Precedence.None);
            default:
                throw _tokens.Unexpected(what);
        }

        Expression Negate(Expression test) => isNegated ? new NotExpression(word.Position, test) : test;
    }

    /// <summary>Parses [NOT] BETWEEN, IN, LIKE, ILIKE and SIMILAR TO.</summary>
    private (Expression Result, Precedence Unchained) ParseMatch(Expression left)
    {
        int position = _tokens.Position;
        bool isNegated = _tokens.Accept("not");
        string word = _tokens.Take().Text;
        if (word == "between")
            return (ParseBetween(position, left, isNegated), Precedence.Like);
        if (word == "in")
            return (ParseIn(position, left, isNegated), Precedence.None);

        if (word == "similar")
            _tokens.Expect("to");
        OperatorName name = new(position, null, (isNegated ? "!" : "") + word switch { "like" => "~~", "ilike" => "~~*", _ => "~" });
        if (word != "similar" && IsQuantifier())
            return (ParseQuantified(position, left, name), Precedence.None);

        Expression pattern = Parse(Precedence.Like + 1, isRestricted: false);
        Expression? escape = _tokens.Accept("escape") ? Parse(Precedence.Like + 1, isRestricted: false) : null;
        if (word == "similar")
            pattern = escape is null
                ? CallParser.BuiltIn(position, "similar_to_escape", pattern)
                : CallParser.BuiltIn(position, "similar_to_escape", pattern, escape);
        else if (escape is not null)
            pattern = CallParser.BuiltIn(position, "like_escape", pattern, escape);
        return (new BinaryOperation(position, name, left, pattern), Precedence.Like);
    }

    private BetweenExpression ParseBetween(int position, Expression left, bool isNegated)
    {
        bool isSymmetric = _tokens.Accept("symmetric");
        if (!isSymmetric)
            _tokens.Accept("asymmetric");
        Expression low = ParseRestricted();
        _tokens.Expect("and");
        Expression high = Parse(Precedence.Like + 1, isRestricted: false);
        return new BetweenExpression(position, left, low, high, isNegated) { IsSymmetric = isSymmetric };
    }

    private Expression ParseIn(int position, Expression left, bool isNegated)
    {
        if (_tokens.IsQueryInBrackets())
            return new InQuery(position, left, _grammar.Queries.ParseInBrackets(), isNegated);
        return new InList(position, left, _tokens.ListInBrackets(Parse), isNegated);
    }

    private bool IsQuantifier() => _tokens.IsAny("any", "some", "all");

    private Expression ParseQuantified(int position, Expression left, OperatorName name)
    {
        bool isAll = _tokens.Take().Text == "all";
        if (_tokens.IsQueryInBrackets())
            return new QueryComparison(position, left, name, isAll, _grammar.Queries.ParseInBrackets());
        _tokens.Expect("(");
        Expression array = Parse();
        _tokens.Expect(")");
        return new ArrayComparison(position, left, name, isAll, array);
    }

    // ---- operands

    private Expression ParsePrimary()
    {
        Token token = _tokens.Current;
        switch (token.Kind)
        {
            case TokenKind.Integer or TokenKind.Decimal:
                _tokens.Take();
                return new NumberLiteral(token.Position, token.Text);
            case TokenKind.String:
                _tokens.Take();
                return new StringLiteral(token.Position, token.Text) { IsStored = _grammar.IsStored };
            case TokenKind.BitString or TokenKind.HexString:
                _tokens.Take();
                return new BitStringLiteral(token.Position, token.Text, token.Kind == TokenKind.HexString);
            case TokenKind.Parameter:
                _tokens.Take();
                return ParseParts(_tokens.Index - 1,
                    int.TryParse(token.Text, NumberStyles.None, CultureInfo.InvariantCulture, out int number)
                    ? new ParameterReference(token.Position, number)
                    : throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${token.Text}", token.Position));
            case TokenKind.NamedParameter:
                _tokens.Take();
                return ParseParts(_tokens.Index - 1, new NamedParameter(token.Position, token.Text));
            case TokenKind.Keyword:
                return ParseWord(token);
            case TokenKind.Symbol when token.Text == "(":
                return ParseBrackets(token.Position);
            default:
                return _grammar.Calls.ParseNameOrCall();
        }
    }

    private Expression ParseWord(Token token)
    {
        switch (token.Text)
        {
            case "null":
                _tokens.Take();
                return new NullLiteral(token.Position);
            case "true" or "false":
                _tokens.Take();
                return new BooleanLiteral(token.Position, token.Text == "true");
            case "case":
                return ParseCase();
            case "array":
                return ParseArray();
            case "exists" when _tokens.Peek().Is("("):
                _tokens.Take();
                return _tokens.IsQueryInBrackets()
                    ? new ExistsQuery(token.Position, _grammar.Queries.ParseInBrackets())
                    : throw UnexpectedInBrackets();
            case "row" when _tokens.Peek().Is("("):
                _tokens.Take();
                _tokens.Expect("(");
                return ParseOverlaps(ParseRow(token.Position, _tokens.Index - 1, []) with { IsExplicit = true });
            default:
                return _grammar.Calls.ParseNameOrCall();
        }
    }

    private SqlException UnexpectedInBrackets()
    {
        while (_tokens.Accept("("))
        {
            // Skip the parentheses, so that the error points to the first word that cannot start a query.
        }

        return _tokens.Unexpected();
    }

    private Expression ParseBrackets(int position)
    {
        int start = _tokens.Index;
        if (_tokens.IsQueryInBrackets())
            return ParseParts(start, new ScalarQuery(position, _grammar.Queries.ParseInBrackets()));

        _tokens.Expect("(");
        Expression first = Parse();
        if (_tokens.Accept(")"))
            return ParseParts(start, first is Subscript part ? Convert(start, part with { IsClosed = true }) : first);
        _tokens.Expect(",");
        return ParseOverlaps(ParseRow(position, start, [first]));
    }

    /// <summary>Parses a row's remaining fields and its closing parenthesis.</summary>
    private RowConstructor ParseRow(int position, int start, List<Expression> fields)
    {
        if (fields.Count > 0 || !_tokens.Is(")"))
            fields.AddRange(_tokens.List(Parse));
        _tokens.Expect(")");
        return new RowConstructor(position, fields) { Tokens = start.._tokens.Index };
    }

    /// <summary>Parses <c>(a, b) overlaps (c, d)</c> as a call with four arguments.</summary>
    private Expression ParseOverlaps(RowConstructor left)
    {
        if (!_tokens.Is("overlaps"))
            return left;
        int position = _tokens.Take().Position;
        _tokens.Accept("row");
        int at = _tokens.Expect("(");
        RowConstructor right = ParseRow(at, _tokens.Index - 1, []);
        if (left.Fields.Count != 2)
            throw new SqlException(SqlState.SyntaxError, "wrong number of parameters on left side of OVERLAPS expression", left.Position);
        if (right.Fields.Count != 2)
            throw new SqlException(SqlState.SyntaxError, "wrong number of parameters on right side of OVERLAPS expression", right.Position);
        return CallParser.BuiltIn(position, "overlaps", left.Fields[0], left.Fields[1], right.Fields[0], right.Fields[1]);
    }

    /// <summary>Parses the subscripts and field selections after a value: <c>[1]</c>, <c>[1:2]</c>, <c>.field</c> and <c>.*</c>.</summary>
    /// <remarks><paramref name="start"/> is the index of the value's first token.</remarks>
    public Expression ParseParts(int start, Expression value)
    {
        while (true)
        {
            int position = _tokens.Position;
            if (_tokens.Accept("["))
            {
                _grammar.Height.Raise(position);
                value = ParseSubscript(position, value);
            }
            else if (_tokens.Accept("."))
            {
                _grammar.Height.Raise(position);
                if (_tokens.Accept("*"))
                    return new AllFields(position, value) { Tokens = start.._tokens.Index };
                value = new FieldSelection(position, value, _tokens.Label());
            }
            else
            {
                return value;
            }
        }
    }

    private Expression ParseSubscript(int position, Expression value)
    {
        Expression? lower = _tokens.Is(":") ? null : Parse();
        if (!_tokens.Accept(":"))
        {
            _tokens.Expect("]");
            return new ArrayElement(position, value, lower!);
        }

        Expression? upper = _tokens.Is("]") ? null : Parse();
        _tokens.Expect("]");
        return new ArraySlice(position, value, lower, upper);
    }

    private CaseExpression ParseCase()
    {
        int position = _tokens.Take().Position;
        Expression? operand = _tokens.Is("when") ? null : Parse();
        List<CaseBranch> branches = [];
        do
        {
            int at = _tokens.Expect("when");
            Expression when = Parse();
            _tokens.Expect("then");
            branches.Add(new CaseBranch(at, when, Parse()));
        }
        while (_tokens.Is("when"));
        Expression? otherwise = _tokens.Accept("else") ? Parse() : null;
        _tokens.Expect("end");
        return new CaseExpression(position, operand, branches, otherwise);
    }

    private Expression ParseArray()
    {
        (int start, int position) = (_tokens.Index, _tokens.Take().Position);
        return _tokens.Is("[") ? ParseElements(position, start)
            : _tokens.IsQueryInBrackets() ? Convert(start, new ArrayQuery(position, _grammar.Queries.ParseInBrackets()))
            : throw UnexpectedInBrackets();
    }

    /// <summary>Parses an array's elements. Nested arrays may omit the keyword, as in <c>array[[1, 2], [3, 4]]</c>.</summary>
    private Expression ParseElements(int position, int start)
    {
        int neighbours = _grammar.Height.Open(position);
        _tokens.Expect("[");
        List<Expression> elements = [];
        if (!_tokens.Is("]"))
            elements = _tokens.Is("[") ? _tokens.List(() => ParseElements(_tokens.Position, _tokens.Index)) : _tokens.List(Parse);
        _tokens.Expect("]");
        _grammar.Height.Close(neighbours);
        return Convert(start, new ArrayConstructor(position, elements));
    }

    private Expression Convert(int start, Expression node) => _grammar.Converter?.Invoke(node, _tokens.TakenSince(start)) ?? node;
}
