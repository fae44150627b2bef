using System.Globalization;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>
/// Parses expressions that start with a name: column references, function calls, typed literals, and functions with special syntax such as
/// <c>extract(day from d)</c>.
/// </summary>
internal sealed class CallParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>
    /// Creates the function call that a special syntax stands for. The name is schema-qualified, so that no user-defined function can
    /// shadow it.
    /// </summary>
    public static FunctionCall BuiltIn(int position, string name, params ReadOnlySpan<Expression> arguments)
    {
        FunctionArgument[] list = new FunctionArgument[arguments.Length];
        for (int i = 0; i < list.Length; i++)
            list[i] = new FunctionArgument(arguments[i].Position, null, arguments[i]);
        return new FunctionCall(position, ObjectName.BuiltIn(position, name), list);
    }

    public Expression ParseNameOrCall()
    {
        Token token = _tokens.Current;
        if (_grammar.Types.IsTypedLiteral())
            return ParseTypedLiteral(token.Position);
        if (token.Kind == TokenKind.Keyword && ParseSpecial(token) is { } special)
            return special;

        bool isFunction = TokenReader.IsFunctionName(token);
        if (!isFunction && !TokenReader.IsName(token))
            throw _tokens.Unexpected();
        Token next = _tokens.Peek();
        if (SqlJsonParser.IsFunction(token) && next.Is("("))
            return new SqlJsonParser(_grammar).ParseCall(ParseClauses);
        if (isFunction && next.Is("("))
            return ParseCall(new ObjectName(token.Position, null, _tokens.Take().Text));
        if (isFunction && next.Kind == TokenKind.String)
            return ParseTypedLiteral(token.Position);
        return TokenReader.IsName(token) ? ParseColumn() : RejectBareFunctionName();
    }

    /// <summary>Reports the syntax error for a keyword that can only be a function name but has no argument list.</summary>
    private Expression RejectBareFunctionName()
    {
        _tokens.Take();
        throw _tokens.Unexpected();
    }

    /// <summary>Parses a dotted name such as <c>a.b.c</c>, which may turn out to be a function or type name.</summary>
    private Expression ParseColumn()
    {
        Token first = _tokens.Take();
        List<string> parts = [first.Text];
        while (_tokens.Accept("."))
        {
            if (_tokens.Accept("*"))
                return new AllColumns(first.Position, parts);
            parts.Add(_tokens.Label());
        }

        bool isCall = _tokens.Is("(");
        if (parts.Count > 1 && (isCall || _tokens.Current.Kind == TokenKind.String))
        {
            ObjectName name = parts.Count switch
            {
                2 => new ObjectName(first.Position, parts[0], parts[1]),
                3 => new ObjectName(first.Position, parts[1], parts[2]) { Catalog = parts[0] },
                _ => throw TokenReader.TooManyParts(first.Position, parts),
            };
            return isCall ? ParseCall(name)
                : ParseLiteralOf(new TypeReference(first.Position, name, [], 0) { IsStored = _grammar.IsStored });
        }

        return _grammar.Expressions.ParseParts(
            _tokens.Index - (2 * parts.Count) + 1, new ColumnReference(first.Position, parts) { IsStored = _grammar.IsStored });
    }

    private CastExpression ParseTypedLiteral(int position)
    {
        // In char 'abc' and bit '101' a missing length means any length, and not 1 as elsewhere.
        bool hasNoLength = _tokens.Peek().Kind == TokenKind.String;
        TypeReference type = _grammar.Types.ParseElement(position);
        return ParseLiteralOf(hasNoLength ? type with { Modifiers = [] } : type);
    }

    private CastExpression ParseLiteralOf(TypeReference type)
    {
        int position = _tokens.Position;
        StringLiteral value = new(position, _tokens.String());
        // An interval's fields follow its value, as in interval '1' day.
        if (type is { Name: { Schema: "pg_catalog", Name: "interval" }, IntervalFields: IntervalFields.All, Modifiers.Count: 0 })
            type = _grammar.Types.ParseIntervalFields(type);
        return new CastExpression(type.Position, value, type);
    }

    // ---- plain calls

    private Expression ParseCall(ObjectName name)
    {
        FunctionCall call = ParseArguments(name) with { IsStored = _grammar.IsStored };
        if (_tokens.Current.Kind == TokenKind.String && call is { IsStar: false, IsDistinct: false, IsVariadic: false, OrderBy.Count: 0 })
            return ParseLiteralOf(new TypeReference(name.Position, name, ToModifiers(call), 0) { IsStored = _grammar.IsStored });

        if (_tokens.Accept("within", "group"))
        {
            if (call.OrderBy.Count > 0)
                throw new SqlException(SqlState.SyntaxError, "cannot use multiple ORDER BY clauses with WITHIN GROUP", _tokens.Position);
            if (call.IsDistinct || call.IsVariadic)
                throw new SqlException(SqlState.SyntaxError, $"cannot use {(call.IsDistinct ? "DISTINCT" : "VARIADIC")} with WITHIN GROUP",
                    _tokens.Position);
            _tokens.Expect("(");
            call = call with { WithinGroup = _grammar.Queries.ParseOrderBy() };
            _tokens.Expect(")");
        }

        return ParseClauses(call);
    }

    private FunctionCall ParseClauses(FunctionCall call)
    {
        if (_tokens.Is("filter", "("))
        {
            _tokens.Take();
            _tokens.Expect("(", "where");
            call = call with { Filter = _grammar.Expressions.Parse() };
            _tokens.Expect(")");
        }

        return _tokens.Is("over") && (_tokens.Peek().Is("(") || TokenReader.IsName(_tokens.Peek()))
            ? call with { Over = ParseOver() }
            : call;
    }

    public FunctionCall ParseArguments(ObjectName name)
    {
        _tokens.Expect("(");
        if (_tokens.Accept(")"))
            return new FunctionCall(name.Position, name, []);
        if (_tokens.Is("*", ")"))
        {
            _tokens.Take();
            _tokens.Take();
            return new FunctionCall(name.Position, name, []) { IsStar = true };
        }

        bool isDistinct = _tokens.Accept("distinct");
        bool isMarked = isDistinct || _tokens.Accept("all");
        bool isVariadic = !isMarked && _tokens.Accept("variadic");
        List<FunctionArgument> arguments = [ParseArgument()];
        while (!isVariadic && _tokens.Accept(","))
        {
            isVariadic = !isMarked && _tokens.Accept("variadic");
            arguments.Add(ParseArgument());
        }

        List<SortItem> orderBy = _tokens.Is("order") ? _grammar.Queries.ParseOrderBy() : [];
        _tokens.Expect(")");
        return new FunctionCall(name.Position, name, arguments) { IsDistinct = isDistinct, IsVariadic = isVariadic, OrderBy = orderBy };
    }

    private FunctionArgument ParseArgument()
    {
        int position = _tokens.Position;
        string? name = null;
        if (TokenReader.IsFunctionName(_tokens.Current) && (_tokens.Peek().Is("=>") || _tokens.Peek().Is(":=")))
        {
            name = _tokens.Take().Text;
            _tokens.Take();
        }

        return new FunctionArgument(position, name, _grammar.Expressions.Parse());
    }

    private static List<int> ToModifiers(FunctionCall call)
    {
        List<int> modifiers = [];
        foreach (FunctionArgument argument in call.Arguments)
        {
            string text = argument.Value is NumberLiteral number ? number.Text : "";
            if (!int.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int value))
                throw new SqlException(SqlState.SyntaxError, "type modifiers must be simple constants or identifiers", argument.Position);
            modifiers.Add(value);
        }

        return modifiers;
    }

    // ---- windows

    private WindowReference ParseOver()
    {
        int position = _tokens.Take().Position;
        return _tokens.Is("(") ? new WindowReference(position, null, ParseWindow()) : new WindowReference(position, _tokens.Name(), null);
    }

    public WindowDefinition ParseWindow()
    {
        int position = _tokens.Expect("(");
        // These words could be window names, but here they start the next clause.
        string? baseName = TokenReader.IsName(_tokens.Current) && !_tokens.IsAny("partition", "range", "rows", "groups")
            ? _tokens.Name()
            : null;
        List<Expression> partitionBy = _tokens.Accept("partition", "by") ? _tokens.List(_grammar.Expressions.Parse) : [];
        List<SortItem> orderBy = _tokens.Is("order") ? _grammar.Queries.ParseOrderBy() : [];
        WindowFrame? frame = _tokens.IsAny("range", "rows", "groups") ? ParseFrame() : null;
        _tokens.Expect(")");
        return new WindowDefinition(position, baseName, partitionBy, orderBy, frame);
    }

    private WindowFrame ParseFrame()
    {
        Token unit = _tokens.Take();
        FrameBound start;
        FrameBound end;
        if (_tokens.Accept("between"))
        {
            start = ParseBound();
            _tokens.Expect("and");
            end = ParseBound();
        }
        else
        {
            start = ParseBound();
            end = new FrameBound(start.Position, FrameBoundKind.CurrentRow, null);
        }

        CheckFrame(start, end);
        FrameUnit kind = unit.Text switch { "rows" => FrameUnit.Rows, "groups" => FrameUnit.Groups, _ => FrameUnit.Range };
        return new WindowFrame(unit.Position, kind, start, end, ParseExclusion());
    }

    private static void CheckFrame(FrameBound start, FrameBound end)
    {
        string? fault = (start.Kind, end.Kind) switch
        {
            (FrameBoundKind.UnboundedFollowing, _) => "frame start cannot be UNBOUNDED FOLLOWING",
            (_, FrameBoundKind.UnboundedPreceding) => "frame end cannot be UNBOUNDED PRECEDING",
            (FrameBoundKind.CurrentRow, FrameBoundKind.OffsetPreceding) => "frame starting from current row cannot have preceding rows",
            (FrameBoundKind.OffsetFollowing, FrameBoundKind.OffsetPreceding or FrameBoundKind.CurrentRow) =>
                "frame starting from following row cannot have preceding rows",
            _ => null,
        };
        if (fault is not null)
            throw new SqlException(SqlState.WindowingError, fault, start.Position);
    }

    private FrameBound ParseBound()
    {
        int position = _tokens.Position;
        if (_tokens.Accept("current", "row"))
            return new FrameBound(position, FrameBoundKind.CurrentRow, null);
        Expression? offset = _tokens.Accept("unbounded") ? null : _grammar.Expressions.Parse();
        bool isFollowing = _tokens.Accept("following");
        if (!isFollowing)
            _tokens.Expect("preceding");
        return offset is null
            ? new FrameBound(position, isFollowing ? FrameBoundKind.UnboundedFollowing : FrameBoundKind.UnboundedPreceding, null)
            : new FrameBound(position, isFollowing ? FrameBoundKind.OffsetFollowing : FrameBoundKind.OffsetPreceding, offset);
    }

    private FrameExclusion ParseExclusion()
    {
        if (!_tokens.Accept("exclude"))
            return FrameExclusion.None;
        if (_tokens.Accept("current", "row"))
            return FrameExclusion.CurrentRow;
        if (_tokens.Accept("group"))
            return FrameExclusion.Group;
        if (_tokens.Accept("ties"))
            return FrameExclusion.Ties;
        _tokens.Expect("no", "others");
        return FrameExclusion.None;
    }

    // ---- functions with special syntax

    private Expression? ParseSpecial(Token token)
    {
        if (SessionValueOf(token.Text) is { } kind && (kind != SessionValueKind.CurrentSchema || !_tokens.Peek().Is("(")))
        {
            _tokens.Take();
            bool hasPrecision = kind is SessionValueKind.CurrentTime or SessionValueKind.CurrentTimestamp
                or SessionValueKind.LocalTime or SessionValueKind.LocalTimestamp;
            return new SqlValueFunction(token.Position, kind, hasPrecision ? _grammar.Types.ParsePrecision() : null);
        }

        if (token.Text == "collation" && _tokens.Peek().Is("for"))
        {
            _tokens.Take();
            _tokens.Take();
            _tokens.Expect("(");
            Expression operand = _grammar.Expressions.Parse();
            _tokens.Expect(")");
            return BuiltIn(token.Position, "pg_collation_for", operand);
        }

        if (!_tokens.Peek().Is("(") && token.Text != "cast")
            return null;
        return token.Text switch
        {
            "cast" => ParseCast(),
            "coalesce" => new CoalesceExpression(token.Position, ParseOperands(0)),
            "greatest" or "least" => new GreatestLeastExpression(token.Position, token.Text == "greatest", ParseOperands(0)),
            "nullif" => ParseOperands(2) is var pair ? new NullIfExpression(token.Position, pair[0], pair[1]) : null,
            "grouping" => new GroupingCall(token.Position, ParseOperands(0)),
            "extract" => ParseExtract(),
            "position" => ParsePosition(),
            "substring" => ParseSubstring(),
            "overlay" => ParseOverlay(),
            "trim" => ParseTrim(),
            "normalize" => ParseNormalize(),
            "xmlconcat" or "xmlelement" or "xmlexists" or "xmlforest" or "xmlparse" or "xmlserialize" =>
                new SqlXmlParser(_grammar).ParseCall(),
            "treat" or "xmlpi" or "xmlroot" => throw SqlException.NotSupported(token.Text.ToUpperInvariant(), token.Position),
            _ => null,
        };
    }

    private static SessionValueKind? SessionValueOf(string word) => word switch
    {
        "current_date" => SessionValueKind.CurrentDate,
        "current_time" => SessionValueKind.CurrentTime,
        "current_timestamp" => SessionValueKind.CurrentTimestamp,
        "localtime" => SessionValueKind.LocalTime,
        "localtimestamp" => SessionValueKind.LocalTimestamp,
        "current_user" => SessionValueKind.CurrentUser,
        "current_role" => SessionValueKind.CurrentRole,
        "session_user" => SessionValueKind.SessionUser,
        "user" => SessionValueKind.User,
        "current_catalog" => SessionValueKind.CurrentCatalog,
        "current_schema" => SessionValueKind.CurrentSchema,
        _ => null,
    };

    /// <summary>
    /// Parses a keyword and its parenthesized operands. <paramref name="count"/> is the required number of operands, or 0 for any number.
    /// </summary>
    private List<Expression> ParseOperands(int count)
    {
        _tokens.Take();
        _tokens.Expect("(");
        List<Expression> operands = [_grammar.Expressions.Parse()];
        while (operands.Count != count && (count > 0 || _tokens.Is(",")))
        {
            _tokens.Expect(",");
            operands.Add(_grammar.Expressions.Parse());
        }

        _tokens.Expect(")");
        return operands;
    }

    private CastExpression ParseCast()
    {
        int position = _tokens.Take().Position;
        _tokens.Expect("(");
        Expression operand = _grammar.Expressions.Parse();
        _tokens.Expect("as");
        TypeReference type = _grammar.Types.Parse();
        _tokens.Expect(")");
        return new CastExpression(position, operand, type);
    }

    private FunctionCall ParseExtract()
    {
        int position = _tokens.Take().Position;
        _tokens.Expect("(");
        Token field = _tokens.Current;
        bool isField = field.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier or TokenKind.String
            || (field.Kind == TokenKind.Keyword && field.Text is "year" or "month" or "day" or "hour" or "minute" or "second");
        if (!isField)
            throw _tokens.Unexpected();
        _tokens.Take();
        _tokens.Expect("from");
        Expression source = _grammar.Expressions.Parse();
        _tokens.Expect(")");
        return BuiltIn(position, "extract", new StringLiteral(field.Position, field.Text), source);
    }

    private FunctionCall ParsePosition()
    {
        int position = _tokens.Take().Position;
        _tokens.Expect("(");
        Expression part = _grammar.Expressions.ParseRestricted();
        _tokens.Expect("in");
        Expression whole = _grammar.Expressions.ParseRestricted();
        _tokens.Expect(")");
        return BuiltIn(position, "position", whole, part);
    }

    /// <summary>Parses SUBSTRING with FROM and FOR in either order, with SIMILAR … ESCAPE, or with plain arguments.</summary>
    private FunctionCall ParseSubstring()
    {
        Token name = _tokens.Take();
        if (_tokens.Peek().Is(")"))
            return ParseArguments(new ObjectName(name.Position, null, name.Text));
        _tokens.Expect("(");
        Expression text = _grammar.Expressions.Parse();
        if (_tokens.Accept("similar"))
        {
            Expression pattern = _grammar.Expressions.Parse();
            _tokens.Expect("escape");
            Expression escape = _grammar.Expressions.Parse();
            _tokens.Expect(")");
            return BuiltIn(name.Position, "substring", text, pattern, escape);
        }

        if (!_tokens.IsAny("from", "for"))
            return ParseOtherArguments(name, text);
        Expression? length = _tokens.Accept("for") ? _grammar.Expressions.Parse() : null;
        Expression? start = _tokens.Accept("from") ? _grammar.Expressions.Parse() : null;
        if (length is null && _tokens.Accept("for"))
            length = _grammar.Expressions.Parse();
        _tokens.Expect(")");
        // Without FROM, the substring starts at position 1.
        start ??= new NumberLiteral(0, "1");
        return length is null ? BuiltIn(name.Position, "substring", text, start) : BuiltIn(name.Position, "substring", text, start, length);
    }

    private FunctionCall ParseOtherArguments(Token name, Expression first)
    {
        List<FunctionArgument> arguments = [new FunctionArgument(first.Position, null, first)];
        while (_tokens.Accept(","))
            arguments.Add(ParseArgument());
        _tokens.Expect(")");
        return new FunctionCall(name.Position, new ObjectName(name.Position, null, name.Text), arguments);
    }

    private FunctionCall ParseOverlay()
    {
        Token name = _tokens.Take();
        _tokens.Expect("(");
        Expression text = _grammar.Expressions.Parse();
        if (!_tokens.Accept("placing"))
            return ParseOtherArguments(name, text);
        Expression replacement = _grammar.Expressions.Parse();
        _tokens.Expect("from");
        Expression start = _grammar.Expressions.Parse();
        Expression? length = _tokens.Accept("for") ? _grammar.Expressions.Parse() : null;
        _tokens.Expect(")");
        return length is null
            ? BuiltIn(name.Position, "overlay", text, replacement, start)
            : BuiltIn(name.Position, "overlay", text, replacement, start, length);
    }

    /// <summary>
    /// Parses <c>trim(both 'x' from a)</c>, <c>trim(from a)</c> or <c>trim(a, 'x')</c> as a call of btrim, ltrim or rtrim.
    /// </summary>
    private FunctionCall ParseTrim()
    {
        int position = _tokens.Take().Position;
        _tokens.Expect("(");
        string name = _tokens.Accept("leading") ? "ltrim" : _tokens.Accept("trailing") ? "rtrim" : "btrim";
        if (name == "btrim")
            _tokens.Accept("both");
        List<Expression> arguments = [];
        if (!_tokens.Is("from"))
            arguments.AddRange(_tokens.List(_grammar.Expressions.Parse));
        if (arguments.Count <= 1 && _tokens.Accept("from"))
            arguments.InsertRange(0, _tokens.List(_grammar.Expressions.Parse));
        _tokens.Expect(")");
        return BuiltIn(position, name, [.. arguments]);
    }

    private FunctionCall ParseNormalize()
    {
        int position = _tokens.Take().Position;
        _tokens.Expect("(");
        Expression text = _grammar.Expressions.Parse();
        Expression? form = null;
        if (_tokens.Accept(","))
        {
            form = _tokens.IsAny("nfc", "nfd", "nfkc", "nfkd")
                ? new StringLiteral(_tokens.Position, _tokens.Take().Text)
                : throw _tokens.Unexpected();
        }

        _tokens.Expect(")");
        return form is null ? BuiltIn(position, "normalize", text) : BuiltIn(position, "normalize", text, form);
    }
}
