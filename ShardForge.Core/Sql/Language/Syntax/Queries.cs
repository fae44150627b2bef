namespace ShardForge.Sql.Language.Syntax;

/// <summary>Everything that gives rows, with what applies to its result as a whole.</summary>
/// <remarks><code>
/// with …  (select … union select …)  order by …  limit …  offset …  for update
/// With     Body                       OrderBy     Limit    Offset    Locks
/// </code></remarks>
internal sealed record Query(int Position, QueryBody Body) : Statement(Position)
{
    public WithClause? With { get; init; }

    public IReadOnlyList<SortItem> OrderBy { get; init; } = [];

    /// <summary>Null: all rows, as with LIMIT ALL.</summary>
    public Expression? Limit { get; init; }

    /// <summary>FETCH FIRST … WITH TIES: also those that sort like the last one.</summary>
    public bool WithTies { get; init; }

    public Expression? Offset { get; init; }

    public IReadOnlyList<RowLock> Locks { get; init; } = [];

    /// <summary>The text between its brackets, or empty if it had none.</summary>
    public ReadOnlyMemory<char> Text { get; init; }

    /// <summary>It was written as CALL.</summary>
    public bool IsCall { get; init; }

    /// <summary>Nothing in its WITH changes rows, and none is locked.</summary>
    public bool OnlyReads() => Locks.Count == 0 && (With is null || With.Tables.All(static table => table.Body is Query));
}

internal abstract record QueryBody(int Position) : SyntaxNode(Position);

/// <summary><c>table t</c> is <c>select * from t</c>.</summary>
internal sealed record SelectBody(int Position, IReadOnlyList<SelectItem> Items) : QueryBody(Position)
{
    public bool IsDistinct { get; init; }

    /// <summary>Of DISTINCT ON.</summary>
    public IReadOnlyList<Expression> DistinctOn { get; init; } = [];

    /// <summary>SELECT INTO: the table to make of the result.</summary>
    public IntoTable? Into { get; init; }

    /// <summary>Joined with each other by commas.</summary>
    public IReadOnlyList<TableSource> From { get; init; } = [];

    public Expression? Where { get; init; }

    public IReadOnlyList<GroupingItem> GroupBy { get; init; } = [];

    /// <summary>GROUP BY DISTINCT: equal grouping sets count once.</summary>
    public bool IsGroupingDistinct { get; init; }

    public Expression? Having { get; init; }

    public IReadOnlyList<NamedWindow> Windows { get; init; } = [];
}

internal sealed record ValuesBody(int Position, IReadOnlyList<IReadOnlyList<Expression>> Rows) : QueryBody(Position);

internal sealed record SetOperation(int Position, SetOperationKind Kind, bool IsAll, QueryBody Left, QueryBody Right) : QueryBody(Position);

/// <summary>In brackets, with an order, a limit or a WITH of its own.</summary>
internal sealed record NestedQuery(int Position, Query Query) : QueryBody(Position);

internal enum SetOperationKind
{
    Union,
    Intersect,
    Except,
}

/// <summary><paramref name="Alias"/>: null: the name follows from the expression, see <see cref="ColumnNames"/>.</summary>
internal sealed record SelectItem(int Position, Expression Value, string? Alias) : SyntaxNode(Position);

internal sealed record IntoTable(int Position, ObjectName Name, TablePersistence Persistence) : SyntaxNode(Position);

/// <summary><paramref name="IsNullsFirst"/>: null: as the direction has it, last for ASC and first for DESC.</summary>
internal sealed record SortItem(int Position, Expression Value, bool IsDescending, bool? IsNullsFirst) : SyntaxNode(Position)
{
    /// <summary>Of <c>using &lt;</c>; then the direction is the operator's.</summary>
    public OperatorName? Using { get; init; }
}

internal sealed record NamedWindow(int Position, string Name, WindowDefinition Definition) : SyntaxNode(Position);

internal abstract record GroupingItem(int Position) : SyntaxNode(Position);

