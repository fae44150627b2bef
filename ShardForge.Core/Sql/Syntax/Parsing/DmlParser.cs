using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses INSERT, UPDATE, DELETE, MERGE, TRUNCATE and COPY.</summary>
internal sealed class DmlParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    public Insert ParseInsert(int position, WithClause? with)
    {
        _tokens.Expect("insert", "into");
        NamedTable table = new(_tokens.Position, _tokens.ObjectName());
        if (_tokens.Accept("as"))
            table = table with { Alias = new TableAlias(_tokens.Position, _tokens.Name(), []) };
        List<AssignmentTarget> columns = _tokens.Is("(") && !_tokens.IsQueryInBrackets() ? _tokens.ListInBrackets(ParseTarget) : [];
        bool? overrides = ParseOverriding();
        Query? source = _tokens.AcceptPhrase("default", "values") ? null : _grammar.Queries.Parse();
        return new Insert(position, table, columns, source)
        {
            With = with,
            OverridesSystemValue = overrides,
            OnConflict = _tokens.Is("on") ? ParseConflict() : null,
            Returning = ParseReturning(),
        };
    }

    private bool? ParseOverriding()
    {
        if (!_tokens.Accept("overriding"))
            return null;
        bool isSystem = _tokens.Accept("system");
        if (!isSystem)
            _tokens.Expect("user");
        _tokens.Expect("value");
        return isSystem;
    }

    private ConflictClause ParseConflict()
    {
        int position = _tokens.Position;
        _tokens.Expect("on", "conflict");
        List<IndexItem> keys = [];
        Expression? where = null;
        string? constraint = null;
        if (_tokens.Accept("on", "constraint"))
        {
            constraint = _tokens.Name();
        }
        else if (_tokens.Is("("))
        {
            keys = _tokens.ListInBrackets(_grammar.Definitions.ParseIndexItem);
            where = ParseWhere();
        }

        _tokens.Expect("do");
        if (_tokens.Accept("nothing"))
            return new ConflictClause(position, keys, where, constraint, null);
        _tokens.Expect("update", "set");
        return new ConflictClause(position, keys, where, constraint, _tokens.List(ParseAssignment)) { UpdateWhere = ParseWhere() };
    }

    public Update ParseUpdate(int position, WithClause? with)
    {
        _tokens.Expect("update");
        NamedTable table = ParseTargetTable();
        _tokens.Expect("set");
        return new Update(position, table, _tokens.List(ParseAssignment))
        {
            With = with,
            From = _tokens.Accept("from") ? _tokens.List(_grammar.Sources.Parse) : [],
            Where = ParseWhereOrCursor(),
            Returning = ParseReturning(),
        };
    }

    public Delete ParseDelete(int position, WithClause? with)
    {
        _tokens.Expect("delete", "from");
        return new Delete(position, ParseTargetTable())
        {
            With = with,
            Using = _tokens.Accept("using") ? _tokens.List(_grammar.Sources.Parse) : [],
            Where = ParseWhereOrCursor(),
            Returning = ParseReturning(),
        };
    }

    /// <summary>Parses the target table and its alias. SET is normally a valid name, but cannot be an alias here without AS.</summary>
    private NamedTable ParseTargetTable()
    {
        NamedTable table = _grammar.Sources.ParseRelation();
        if (!_tokens.Accept("as") && (_tokens.Is("set") || !TokenReader.IsName(_tokens.Current)))
            return table;
        return table with { Alias = new TableAlias(_tokens.Position, _tokens.Name(), []) };
    }

    private Assignment ParseAssignment()
    {
        int position = _tokens.Position;
        bool isRow = _tokens.Is("(");
        List<AssignmentTarget> targets = isRow ? _tokens.ListInBrackets(ParseTarget) : [ParseTarget()];
        _tokens.Expect("=");
        return new Assignment(position, targets, _grammar.Expressions.Parse()) { IsRow = isRow };
    }

    private AssignmentTarget ParseTarget()
    {
        int position = _tokens.Position;
        string column = _tokens.Name();
        return new AssignmentTarget(position, column,
            _grammar.Expressions.ParseParts(_tokens.Index - 1, new ColumnReference(position, [column])));
    }

    private Expression? ParseWhere() => _tokens.Accept("where") ? _grammar.Expressions.Parse() : null;

    private Expression? ParseWhereOrCursor()
    {
        if (!_tokens.Is("where", "current") || !_tokens.Peek(2).Is("of"))
            return ParseWhere();
        _tokens.Take();
        int position = _tokens.Position;
        _tokens.Expect("current", "of");
        return new CurrentRowOf(position, _tokens.Name());
    }

    private IReadOnlyList<SelectItem> ParseReturning()
    {
        if (!_tokens.Accept("returning"))
            return [];
        int start = _tokens.Index;
        ILookup<bool, string> names = (_tokens.Accept("with") ? _tokens.ListInBrackets(ParseVersionName) : [])
            .ToLookup(static each => each.IsOld, static each => each.Name);
        if (names.FirstOrDefault(static same => same.Count() > 1) is { } twice)
            throw new SqlException(SqlState.SyntaxError, $"{(twice.Key ? "OLD" : "NEW")} cannot be specified multiple times");
        List<SelectItem> items = _grammar.Queries.ParseItems();
        List<string[]>? fields = null;
        for (ReadOnlySpan<Token> rest = _tokens.TakenSince(start); !rest.IsEmpty; rest = rest[1..])
        {
            if (rest[0].Text is not ("old" or "new"))
                continue;
            fields ??= [];
            if (rest is [var row, var dot, var column, ..] && dot.Is(".") && !column.Is("*"))
                fields.Add([row.Text, column.Text]);
        }

        return fields is null ? items
            : new ReturningVersions(items, names[true].FirstOrDefault(), names[false].FirstOrDefault()) { Fields = fields };
    }

    private (bool IsOld, string Name) ParseVersionName()
    {
        bool isOld = _tokens.Accept("old");
        if (!isOld)
            _tokens.Expect("new");
        _tokens.Expect("as");
        return (isOld, _tokens.Name());
    }

    // ---- MERGE

    public Merge ParseMerge(int position, WithClause? with)
    {
        _tokens.Expect("merge", "into");
        NamedTable target = ParseTargetTable();
        _tokens.Expect("using");
        TableSource source = _grammar.Sources.Parse();
        _tokens.Expect("on");
        Expression on = _grammar.Expressions.Parse();
        List<MergeBranch> branches = [];
        do
        {
            branches.Add(ParseBranch());
        }
        while (_tokens.Is("when"));
        return new Merge(position, target, source, on, branches) { With = with, Returning = ParseReturning() };
    }

    private MergeBranch ParseBranch()
    {
        int position = _tokens.Expect("when");
        bool isMatched = !_tokens.Accept("not");
        _tokens.Expect("matched");
        bool lacksSource = !isMatched && _tokens.Accept("by")
            && (_tokens.Current is { Kind: TokenKind.Identifier, Text: "source" or "target" } ? _tokens.Take() : throw _tokens.Unexpected())
                .Text == "source";
        isMatched |= lacksSource;
        Expression? condition = _tokens.Accept("and") ? _grammar.Expressions.Parse() : null;
        _tokens.Expect("then");
        return new MergeBranch(position, isMatched, condition, ParseAction(isMatched)) { LacksSource = lacksSource };
    }

    private MergeAction ParseAction(bool hasTarget)
    {
        int at = _tokens.Position;
        if (_tokens.Accept("do", "nothing"))
            return new MergeNothing(at);
        if (!hasTarget)
            return ParseMergeInsert();
        if (_tokens.Accept("delete"))
            return new MergeDelete(at);
        _tokens.Expect("update", "set");
        return new MergeUpdate(at, _tokens.List(ParseAssignment));
    }

    private MergeInsert ParseMergeInsert()
    {
        int position = _tokens.Expect("insert");
        List<AssignmentTarget> columns = _tokens.Is("(") ? _tokens.ListInBrackets(ParseTarget) : [];
        bool? overrides = ParseOverriding();
        if (columns.Count == 0 && overrides is null && _tokens.Accept("default", "values"))
            return new MergeInsert(position, columns, null);
        _tokens.Expect("values");
        return new MergeInsert(position, columns, _tokens.ListInBrackets(_grammar.Expressions.Parse)) { OverridesSystemValue = overrides };
    }

    // ---- whole tables

    public Truncate ParseTruncate()
    {
        int position = _tokens.Expect("truncate");
        _tokens.Accept("table");
        List<NamedTable> tables = _tokens.List(_grammar.Sources.ParseRelation);
        bool restarts = _tokens.Accept("restart", "identity");
        if (!restarts)
            _tokens.Accept("continue", "identity");
        return new Truncate(position, tables, restarts, _grammar.Options.AcceptCascade());
    }

    public Copy ParseCopy()
    {
        int position = _tokens.Expect("copy");
        List<OptionItem> options = [];
        if (_tokens.Is("binary"))
            options.Add(new OptionItem(_tokens.Take().Position, "format", "binary"));

        ObjectName? table = null;
        List<string> columns = [];
        Statement? source = null;
        if (options.Count == 0 && _tokens.Accept("("))
        {
            source = _grammar.Statements.ParsePreparable();
            _tokens.Expect(")");
        }
        else
        {
            table = _tokens.ObjectName();
            columns = _tokens.OptionalNamesInBrackets();
        }

        bool isFrom = source is null && _tokens.Accept("from");
        if (!isFrom)
            _tokens.Expect("to");
        bool isProgram = _tokens.Accept("program");
        string? file = !isProgram && (_tokens.Accept("stdin") || _tokens.Accept("stdout")) ? null : _tokens.String();
        ParseCopyOptions(options);
        return new Copy(position, table, columns, source, isFrom, file)
        {
            Options = options,
            Where = _tokens.Is("where") && !isFrom ? throw _tokens.Unexpected() : ParseWhere(),
        };
    }

    private void ParseCopyOptions(List<OptionItem> options)
    {
        _tokens.Accept("with");
        if (_tokens.Is("("))
        {
            options.AddRange(_grammar.Options.ParseListed(takesAnyWord: true));
            return;
        }

        while (ParseOldOption() is { } option)
            options.Add(option);
    }

    /// <summary>
    /// Parses a COPY option in the syntax from before PostgreSQL 9.0, which tools still use: <c>csv header delimiter as ';'</c>.
    /// </summary>
    private OptionItem? ParseOldOption()
    {
        int position = _tokens.Position;
        if (_tokens.Current.Kind != TokenKind.Keyword)
            return null;
        switch (_tokens.Current.Text)
        {
            case "binary" or "csv":
                return new OptionItem(position, "format", _tokens.Take().Text);
            case "freeze" or "header":
                return new OptionItem(position, _tokens.Take().Text, null);
            case "using" or "delimiter" or "delimiters" or "null" or "quote" or "escape" or "encoding":
                _tokens.Accept("using");
                string name = _tokens.Take().Text;
                _tokens.Accept("as");
                return new OptionItem(position, name == "delimiters" ? "delimiter" : name, _tokens.String());
            case "force":
                _tokens.Take();
                string option = _tokens.Accept("quote") ? "force_quote" : _tokens.Accept("not", "null") ? "force_not_null" : "force_null";
                if (option == "force_null")
                    _tokens.Expect("null");
                return _tokens.Accept("*")
                    ? new OptionItem(position, option, "*")
                    : new OptionItem(position, option, null) { Values = _tokens.List(_tokens.Name) };
            default:
                return null;
        }
    }
}
