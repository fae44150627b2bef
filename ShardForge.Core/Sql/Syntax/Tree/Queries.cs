namespace ShardForge.Sql.Syntax.Tree;

/// <summary>A complete query: a body, and the clauses that apply to its whole result.</summary>
/// <remarks><code>
/// with …  (select … union select …)  order by …  limit …  offset …  for update
/// With     Body                       OrderBy     Limit    Offset    Locks
/// </code></remarks>
internal sealed record Query(int Position, QueryBody Body) : Statement(Position)
{
    public WithClause? With { get; init; }

    public IReadOnlyList<SortItem> OrderBy { get; init; } = [];

    /// <summary>The LIMIT or FETCH count, or null if there is none or it is ALL.</summary>
    public Expression? Limit { get; init; }

    /// <summary>Whether FETCH FIRST … WITH TIES also returns the rows that tie with the last row.</summary>
    public bool WithTies { get; init; }

    public Expression? Offset { get; init; }

    public IReadOnlyList<RowLock> Locks { get; init; } = [];

    /// <summary>The source text of a parenthesized query, or empty if the query was not in parentheses.</summary>
    public ReadOnlyMemory<char> Text { get; init; }

    /// <summary>Whether the statement was written as CALL.</summary>
    public bool IsCall { get; init; }

    /// <summary>Returns whether the query has no locking clause and no data-modifying CTE.</summary>
    public bool OnlyReads() => Locks.Count == 0 && (With is null || With.Tables.All(static table => table.Body is Query));

    /// <summary>Returns the query with a limit of at most <paramref name="count"/> rows, unless its own cannot be combined.</summary>
    public Query Take(int count)
    {
        NumberLiteral most = new(0, count.ToString(provider: null));
        return WithTies || Limit is StringLiteral ? this
            : this with { Limit = Limit is null ? most : new GreatestLeastExpression(0, IsGreatest: false, [Limit, most]) };
    }
}

internal abstract record QueryBody(int Position) : SyntaxNode(Position);

/// <summary>A SELECT without its ORDER BY and LIMIT. <c>table t</c> is parsed as <c>select * from t</c>.</summary>
internal sealed record SelectBody(int Position, IReadOnlyList<SelectItem> Items) : QueryBody(Position)
{
    public bool IsDistinct { get; init; }

    /// <summary>The expressions of DISTINCT ON.</summary>
    public IReadOnlyList<Expression> DistinctOn { get; init; } = [];

    /// <summary>The table that SELECT INTO creates, or null.</summary>
    public IntoTable? Into { get; init; }

    /// <summary>The comma-separated FROM items.</summary>
    public IReadOnlyList<TableSource> From { get; init; } = [];

    public Expression? Where { get; init; }

    public IReadOnlyList<GroupingItem> GroupBy { get; init; } = [];

    /// <summary>Whether this is GROUP BY DISTINCT, which removes duplicate grouping sets.</summary>
    public bool IsGroupingDistinct { get; init; }

    public Expression? Having { get; init; }

    public IReadOnlyList<NamedWindow> Windows { get; init; } = [];
}

internal sealed record ValuesBody(int Position, IReadOnlyList<IReadOnlyList<Expression>> Rows) : QueryBody(Position);

internal sealed record SetOperation(int Position, SetOperationKind Kind, bool IsAll, QueryBody Left, QueryBody Right) : QueryBody(Position)
{
    /// <summary>
    /// In a long chain of the same UNION, the operations whose right sides come between <see cref="Left"/> and <see cref="Right"/>. The
    /// tree of such a chain is thus two levels high, however many branches it has.
    /// </summary>
    public IReadOnlyList<SetOperation> Between { get; init; } = [];
}

/// <summary>A parenthesized query that has its own WITH, ORDER BY, LIMIT or locking clause.</summary>
internal sealed record NestedQuery(int Position, Query Query) : QueryBody(Position);

internal enum SetOperationKind
{
    Union,
    Intersect,
    Except,
}

/// <summary>
/// An item of a select list. If <paramref name="Alias"/> is null, <see cref="ColumnNames"/> derives the name from the expression.
/// </summary>
internal sealed record SelectItem(int Position, Expression Value, string? Alias) : SyntaxNode(Position)
{
    /// <summary>The tokens of the value, as indexes into those of the parsed text.</summary>
    internal Range Tokens { get; init; }
}

internal sealed record IntoTable(int Position, ObjectName Name, TablePersistence Persistence) : SyntaxNode(Position);

/// <summary>An ORDER BY item. If <paramref name="IsNullsFirst"/> is null, NULLs come last for ASC and first for DESC.</summary>
internal sealed record SortItem(int Position, Expression Value, bool IsDescending, bool? IsNullsFirst) : SyntaxNode(Position)
{
    /// <summary>The operator of <c>using &lt;</c>, which determines the direction, or null.</summary>
    public OperatorName? Using { get; init; }
}

internal sealed record NamedWindow(int Position, string Name, WindowDefinition Definition) : SyntaxNode(Position);

