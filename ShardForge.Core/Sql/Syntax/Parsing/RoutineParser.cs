using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses CREATE FUNCTION, CREATE PROCEDURE, CALL, and routine signatures in other statements.</summary>
internal sealed class RoutineParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    public CreateRoutine ParseCreate(int position, bool isReplaced)
    {
        bool isProcedure = _tokens.Take().Text == "procedure";
        ObjectName name = ParseName();
        List<ParameterDefinition> parameters = ParseParameters();
        TypeReference? result = null;
        if (!isProcedure && _tokens.Accept("returns", "table"))
            parameters.AddRange(_tokens.ListInBrackets(() =>
                new ParameterDefinition(_tokens.Position, _tokens.FunctionName(), ParameterMode.Table, ParseType(), Default: null)));
        else if (!isProcedure && !_tokens.Is("returns", "null") && _tokens.Accept("returns"))
            result = ParseType();
        List<OptionItem> options = ParseOptions();
        string? text = options.Find(static option => option.Name == "as")?.Value;
        (RoutineBodyKind kind, string? body) = ParseBody();
        if (body is not null && text is not null)
            throw new SqlException(SqlState.InvalidFunctionDefinition, "duplicate function body specified");
        return new CreateRoutine(position, name, isProcedure, isReplaced, parameters)
        {
            Result = result,
            Options = options,
            BodyKind = kind,
            Body = body ?? text,
        };
    }

    private (RoutineBodyKind Kind, string? Body) ParseBody()
    {
        if (_tokens.Is("return"))
            return (RoutineBodyKind.Return, ParseBodyStatement());
        if (!_tokens.AcceptPhrase("begin", "atomic"))
            return (RoutineBodyKind.Text, null);
        List<string> statements = [];
        while (!_tokens.Accept("end"))
        {
            if (!_tokens.Is(";"))
                statements.Add(ParseBodyStatement());
            _tokens.Expect(";");
        }

        return (RoutineBodyKind.Atomic, string.Join(";\n ", statements));
    }

    private string ParseBodyStatement()
    {
        bool isReturn = _tokens.Accept("return");
        int start = _tokens.Current.Start;
        if (isReturn)
            grammar.Expressions.Parse();
        else
            grammar.Statements.ParsePreparable();
        return (isReturn ? "SELECT " : "") + _tokens.Text[start.._tokens.EndOfPrevious];
    }

    public ObjectName ParseName() =>
        _tokens.QualifiedName(_tokens.Position, _tokens.Peek().Is("(") ? _tokens.FunctionName() : _tokens.Name());

    /// <summary>Parses an object's name. A routine's name may be followed by its parameter list.</summary>
    public ObjectName ParseNameOf(ObjectKind kind) => kind is ObjectKind.Function or ObjectKind.Procedure or ObjectKind.Routine
        ? ParseName() with { Parameters = _tokens.Is("(") ? ParseParameters() : null }
        : kind is ObjectKind.Aggregate or ObjectKind.Operator or ObjectKind.Cast ? new DerivedRoutineParser(grammar).ParseSignature(kind)
        : _tokens.ObjectName();

    private List<ParameterDefinition> ParseParameters() => _tokens.Accept("(", ")") ? [] : _tokens.ListInBrackets(ParseParameter);

    public ParameterDefinition ParseParameter()
    {
        int position = _tokens.Position;
        ParameterMode? mode = ParseMode();

        // If there are two words, the first is the parameter's name, unless both belong to the type, as in double precision.
        Token next = _tokens.Peek();
        bool hasName = TokenReader.IsFunctionName(_tokens.Current) && next.Kind != TokenKind.Symbol && !next.Is("default")
            && !next.Is("array") && !next.Is("order") && !_tokens.Is("double", "precision");
        string name = hasName ? _tokens.FunctionName() : "";
        return new ParameterDefinition(position, name, mode ?? ParseMode() ?? ParameterMode.In, ParseType(),
            _tokens.Accept("default") || _tokens.Accept("=") ? grammar.Expressions.Parse() : null);
    }

    private ParameterMode? ParseMode() =>
        _tokens.Accept("inout") || _tokens.Accept("in", "out") ? ParameterMode.InOut
        : _tokens.Accept("in") ? ParameterMode.In
        : _tokens.Accept("out") ? ParameterMode.Out
        : _tokens.Accept("variadic") ? ParameterMode.Variadic
        : null;

    /// <summary>Parses a type name, or a column's type as in <c>users.id%type</c>.</summary>
    public TypeReference ParseType() => grammar.Types.Parse() with { IsOfColumn = _tokens.Accept("%", "type") };

    public List<OptionItem> ParseOptions()
    {
        List<OptionItem> options = [];
        while (ParseOption(_tokens.Position) is { } option)
        {
            if (option.Name is not ("set" or "set from current") && options.Exists(other => other.Name == option.Name))
                throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options", option.Position);
            options.Add(option);
        }

        return options;
    }

    private OptionItem? ParseOption(int position)
    {
        if (_tokens.Accept("as") && _tokens.List(_tokens.String) is var texts)
            return new OptionItem(position, "as", texts[^1]) { Values = texts };
        if (_tokens.IsAny("immutable", "stable", "volatile"))
            return new OptionItem(position, "volatility", _tokens.Take().Text);
        if (_tokens.Is("external", "security"))
            _tokens.Take();
        if (_tokens.IsAny("language", "parallel", "cost", "rows") || _tokens.Is("security", "definer") || _tokens.Is("security", "invoker"))
            return new OptionItem(position, _tokens.Take().Text, grammar.Options.ParseValue());
        if (_tokens.IsAny("strict", "leakproof"))
            return new OptionItem(position, _tokens.Take().Text, "true");
        if (_tokens.Accept("not", "leakproof"))
            return new OptionItem(position, "leakproof", "false");
        bool isStrict = _tokens.Accept("returns", "null");
        if (isStrict || _tokens.Accept("called"))
        {
            _tokens.Expect("on");
            _tokens.Expect("null", "input");
            return new OptionItem(position, "strict", isStrict ? "true" : "false");
        }

        if (_tokens.IsAny("window", "support", "transform"))
            throw SqlException.NotSupported($"{_tokens.Current.Text.ToUpperInvariant()} of a function", position);
        return _tokens.IsAny("set", "reset") ? ParseSetting(position) : null;
    }

    /// <summary>Parses a SET or RESET clause into an option whose value is the setting's name, or null for RESET ALL.</summary>
    private OptionItem ParseSetting(int position)
    {
        int length = 2;
        while (_tokens.Peek(length).Is("."))
            length += 2;
        if (_tokens.Peek(length).Is("from") && _tokens.Accept("set"))
        {
            string name = _tokens.ObjectName().ToString();
            _tokens.Expect("from", "current");
            return new OptionItem(position, "set from current", name);
        }

        return (_tokens.Is("set") ? grammar.Sessions.ParseSet() : grammar.Sessions.ParseReset()) switch
        {
            SetVariable { IsLocal: false } set => new OptionItem(position, "set", set.Name) { Values = set.Values },
            ResetVariable reset => new OptionItem(position, "set", reset.Name),
            _ => throw new SqlException(SqlState.SyntaxError, "syntax error in the SET clause of a routine", position),
        };
    }

    /// <summary>Parses CALL as a query that has the procedure in its FROM clause.</summary>
    public Query ParseCall()
    {
        int position = _tokens.Expect("call");
        FunctionCall call = grammar.Calls.ParseNameOrCall() as FunctionCall ?? throw _tokens.Unexpected();
        FunctionTable source = new(position, [new TableFunction(position, call with { IsProcedure = true }, [])], IsLateral: false);
        SelectItem all = new(position, new AllColumns(position, []), Alias: null);
        return new Query(position, new SelectBody(position, [all]) { From = [source] }) { IsCall = true };
    }
}
