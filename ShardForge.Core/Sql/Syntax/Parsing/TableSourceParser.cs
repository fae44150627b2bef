using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses FROM items: tables, subqueries, functions and joins.</summary>
internal sealed class TableSourceParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    public TableSource Parse()
    {
        int neighbours = _grammar.Height.Open(_tokens.Position);
        TableSource left = ParseOne();
        while (IsJoin())
            left = ParseJoin(left);
        _grammar.Height.Close(neighbours);
        return left;
    }

    private bool IsJoin() => _tokens.IsAny("join", "inner", "left", "right", "full", "cross", "natural");

    private Join ParseJoin(TableSource left)
    {
        int position = _tokens.Position;
        _grammar.Height.Raise(position);
        if (_tokens.Accept("cross"))
        {
            _tokens.Expect("join");
            return new Join(position, JoinKind.Cross, left, ParseOne());
        }

        bool isNatural = _tokens.Accept("natural");
        JoinKind kind = ParseJoinKind();
        if (isNatural)
            return new Join(position, kind, left, ParseOne()) { IsNatural = true, End = _tokens.Index };

        // Joins can nest without parentheses: in "a join b join c on … on …" the first ON belongs to b and c.
        TableSource right = ParseOne();
        if (IsJoin())
            right = ParseNestedJoins(right);
        if (!_tokens.Accept("using"))
        {
            _tokens.Expect("on");
            return new Join(position, kind, left, right) { On = _grammar.Expressions.Parse() };
        }

        List<string> columns = _tokens.NamesInBrackets();
        return new Join(position, kind, left, right) { Using = columns, UsingAlias = _tokens.Accept("as") ? _tokens.Name() : null };
    }

    private TableSource ParseNestedJoins(TableSource left)
    {
        int neighbours = _grammar.Height.Open(_tokens.Position);
        while (IsJoin())
            left = ParseJoin(left);
        _grammar.Height.Close(neighbours);
        return left;
    }

    private JoinKind ParseJoinKind()
    {
        JoinKind kind = _tokens.Current switch
        {
            { Kind: TokenKind.Keyword, Text: "left" } => JoinKind.Left,
            { Kind: TokenKind.Keyword, Text: "right" } => JoinKind.Right,
            { Kind: TokenKind.Keyword, Text: "full" } => JoinKind.Full,
            _ => JoinKind.Inner,
        };
        if (kind != JoinKind.Inner)
        {
            _tokens.Take();
            _tokens.Accept("outer");
        }
        else
        {
            _tokens.Accept("inner");
        }

        _tokens.Expect("join");
        return kind;
    }

    // ---- single FROM items

    private TableSource ParseOne()
    {
        int position = _tokens.Position;
        bool isLateral = _tokens.Accept("lateral");
        if (_tokens.Is("xmltable", "("))
            throw SqlException.NotSupported("XMLTABLE", position);
        if (_tokens.IsQueryInBrackets())
            return new QueryTable(position, _grammar.Queries.ParseInBrackets(), isLateral) { Alias = ParseAlias() };
        if (IsFunction())
            return ParseFunction(position, isLateral);
        if (isLateral)
            throw _tokens.Unexpected();
        if (_tokens.Is("("))
        {
            _tokens.Take();
            TableSource joined = Parse();
            // Only a join may be parenthesized, so "from (a)" is a syntax error.
            if (joined is not Join)
                throw _tokens.Unexpected();
            _tokens.Expect(")");
            return ParseAlias() is { } alias ? joined with { Alias = alias } : joined;
        }

        NamedTable table = ParseRelation() with { Alias = ParseAlias() };
        return _tokens.Is("tablesample") ? table with { Sample = ParseSample() } : table;
    }

    /// <summary>Parses a table name without an alias: <c>t</c>, <c>only t</c>, <c>only (t)</c> or <c>t *</c>.</summary>
    public NamedTable ParseRelation()
    {
        int position = _tokens.Position;
        if (_tokens.Accept("only"))
        {
            bool isInBrackets = _tokens.Accept("(");
            ObjectName only = _tokens.ObjectName();
            if (isInBrackets)
                _tokens.Expect(")");
            _grammar.Relations?.Add(only);
            return new NamedTable(position, only) { IsOnly = true };
        }

        ObjectName name = _tokens.ObjectName();
        _tokens.Accept("*");
        _grammar.Relations?.Add(name);
        return new NamedTable(position, name);
    }

    public TableAlias? ParseAlias()
    {
        bool isMarked = !_grammar.Statements.IsAtAsOf && _tokens.Accept("as");
        if (!isMarked && !TokenReader.IsName(_tokens.Current))
            return null;
        int position = _tokens.Position;
        return new TableAlias(position, _tokens.Name(), _tokens.OptionalNamesInBrackets());
    }

    private TableSample ParseSample()
    {
        int position = _tokens.Take().Position;
        ObjectName method = _tokens.QualifiedName(_tokens.Position, _tokens.FunctionName());
        List<Expression> arguments = _tokens.ListInBrackets(_grammar.Expressions.Parse);
        Expression? seed = null;
        if (_tokens.Accept("repeatable"))
        {
            _tokens.Expect("(");
            seed = _grammar.Expressions.Parse();
            _tokens.Expect(")");
        }

        return new TableSample(position, method, arguments, seed);
    }

    // ---- functions

    private bool IsFunction()
    {
        if (_tokens.Is("rows", "from"))
            return true;
        if (_tokens.IsAny("current_date", "current_timestamp", "current_user", "current_schema", "session_user", "current_catalog"))
            return true;
        int distance = 0;
        while (_tokens.Peek(distance + 1).Is(".") && _tokens.Peek(distance).Kind != TokenKind.Symbol)
            distance += 2;
        Token name = _tokens.Peek(distance);
        return _tokens.Peek(distance + 1).Is("(") && !name.Is("only")
            && name.Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier or TokenKind.Keyword;
    }

    private FunctionTable ParseFunction(int position, bool isLateral)
    {
        int first = _tokens.Index - (isLateral ? 1 : 0);
        List<TableFunction> functions;
        if (_tokens.Accept("rows", "from"))
        {
            functions = _tokens.ListInBrackets(() =>
            {
                TableFunction function = ParseCall();
                return _tokens.Accept("as") ? function with { Columns = _tokens.ListInBrackets(ParseTypedColumn) } : function;
            });
        }
        else
        {
            functions = [ParseCall()];
        }

        bool withOrdinality = _tokens.Accept("with", "ordinality");
        Range tokens = first.._tokens.Index;
        TableAlias? alias = ParseFunctionAlias(functions);
        return new FunctionTable(position, functions, isLateral) { WithOrdinality = withOrdinality, Alias = alias, Tokens = tokens };
    }

    private TableFunction ParseCall()
    {
        int position = _tokens.Position;
        return new TableFunction(position, _grammar.Calls.ParseNameOrCall(), []);
    }

    /// <summary>
    /// Parses a function's alias. If the columns have types, they are the column definition list of a function that returns <c>record</c>.
    /// </summary>
    private TableAlias? ParseFunctionAlias(List<TableFunction> functions)
    {
        bool isMarked = !_grammar.Statements.IsAtAsOf && _tokens.Accept("as");
        if (isMarked && _tokens.Is("("))
        {
            functions[0] = functions[0] with { Columns = _tokens.ListInBrackets(ParseTypedColumn) };
            return null;
        }

        if (!isMarked && !TokenReader.IsName(_tokens.Current))
            return null;
        int position = _tokens.Position;
        string name = _tokens.Name();
        bool hasTypes = _tokens.Is("(") && !_tokens.Peek(2).Is(",") && !_tokens.Peek(2).Is(")");
        if (!hasTypes)
            return new TableAlias(position, name, _tokens.OptionalNamesInBrackets());
        functions[0] = functions[0] with { Columns = _tokens.ListInBrackets(ParseTypedColumn) };
        return new TableAlias(position, name, []);
    }

    private TypedColumn ParseTypedColumn()
    {
        int position = _tokens.Position;
        string name = _tokens.Name();
        TypeReference type = _grammar.Types.Parse();
        return new TypedColumn(position, name, type, _tokens.Accept("collate") ? _tokens.ObjectName() : null);
    }
}
