using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses queries: SELECT, VALUES and TABLE, set operations, and their WITH, ORDER BY, LIMIT and locking clauses.</summary>
internal sealed class QueryParser(Grammar grammar)
{
    private const int UnionBranchesMax = 10_000;

    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    public Query Parse()
    {
        int position = _tokens.Position;
        if (!_tokens.Is("with"))
            return Parse(position, null);
        int neighbours = _grammar.Height.Open(position);
        Query query = Parse(position, ParseWith());
        _grammar.Height.Close(neighbours);
        return query;
    }

    /// <summary>
    /// Parses a query whose WITH clause the caller has already read, to see whether a query or a data-modifying statement follows.
    /// </summary>
    public Query Parse(int position, WithClause? with)
    {
        int neighbours = _grammar.Height.Open(position);
        Query query = ParseOptions(new Query(position, ParseUnion()) { With = with });
        _grammar.Height.Close(neighbours);
        return query.Body is NestedQuery nested ? Merge(query, nested.Query) : query;
    }

    public Query ParseInBrackets()
    {
        _tokens.Expect("(");
        int start = _tokens.Current.Start;
        Query query = _tokens.Is("(") ? Parse(_tokens.Position, null) : Parse();
        query = query with { Text = _tokens.Text.AsMemory(start.._tokens.EndOfPrevious) };
        _tokens.Expect(")");
        return query;
    }

    /// <summary>
    /// Merges the clauses around a parenthesized query into that query. As in PostgreSQL, <c>(select … limit 5) order by a</c> sorts before
    /// it limits.
    /// </summary>
    private static Query Merge(Query outer, Query inner)
    {
        if (outer.With is not null && inner.With is not null)
            throw Twice("WITH", outer.With.Position);
        if (outer.OrderBy.Count > 0 && inner.OrderBy.Count > 0)
            throw Twice("ORDER BY", outer.OrderBy[0].Position);
        if (outer.Offset is not null && inner.Offset is not null)
            throw Twice("OFFSET", outer.Offset.Position);
        if (outer.Limit is not null && inner.Limit is not null)
            throw Twice("LIMIT", outer.Limit.Position);
        return inner with
        {
            With = outer.With ?? inner.With,
            OrderBy = outer.OrderBy.Count > 0 ? outer.OrderBy : inner.OrderBy,
            Limit = outer.Limit ?? inner.Limit,
            WithTies = outer.WithTies || inner.WithTies,
            Offset = outer.Offset ?? inner.Offset,
            Locks = [.. inner.Locks, .. outer.Locks],
        };
    }

    private static SqlException Twice(string clause, int position) =>
        new(SqlState.SyntaxError, $"multiple {clause} clauses not allowed", position);

    // ---- set operations

    private QueryBody ParseUnion()
    {
        QueryBody left = ParseIntersect();
        while (_tokens.IsAny("union", "except"))
        {
            Token word = _tokens.Take();
            bool isAll = AcceptAll();
            SetOperationKind kind = word.Text == "union" ? SetOperationKind.Union : SetOperationKind.Except;

            // The last operation stays by itself, because in a recursive CTE it separates the two terms.
            if (kind == SetOperationKind.Union
                && left is SetOperation { Kind: SetOperationKind.Union, Left: SetOperation { Kind: SetOperationKind.Union } first } second
                && first.IsAll == isAll && second.IsAll == isAll)
            {
                List<SetOperation> between = first.Between as List<SetOperation> ?? [];
                if (between.Count + 4 > UnionBranchesMax)
                {
                    throw new SqlException(SqlState.StatementTooComplex, $"a UNION can have at most {UnionBranchesMax} branches",
                        word.Position);
                }

                between.Add(first with { Between = [] });
                left = second with { Left = first.Left, Between = between };
            }
            else
            {
                _grammar.Height.Raise(word.Position);
            }

            left = new SetOperation(word.Position, kind, isAll, left, ParseIntersect());
        }

        return left;
    }

    private QueryBody ParseIntersect()
    {
        QueryBody left = ParseBody();
        while (_tokens.Is("intersect"))
        {
            int position = _tokens.Take().Position;
            bool isAll = AcceptAll();
            _grammar.Height.Raise(position);
            left = new SetOperation(position, SetOperationKind.Intersect, isAll, left, ParseBody());
        }

        return left;
    }

