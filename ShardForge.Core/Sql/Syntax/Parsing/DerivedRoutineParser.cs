using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses the definitions and signatures of what is made of functions: aggregates, operators and casts.</summary>
internal sealed class DerivedRoutineParser(Grammar grammar)
{
    /// <summary>The name under which the catalog keeps all casts.</summary>
    public const string CastName = "(cast)";

    private readonly TokenReader _tokens = grammar.Tokens;

    public CreateRoutine ParseCreate(int position, bool isReplaced) => _tokens.Take().Text switch
    {
        "aggregate" => ParseAggregate(position, isReplaced),
        _ when isReplaced => throw _tokens.Unexpected(),
        "operator" => ParseOperator(position),
        _ => ParseCast(position),
    };

    public ObjectName ParseSignature(ObjectKind kind)
    {
        int position = _tokens.Position;
        if (kind == ObjectKind.Aggregate)
            return grammar.Routines.ParseName() with { Parameters = ParseParameters() };
        ObjectName name = kind == ObjectKind.Cast ? ObjectName.BuiltIn(position, CastName) : ParseSymbol();
        _tokens.Expect("(");
        List<ParameterDefinition> operands = _tokens.Accept("none") ? [] : [ToParameter(grammar.Types.Parse())];
        _tokens.Expect(kind == ObjectKind.Cast ? "as" : ",");
        operands.Add(ToParameter(grammar.Types.Parse()));
        _tokens.Expect(")");
        return name with { Parameters = operands };
    }

    private static ParameterDefinition ToParameter(TypeReference type) => new(type.Position, "", ParameterMode.In, type, Default: null);

    private ObjectName ParseSymbol()
    {
        if (_tokens.IsAny("class", "family") && !_tokens.Peek().Is("."))
            throw SqlException.NotSupported("A user-defined operator class or family", _tokens.Position);
        string? schema = TokenReader.IsName(_tokens.Current) ? _tokens.Name() : null;
        if (schema is not null)
            _tokens.Expect(".");
        OperatorName name = grammar.Expressions.ParseOperatorName();
        return new ObjectName(name.Position, schema, name.Symbol);
    }

    private CreateRoutine ParseOperator(int position)
    {
        ObjectName name = ParseSymbol();
        List<DefinitionItem> items = _tokens.ListInBrackets(ParseItem);
        ParameterDefinition[] operands = [.. items.Where(static item => item.Name is "leftarg" or "rightarg")
            .OrderBy(static item => item.Name, StringComparer.Ordinal).DistinctBy(static item => item.Name)
            .Select(item => ToParameter(item.Type))];
        return items.Exists(static item => item.Name == "rightarg")
            ? new CreateRoutine(position, name, IsProcedure: false, IsReplaced: false, operands)
            { Kind = ObjectKind.Operator, Items = items }
            : throw new SqlException(SqlState.InvalidFunctionDefinition, "operator right argument type must be specified");
    }

    private CreateRoutine ParseCast(int position)
    {
        ObjectName name = ParseSignature(ObjectKind.Cast);
        if (name.Parameters!.Count != 2 || _tokens.Is("without"))
            throw _tokens.Is("without") ? SqlException.NotSupported("CREATE CAST … WITHOUT FUNCTION", _tokens.Position)
                : _tokens.Unexpected();
        _tokens.Expect("with");
        List<DefinitionItem> items = [];
        if (!_tokens.Accept("inout"))
        {
            _tokens.Expect("function");
            items.Add(new(position, "function", "")
            { Type = new TypeReference(position, grammar.Routines.ParseNameOf(ObjectKind.Function), [], 0) });
        }

        items.Add(new DefinitionItem(position, "context",
            _tokens.Accept("as", "implicit") ? "implicit" : _tokens.Accept("as", "assignment") ? "assignment" : "explicit"));
        return new CreateRoutine(position, name, IsProcedure: false, IsReplaced: false, name.Parameters)
        { Kind = ObjectKind.Cast, Items = items };
    }

    private CreateRoutine ParseAggregate(int position, bool isReplaced)
    {
        ObjectName name = grammar.Routines.ParseName();

        // The old form has no parameter list, and names its only parameter's type in the option BASETYPE.
        IReadOnlyList<ParameterDefinition>? parameters = _tokens.Peek(2).Is("=") ? null : ParseParameters();
        List<DefinitionItem> items = _tokens.ListInBrackets(ParseItem);
        DefinitionItem? baseType = items.Find(static item => item.Name == "basetype");
        if (parameters is null == baseType is null)
        {
            throw new SqlException(SqlState.InvalidFunctionDefinition, baseType is null
                ? "aggregate input type must be specified" : "basetype is redundant with aggregate input type specification");
        }

        parameters ??= baseType!.Type.Name.Name.Equals("any", StringComparison.OrdinalIgnoreCase) ? [] : [ToParameter(baseType.Type)];
        return new CreateRoutine(position, name, IsProcedure: false, isReplaced, parameters) { Kind = ObjectKind.Aggregate, Items = items };
    }

    private List<ParameterDefinition> ParseParameters()
    {
        _tokens.Expect("(");
        List<ParameterDefinition> parameters = _tokens.Accept("*") || _tokens.Is("order")
            ? [] : _tokens.List(grammar.Routines.ParseParameter);
        if (_tokens.Is("order"))
            throw SqlException.NotSupported("A user-defined ordered-set aggregate", _tokens.Position);
        _tokens.Expect(")");
        return parameters;
    }

    /// <summary>Parses an option whose value is a constant, an operator, or the name of a type or function.</summary>
    private DefinitionItem ParseItem()
    {
        (int position, string name) = (_tokens.Position, _tokens.Label());
        if (!_tokens.Accept("="))
            return new DefinitionItem(position, name, "true");
        if (_tokens.Accept("operator", "("))
        {
            string symbol = "";
            while (!_tokens.Accept(")"))
                symbol += _tokens.Current.Kind != TokenKind.End ? _tokens.Take().Text : throw _tokens.Unexpected();
            return new DefinitionItem(position, name, symbol);
        }

        if (_tokens.Current.Kind == TokenKind.Symbol && (_tokens.Peek().Is(",") || _tokens.Peek().Is(")")))
            return new DefinitionItem(position, name, _tokens.Take().Text);
        if (_tokens.Current.Kind is not (TokenKind.Identifier or TokenKind.QuotedIdentifier or TokenKind.Keyword)
            || _tokens.IsAny("true", "false", "on", "any"))
            return new DefinitionItem(position, name, grammar.Options.ParseValue());
        bool isFunction = name is [.., 'f', 'u', 'n', 'c'] or "function" or "procedure" && TokenReader.IsFunctionName(_tokens.Current);
        TypeReference type = isFunction ? new(_tokens.Position, grammar.Routines.ParseName(), [], 0) : grammar.Routines.ParseType();

        // In "sfunc = f(jsonb, jsonb)", PostgreSQL ignores the list.
        if (isFunction && _tokens.Is("("))
            _tokens.ListInBrackets(grammar.Expressions.Parse);
        return new DefinitionItem(position, name, type.Name.Name) { Type = type };
    }
}