internal sealed record GroupingExpression(int Position, Expression Value) : GroupingItem(Position);

/// <summary><c>()</c>, <c>rollup (…)</c>, <c>cube (…)</c> or <c>grouping sets (…)</c>. A row <c>(a, b)</c> among the items counts as
/// one.</summary>
internal sealed record GroupingSet(int Position, GroupingSetKind Kind, IReadOnlyList<GroupingItem> Items) : GroupingItem(Position);

internal enum GroupingSetKind
{
    Empty,
    Rollup,
    Cube,
    Sets,
}

/// <summary><paramref name="Tables"/>: by the names they have in the query; empty: all.</summary>
internal sealed record RowLock(int Position, RowLockStrength Strength, IReadOnlyList<ObjectName> Tables, LockWait Wait)
    : SyntaxNode(Position);

/// <summary>From weak to strong.</summary>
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

internal sealed record WithClause(int Position, bool IsRecursive, IReadOnlyList<CommonTable> Tables) : SyntaxNode(Position);

/// <summary><paramref name="Body"/>: a query, or a statement with RETURNING.
/// <paramref name="IsMaterialized"/>: null: the planner decides.</summary>
internal sealed record CommonTable(int Position, string Name, IReadOnlyList<string> Columns, bool? IsMaterialized, Statement Body)
    : SyntaxNode(Position)
{
    public SearchClause? Search { get; init; }

    public CycleClause? Cycle { get; init; }
}

/// <summary><c>search depth first by a set b</c>.</summary>
internal sealed record SearchClause(int Position, bool IsBreadthFirst, IReadOnlyList<string> Columns, string SequenceColumn)
    : SyntaxNode(Position);

/// <summary><c>cycle a set is_cycle to true default false using path</c>.</summary>
internal sealed record CycleClause(
    int Position, IReadOnlyList<string> Columns, string MarkColumn, Expression? MarkValue, Expression? MarkDefault, string PathColumn)
    : SyntaxNode(Position);

// ---- behind FROM

internal abstract record TableSource(int Position) : SyntaxNode(Position)
{
    public TableAlias? Alias { get; init; }
}

internal sealed record TableAlias(int Position, string Name, IReadOnlyList<string> Columns) : SyntaxNode(Position);

/// <summary>A table, a view or a name from WITH.</summary>
internal sealed record NamedTable(int Position, ObjectName Name) : TableSource(Position)
{
    /// <summary>Without the tables that inherit from it.</summary>
    public bool IsOnly { get; init; }

    public TableSample? Sample { get; init; }
}

internal sealed record TableSample(int Position, ObjectName Method, IReadOnlyList<Expression> Arguments, Expression? Seed)
    : SyntaxNode(Position);

internal sealed record QueryTable(int Position, Query Query, bool IsLateral) : TableSource(Position);

/// <summary>A function that gives rows, or several of them side by side (ROWS FROM).</summary>
internal sealed record FunctionTable(int Position, IReadOnlyList<TableFunction> Functions, bool IsLateral) : TableSource(Position)
{
    public bool WithOrdinality { get; init; }
}

/// <summary><paramref name="Call"/>: a function, or what is written like one, as <c>current_date</c>.
/// <paramref name="Columns"/>: of a function that returns <c>record</c>: <c>as t(a int, b text)</c>.</summary>
internal sealed record TableFunction(int Position, Expression Call, IReadOnlyList<TypedColumn> Columns) : SyntaxNode(Position);

internal sealed record TypedColumn(int Position, string Name, TypeReference Type, ObjectName? Collation) : SyntaxNode(Position);

internal sealed record Join(int Position, JoinKind Kind, TableSource Left, TableSource Right) : TableSource(Position)
{
    public bool IsNatural { get; init; }

    public IReadOnlyList<string> Using { get; init; } = [];

    /// <summary>Names the columns of USING as a table.</summary>
    public string? UsingAlias { get; init; }

    /// <summary>Null for CROSS, NATURAL and USING.</summary>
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