    private bool AcceptAll()
    {
        bool isAll = _tokens.Accept("all");
        if (!isAll)
            _tokens.Accept("distinct");
        return isAll;
    }

    private QueryBody ParseBody()
    {
        int position = _tokens.Position;
        if (_tokens.Is("("))
        {
            Query nested = ParseInBrackets();
            bool isPlain = nested is { With: null, OrderBy.Count: 0, Limit: null, Offset: null, Locks.Count: 0 };
            return isPlain ? nested.Body : new NestedQuery(position, nested);
        }

        if (_tokens.Accept("values"))
            return ParseValues(position);
        if (_tokens.Accept("table"))
        {
            SelectItem all = new(position, new AllColumns(position, []), null);
            return new SelectBody(position, [all]) { From = [_grammar.Sources.ParseRelation()] };
        }

        return _tokens.Accept("select") ? ParseSelect(position) : throw _tokens.Unexpected();
    }

    private ValuesBody ParseValues(int position)
    {
        Func<Expression> value = _grammar.Expressions.ParseValue;
        List<Expression> row = [];
        IReadOnlyList<IReadOnlyList<Expression>> rows = _tokens.List(() => row = _tokens.ListInBrackets(value, row.Count));
        return new ValuesBody(position, _tokens.AcceptMoreRows() ?? rows);
    }

    // ---- SELECT

    private SelectBody ParseSelect(int position)
    {
        bool isDistinct = _tokens.Accept("distinct");
        List<(Expression, Range)> distinctOn = isDistinct && _tokens.Accept("on") ? _tokens.ListInBrackets(ParseWithTokens) : [];
        if (!isDistinct)
            _tokens.Accept("all");
        List<SelectItem> items = isDistinct || !IsEndOfItems() ? ParseItems() : [];
        IntoTable? into = _tokens.Accept("into") ? ParseInto() : null;
        List<TableSource> from = _tokens.Accept("from") ? _tokens.List(_grammar.Sources.Parse) : [];
        _grammar.Statements.AcceptAsOf();
        Expression? where = _tokens.Accept("where") ? _grammar.Expressions.Parse() : null;
        bool isGroupingDistinct = false;
        List<GroupingItem> groupBy = [];
        if (_tokens.Is("group"))
        {
            _tokens.Expect("group", "by");
            isGroupingDistinct = _tokens.Accept("distinct");
            if (!isGroupingDistinct)
                _tokens.Accept("all");
            groupBy = _tokens.List(() => ParseGroupingItem(items));
        }

        return new SelectBody(position, items)
        {
            IsDistinct = isDistinct,
            DistinctOn = distinctOn.ConvertAll(key => Link(key, items)),
            Into = into,
            From = from,
            Where = where,
            GroupBy = groupBy,
            IsGroupingDistinct = isGroupingDistinct,
            Having = _tokens.Accept("having") ? _grammar.Expressions.Parse() : null,
            Windows = _tokens.Accept("window") ? _tokens.List(ParseNamedWindow) : [],
        };
    }

    /// <summary>Returns whether the select list ends here. The list may be empty.</summary>
    private bool IsEndOfItems() => _tokens.Current.Kind == TokenKind.End || _tokens.IsAny(
        ";", ")", "into", "from", "where", "group", "having", "window",
        "union", "intersect", "except", "order", "limit", "offset", "fetch", "for", "with");

    /// <summary>Parses a select list or a RETURNING list.</summary>
    public List<SelectItem> ParseItems() => _tokens.List(() =>
    {
        int position = _tokens.Position;
        if (_tokens.Accept("*"))
            return new SelectItem(position, new AllColumns(position, []), null);
        (Expression value, Range tokens) = ParseWithTokens();
        string? alias = _tokens.Accept("as") ? _tokens.Label() : TokenReader.IsBareLabel(_tokens.Current) ? _tokens.Take().Text : null;
        return new SelectItem(position, value, alias) { Tokens = tokens };
    });

    private (Expression Value, Range Tokens) ParseWithTokens()
    {
        int first = _tokens.Index;
        return (_grammar.Expressions.Parse(), first.._tokens.Index);
    }

