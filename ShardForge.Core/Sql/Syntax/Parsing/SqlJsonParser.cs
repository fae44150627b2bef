using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses <c>IS JSON</c> and the SQL/JSON constructors, such as <c>json_object('a': 1 returning jsonb)</c>.</summary>
internal sealed class SqlJsonParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    public static bool IsFunction(Token token) =>
        token is { Kind: TokenKind.Identifier, Text: "json_object" or "json_array" or "json_objectagg" or "json_arrayagg" };

    /// <summary>Parses what follows <c>IS JSON</c>.</summary>
    public FunctionCall ParseTest(int position, Expression operand)
    {
        string item = _tokens.IsAny("value", "array", "object") || IsWord(0, "scalar") ? _tokens.Take().Text : "value";
        return CallParser.BuiltIn(position, "is json", operand) with { Form = new JsonTestForm(item, ParseUniqueness()) };
    }

    /// <summary>Parses a call from its name on. <paramref name="parseClauses"/> parses the FILTER and OVER of an aggregate.</summary>
    public Expression ParseCall(Func<FunctionCall, FunctionCall> parseClauses)
    {
        Token name = _tokens.Take();
        (bool isObject, bool isAggregate) = (name.Text is "json_object" or "json_objectagg", name.Text is [.., 'g']);
        _tokens.Expect("(");
        if (TokenReader.IsBeginOfQuery(_tokens.Current) && name.Text == "json_array")
            throw SqlException.NotSupported("JSON_ARRAY of a query", name.Position);
        List<Expression> arguments = [];
        if (isAggregate || !_tokens.IsAny(")", "returning"))
        {
            do
            {
                if (isObject)
                {
                    arguments.Add(grammar.Expressions.Parse());
                    if (arguments.Count == 1 && !isAggregate && _tokens.IsAny(",", ")"))
                        return ParsePlainCall(name, arguments[0]);
                    if (!_tokens.Accept("value"))
                        _tokens.Expect(":");
                }

                arguments.Add(ParseValue());
            }
            while (!isAggregate && _tokens.Accept(","));
        }

        List<SortItem> order = isAggregate && !isObject && _tokens.Is("order") ? grammar.Queries.ParseOrderBy() : [];
        bool skipsNulls = ParseNullClause() ?? !isObject, isUnique = isObject && ParseUniqueness();
        TypeReference? type = _tokens.Accept("returning") ? ParseResultType() : null;
        _tokens.Expect(")");
        bool isJsonb = type is { Name.Name: "jsonb", ArrayDimensions: 0 };
        FunctionCall call = CallParser.BuiltIn(name.Position, name.Text, [.. arguments]);
        JsonBuildForm form = new(isObject, skipsNulls, isUnique, isJsonb) { InfersType = type is null };
        call = !isAggregate ? call with { Form = form } : parseClauses(call with
        {
            Form = type is null ? new JsonAggregateForm() : null,
            Name = call.Name with
            {
                Name = $"{(isJsonb ? "jsonb" : "json")}{(isObject ? "_object" : "")}_agg{(isUnique ? "_unique" : "")}"
                    + (skipsNulls ? "_strict" : ""),
            },
            ColumnName = name.Text,
            OrderBy = order,
        });
        return type is null || isJsonb ? call : new CastExpression(name.Position, call, type);
    }

    // json_object is also an ordinary function over arrays of text.
    private FunctionCall ParsePlainCall(Token name, Expression first)
    {
        List<Expression> arguments = [first];
        while (_tokens.Accept(","))
            arguments.Add(grammar.Expressions.Parse());
        _tokens.Expect(")");
        return CallParser.BuiltIn(name.Position, name.Text, [.. arguments]) with
        {
            Name = new ObjectName(name.Position, null, name.Text),
            IsStored = grammar.IsStored,
        };
    }

    private Expression ParseValue()
    {
        Expression value = grammar.Expressions.Parse();
        return AcceptFormat() ? CallParser.BuiltIn(value.Position, "format json", value) with { Form = new JsonInputForm() } : value;
    }

    private TypeReference ParseResultType()
    {
        TypeReference type = grammar.Types.Parse();
        AcceptFormat();
        return type is { ArrayDimensions: 0, Modifiers: [], Name.Name: "json" or "jsonb" or "text" or "varchar" } ? type
            : throw SqlException.NotSupported("RETURNING with a type other than json, jsonb, text or varchar", type.Position);
    }

    private bool AcceptFormat()
    {
        if (!IsWord(0, "format") || !IsWord(1, "json"))
            return false;
        _tokens.Take();
        _tokens.Take();
        return _tokens.Is("encoding") ? throw SqlException.NotSupported("FORMAT JSON ENCODING", _tokens.Position) : true;
    }

    /// <returns>True for ABSENT ON NULL, false for NULL ON NULL, and null without a clause.</returns>
    private bool? ParseNullClause()
    {
        bool isAbsent = IsWord(0, "absent");
        if (!isAbsent && !_tokens.Is("null"))
            return null;
        _tokens.Take();
        _tokens.Expect("on", "null");
        return isAbsent;
    }

    private bool ParseUniqueness()
    {
        bool isUnique = _tokens.Accept("with", "unique");
        if ((isUnique || _tokens.Accept("without", "unique")) && IsWord(0, "keys"))
            _tokens.Take();
        return isUnique;
    }

    private bool IsWord(int distance, string word) => _tokens.Peek(distance) is { Kind: TokenKind.Identifier } token && token.Text == word;
}