internal abstract record GroupingItem(int Position) : SyntaxNode(Position);

internal sealed record GroupingExpression(int Position, Expression Value) : GroupingItem(Position);

/// <summary>
/// A grouping set construct: <c>()</c>, <c>rollup (…)</c>, <c>cube (…)</c> or <c>grouping sets (…)</c>. A list such as <c>(a, b)</c> is one
/// item.
/// </summary>
internal sealed record GroupingSet(int Position, GroupingSetKind Kind, IReadOnlyList<GroupingItem> Items) : GroupingItem(Position);

internal enum GroupingSetKind
{
    Empty,
    Rollup,
    Cube,
    Sets,
}

/// <summary>
/// A locking clause such as FOR UPDATE. <paramref name="Tables"/> has the names or aliases after OF, and is empty for all tables.
/// </summary>
internal sealed record RowLock(int Position, RowLockStrength Strength, IReadOnlyList<ObjectName> Tables, LockWait Wait)
    : SyntaxNode(Position);

/// <summary>The row lock modes, from weakest to strongest.</summary>
internal enum RowLockStrength
{
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

internal enum LockWait
{
    Wait,
    SkipLocked,
    NoWait,
}

internal sealed record WithClause(int Position, bool IsRecursive, IReadOnlyList<CommonTableExpression> Tables) : SyntaxNode(Position);

/// <summary>A common table expression (CTE).</summary>
/// <remarks>
/// <paramref name="Body"/> is a query or a data-modifying statement. <paramref name="IsMaterialized"/> is null if the planner may decide.
/// </remarks>
internal sealed record CommonTableExpression(int Position, string Name, IReadOnlyList<string> Columns, bool? IsMaterialized, Statement Body)
    : SyntaxNode(Position)
{
    public SearchClause? Search { get; init; }

    public CycleClause? Cycle { get; init; }
}

/// <summary>The SEARCH clause of a recursive CTE, as in <c>search depth first by a set b</c>.</summary>
internal sealed record SearchClause(int Position, bool IsBreadthFirst, IReadOnlyList<string> Columns, string SequenceColumn)
    : SyntaxNode(Position);

/// <summary>The CYCLE clause of a recursive CTE, as in <c>cycle a set is_cycle to true default false using path</c>.</summary>
internal sealed record CycleClause(
    int Position, IReadOnlyList<string> Columns, string MarkColumn, Expression? MarkValue, Expression? MarkDefault, string PathColumn)
    : SyntaxNode(Position);

// ---- FROM items

internal abstract record TableSource(int Position) : SyntaxNode(Position)
{
    public TableAlias? Alias { get; init; }
}

internal sealed record TableAlias(int Position, string Name, IReadOnlyList<string> Columns) : SyntaxNode(Position);

/// <summary>A reference to a table, a view or a CTE.</summary>
internal sealed record NamedTable(int Position, ObjectName Name) : TableSource(Position)
{
    /// <summary>Whether ONLY was written, which in PostgreSQL excludes inheriting tables.</summary>
    public bool IsOnly { get; init; }

    public TableSample? Sample { get; init; }
}

internal sealed record TableSample(int Position, ObjectName Method, IReadOnlyList<Expression> Arguments, Expression? Seed)
    : SyntaxNode(Position);

internal sealed record QueryTable(int Position, Query Query, bool IsLateral) : TableSource(Position);

/// <summary>A function in FROM, or several functions with ROWS FROM.</summary>
internal sealed record FunctionTable(int Position, IReadOnlyList<TableFunction> Functions, bool IsLateral) : TableSource(Position)
{
    public bool WithOrdinality { get; init; }

    /// <summary>The tokens before the alias, as indexes into those of the parsed text.</summary>
    internal Range Tokens { get; init; }
}

/// <summary>One function call in FROM.</summary>
/// <remarks>
/// <paramref name="Call"/> may also be a value function such as <c>current_date</c>. <paramref name="Columns"/> is the column definition
/// list of a function that returns <c>record</c>, as in <c>as t(a int, b text)</c>.
/// </remarks>
internal sealed record TableFunction(int Position, Expression Call, IReadOnlyList<TypedColumn> Columns) : SyntaxNode(Position);

internal sealed record TypedColumn(int Position, string Name, TypeReference Type, ObjectName? Collation) : SyntaxNode(Position);

internal sealed record Join(int Position, JoinKind Kind, TableSource Left, TableSource Right) : TableSource(Position)
{
    public bool IsNatural { get; init; }

    /// <summary>For a natural join, the index of the token that follows it.</summary>
    internal int End { get; init; }

    public IReadOnlyList<string> Using { get; init; } = [];

    /// <summary>The alias in <c>using (a) as j</c>, which names the join columns as a table.</summary>
    public string? UsingAlias { get; init; }

    /// <summary>The ON condition, or null for CROSS, NATURAL and USING joins.</summary>
    public Expression? On { get; init; }
}

internal enum JoinKind
{
    Cross,
    Inner,
    Left,
    Right,
    Full,
}