    /// <summary>Marks a key that repeats a select item. As in PostgreSQL, the two are computed once, even if they are volatile.</summary>
    private Expression Link((Expression Value, Range Tokens) key, IReadOnlyList<SelectItem> items) =>
        key.Value is not ColumnReference && items.FirstOrDefault(item => _tokens.AreAlike(item.Tokens, key.Tokens)) is { } repeated
            ? key.Value with { RepeatedItem = repeated.Position } : key.Value;

    private IntoTable ParseInto()
    {
        int position = _tokens.Position;
        TablePersistence persistence = _grammar.Definitions.ParsePersistence();
        _tokens.Accept("table");
        return new IntoTable(position, _tokens.ObjectName(), persistence);
    }

    private GroupingItem ParseGroupingItem(List<SelectItem> items)
    {
        int position = _tokens.Position;
        if (_tokens.Accept("(", ")"))
            return new GroupingSet(position, GroupingSetKind.Empty, []);
        if (_tokens.Is("rollup", "(") || _tokens.Is("cube", "("))
        {
            GroupingSetKind kind = _tokens.Take().Text == "rollup" ? GroupingSetKind.Rollup : GroupingSetKind.Cube;
            return new GroupingSet(position, kind, _tokens.ListInBrackets(() => ParseGroupingExpression(items)));
        }

        if (!_tokens.Accept("grouping", "sets"))
            return ParseGroupingExpression(items);
        int neighbours = _grammar.Height.Open(position);
        GroupingSet sets = new(position, GroupingSetKind.Sets, _tokens.ListInBrackets(() => ParseGroupingItem(items)));
        _grammar.Height.Close(neighbours);
        return sets;
    }

    private GroupingItem ParseGroupingExpression(List<SelectItem> items) =>
        new GroupingExpression(_tokens.Position, Link(ParseWithTokens(), items));

    private NamedWindow ParseNamedWindow()
    {
        int position = _tokens.Position;
        string name = _tokens.Name();
        _tokens.Expect("as");
        return new NamedWindow(position, name, _grammar.Calls.ParseWindow());
    }

    // ---- ORDER BY, LIMIT and locking clauses

    public List<SortItem> ParseOrderBy(IReadOnlyList<SelectItem>? items = null)
    {
        _tokens.Expect("order", "by");
        return _tokens.List(() =>
        {
            int position = _tokens.Position;
            Expression value = Link(ParseWithTokens(), items ?? []);
            OperatorName? @operator = _tokens.Accept("using") ? _grammar.Expressions.ParseOperatorName() : null;
            bool isDescending = @operator is null && ParseDescending();
            return new SortItem(position, value, isDescending, ParseNullsFirst()) { Using = @operator };
        });
    }

    public bool ParseDescending()
    {
        if (_tokens.Accept("desc"))
            return true;
        _tokens.Accept("asc");
        return false;
    }

    public bool? ParseNullsFirst() => _tokens.Accept("nulls", "first") ? true : _tokens.Accept("nulls", "last") ? false : null;

    private Query ParseOptions(Query query)
    {
        if (_tokens.Is("order"))
            query = query with { OrderBy = ParseOrderBy((((query.Body as NestedQuery)?.Query ?? query).Body as SelectBody)?.Items) };
        List<RowLock> locks = ParseLocks();
        query = ParseLimitAndOffset(query);
        if (locks.Count == 0)
            locks = ParseLocks();
        if (query.WithTies && query.OrderBy.Count == 0)
            throw new SqlException(SqlState.SyntaxError, "WITH TIES cannot be specified without ORDER BY clause");
        if (query.WithTies && locks.Exists(rowLock => rowLock.Wait == LockWait.SkipLocked))
            throw new SqlException(SqlState.SyntaxError, "SKIP LOCKED and WITH TIES options cannot be used together");
        return query with { Locks = locks };
    }

    /// <summary>Parses LIMIT (or FETCH) and OFFSET, in either order.</summary>
    private Query ParseLimitAndOffset(Query query)
    {
        while (true)
        {
            int position = _tokens.Position;
            if (query.Offset is null && _tokens.Accept("offset"))
            {
                query = query with { Offset = _grammar.Expressions.Parse() };
                if (!_tokens.Accept("row"))
                    _tokens.Accept("rows");
            }
            else if (query.Limit is null && _tokens.Accept("limit"))
            {
                query = query with { Limit = ParseLimit(position) };
            }
            else if (query.Limit is null && _tokens.Accept("fetch"))
            {
                query = ParseFetch(query, position);
            }
            else
            {
                return query;
            }
        }
    }

