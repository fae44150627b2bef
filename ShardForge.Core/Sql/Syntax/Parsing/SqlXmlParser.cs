using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses the SQL/XML functions, such as <c>xmlelement(name item, xmlattributes(id), title)</c>.</summary>
internal sealed class SqlXmlParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    public static FunctionCall Create(int position, string name, params ReadOnlySpan<Expression> arguments) =>
        CallParser.BuiltIn(position, name, arguments) with { Form = new XmlForm(name) };

    public Expression ParseCall()
    {
        StackGuard.Check();
        Token name = _tokens.Take();
        _tokens.Expect("(");
        Expression call = Create(name.Position, name.Text, name.Text switch
        {
            "xmlconcat" => [.. _tokens.List(grammar.Expressions.Parse)],
            "xmlelement" => ParseElement(),
            "xmlforest" or "xmlattributes" => ParseNamedValues(areUnique: name.Text == "xmlattributes"),
            "xmlexists" => ParseQuery(),
            _ => [ParseIsDocument(), grammar.Expressions.Parse()],
        });
        if (name.Text == "xmlparse" && (_tokens.Accept("preserve") || _tokens.Accept("strip")))
            _tokens.Expect("whitespace");
        if (name.Text == "xmlserialize")
        {
            _tokens.Expect("as");
            call = grammar.Types.Parse() is { ArrayDimensions: 0, Modifiers: [], Name.Name: "text" or "varchar" } type && _tokens.Is(")")
                ? new CastExpression(name.Position, call, type)
                : throw SqlException.NotSupported("XMLSERIALIZE with INDENT, or to a type other than text or varchar,", name.Position);
        }

        _tokens.Expect(")");
        return call;
    }

    private BooleanLiteral ParseIsDocument() =>
        _tokens.IsAny("document", "content") ? new(_tokens.Position, _tokens.Take().Is("document")) : throw _tokens.Unexpected();

    private Expression[] ParseElement()
    {
        int position = _tokens.Expect("name");
        StringLiteral name = new(position, _tokens.Label());
        Expression attributes = _tokens.Is(",", "xmlattributes") && _tokens.Accept(",") ? ParseCall() : new StringLiteral(position, "");
        return [name, attributes, .. _tokens.Accept(",") ? _tokens.List(grammar.Expressions.Parse) : []];
    }

    private Expression[] ParseQuery()
    {
        Expression path = grammar.Expressions.ParseRestricted();
        _tokens.Expect("passing");
        _ = _tokens.Accept("by", "ref") || _tokens.Accept("by", "value");
        Expression document = grammar.Expressions.ParseRestricted();
        _ = _tokens.Accept("by", "ref") || _tokens.Accept("by", "value");
        return [path, document];
    }

    /// <summary>Returns three arguments for each value: its name, whether that is the name of a column, and the value.</summary>
    private Expression[] ParseNamedValues(bool areUnique)
    {
        List<Expression> arguments = [];
        HashSet<string> names = new(StringComparer.Ordinal);
        do
        {
            Expression value = grammar.Expressions.Parse();
            bool isColumn = !_tokens.Accept("as");
            string name = !isColumn ? _tokens.Label() : (value as ColumnReference)?.Name
                ?? throw new SqlException(SqlState.SyntaxError, "unnamed XML value must be a column reference", value.Position);
            if (areUnique && !names.Add(name))
                throw new SqlException(SqlState.SyntaxError, $"XML attribute name \"{name}\" appears more than once", value.Position);
            arguments.AddRange(new StringLiteral(0, name), new BooleanLiteral(0, isColumn), value);
        }
        while (_tokens.Accept(","));
        return [.. arguments];
    }
}