    private Expression? ParseLimit(int position)
    {
        Expression? limit = _tokens.Accept("all") ? null : _grammar.Expressions.Parse();
        if (!_tokens.Is(","))
            return limit;
        throw new SqlException(SqlState.SyntaxError, "LIMIT #,# syntax is not supported", position)
        {
            Hint = "Use separate LIMIT and OFFSET clauses.",
        };
    }

    private Query ParseFetch(Query query, int position)
    {
        if (!_tokens.Accept("first"))
            _tokens.Expect("next");
        Expression count = _tokens.IsAny("row", "rows") ? new NumberLiteral(position, "1") : _grammar.Expressions.Parse();
        if (!_tokens.Accept("row"))
            _tokens.Expect("rows");
        bool withTies = _tokens.AcceptPhrase("with", "ties");
        if (!withTies)
            _tokens.Expect("only");
        return query with { Limit = count, WithTies = withTies };
    }

    private List<RowLock> ParseLocks()
    {
        List<RowLock> locks = [];
        while (_tokens.Is("for"))
        {
            if (ParseLock() is { } rowLock)
                locks.Add(rowLock);
        }

        return locks;
    }

    /// <summary>Parses a locking clause. Returns null for FOR READ ONLY, which has no effect.</summary>
    private RowLock? ParseLock()
    {
        int position = _tokens.Take().Position;
        if (_tokens.AcceptPhrase("read", "only"))
            return null;
        RowLockStrength strength = RowLockStrength.Update;
        if (_tokens.AcceptPhrase("no", "key"))
        {
            strength = RowLockStrength.NoKeyUpdate;
            _tokens.Expect("update");
        }
        else if (_tokens.AcceptPhrase("key", "share"))
        {
            strength = RowLockStrength.KeyShare;
        }
        else if (_tokens.Accept("share"))
        {
            strength = RowLockStrength.Share;
        }
        else
        {
            _tokens.Expect("update");
        }

        List<ObjectName> tables = _tokens.Accept("of") ? _tokens.List(_tokens.ObjectName) : [];
        bool skips = _tokens.AcceptPhrase("skip", "locked");
        LockWait wait = skips ? LockWait.SkipLocked : _tokens.Accept("nowait") ? LockWait.NoWait : LockWait.Wait;
        return new RowLock(position, strength, tables, wait);
    }

    // ---- WITH

    public WithClause ParseWith()
    {
        int position = _tokens.Expect("with");
        return new WithClause(position, _tokens.Accept("recursive"), _tokens.List(ParseCte));
    }

    private CommonTableExpression ParseCte()
    {
        int position = _tokens.Position;
        string name = _tokens.Name();
        List<string> columns = _tokens.OptionalNamesInBrackets();
        _tokens.Expect("as");
        bool? isMaterialized = _tokens.Accept("materialized") ? true : _tokens.Accept("not", "materialized") ? false : null;
        _tokens.Expect("(");
        Statement body = _grammar.Statements.ParsePreparable();
        _tokens.Expect(")");
        _grammar.CteNames?.Add(name);
        return new CommonTableExpression(position, name, columns, isMaterialized, body)
        {
            Search = _tokens.Is("search") ? ParseSearch() : null,
            Cycle = _tokens.Is("cycle") ? ParseCycle() : null,
        };
    }

    private SearchClause ParseSearch()
    {
        int position = _tokens.Take().Position;
        bool isBreadthFirst = _tokens.Accept("breadth");
        if (!isBreadthFirst)
            _tokens.Expect("depth");
        _tokens.Expect("first", "by");
        List<string> columns = _tokens.List(_tokens.Name);
        _tokens.Expect("set");
        return new SearchClause(position, isBreadthFirst, columns, _tokens.Name());
    }

    private CycleClause ParseCycle()
    {
        int position = _tokens.Take().Position;
        List<string> columns = _tokens.List(_tokens.Name);
        _tokens.Expect("set");
        string mark = _tokens.Name();
        Expression? value = null;
        Expression? otherwise = null;
        if (_tokens.Accept("to"))
        {
            value = _grammar.Expressions.Parse();
            _tokens.Expect("default");
            otherwise = _grammar.Expressions.Parse();
        }

        _tokens.Expect("using");
        return new CycleClause(position, columns, mark, value, otherwise, _tokens.Name());
    }
}
