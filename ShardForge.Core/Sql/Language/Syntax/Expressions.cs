namespace ShardForge.Sql.Language.Syntax;

/// <summary>Anything that gives a value. What is only another notation for an operator or a function is written as that: <c>a like b</c> is
/// <c>a ~~ b</c>, <c>extract(day from d)</c> is <c>pg_catalog.extract('day', d)</c>.</summary>
internal abstract record Expression(int Position) : SyntaxNode(Position);

// ---- values

internal sealed record NullLiteral(int Position) : Expression(Position);

internal sealed record BooleanLiteral(int Position, bool Value) : Expression(Position);

/// <summary><paramref name="Text"/>: with a minus where one stood before it. Without point and exponent it is an int4, int8 or numeric,
/// the first that holds it.</summary>
internal sealed record NumberLiteral(int Position, string Text) : Expression(Position);

/// <summary>A string: of type <c>unknown</c> until its surroundings say more.</summary>
internal sealed record StringLiteral(int Position, string Value) : Expression(Position);

internal sealed record BitStringLiteral(int Position, string Digits, bool IsHexadecimal) : Expression(Position);

/// <summary><c>$1</c>.</summary>
internal sealed record ParameterReference(int Position, int Number) : Expression(Position);

/// <summary><c>@name</c> or <c>:name</c>.</summary>
internal sealed record NamedParameter(int Position, string Name) : Expression(Position);

/// <summary>DEFAULT as a value of INSERT or UPDATE.</summary>
internal sealed record DefaultValue(int Position) : Expression(Position);

/// <summary><c>current_timestamp</c> and the other values that are called without brackets.</summary>
/// <remarks><paramref name="Precision"/>: digits of the seconds; null: all.</remarks>
internal sealed record SessionValue(int Position, SessionValueKind Kind, int? Precision) : Expression(Position);

internal enum SessionValueKind
{
    CurrentDate,
    CurrentTime,
    CurrentTimestamp,
    LocalTime,
    LocalTimestamp,
    CurrentUser,
    CurrentRole,
    SessionUser,
    User,
    CurrentCatalog,
    CurrentSchema,
}

// ---- columns and parts of values

/// <summary><paramref name="Parts"/>: the column last; before it the table's name, the schema's, the database's. Which is which, the
/// binder finds out.</summary>
internal sealed record ColumnReference(int Position, IReadOnlyList<string> Parts) : Expression(Position)
{
    public string Name => Parts[^1];

    /// <summary>It stands in an expression of the catalog, such as a check, which may read the column whoever the user is.</summary>
    internal bool IsStored { get; init; }
}

/// <summary><c>*</c> or <c>t.*</c>.</summary>
/// <remarks><paramref name="Qualifier"/>: empty: of all tables.</remarks>
internal sealed record AllColumns(int Position, IReadOnlyList<string> Qualifier) : Expression(Position);

/// <summary><c>(value).field</c>.</summary>
internal sealed record FieldSelection(int Position, Expression Operand, string Field) : Expression(Position);

/// <summary><c>(value).*</c>.</summary>
internal sealed record AllFields(int Position, Expression Operand) : Expression(Position);

internal sealed record ArrayElement(int Position, Expression Operand, Expression Index) : Expression(Position);

/// <summary><c>a[2:3]</c>; a bound that is missing is the array's own.</summary>
internal sealed record ArraySlice(int Position, Expression Operand, Expression? Lower, Expression? Upper) : Expression(Position);

// ---- operators

internal sealed record OperatorName(int Position, string? Schema, string Symbol) : SyntaxNode(Position);

internal sealed record UnaryOperation(int Position, OperatorName Operator, Expression Operand) : Expression(Position);

internal sealed record BinaryOperation(int Position, OperatorName Operator, Expression Left, Expression Right) : Expression(Position);

/// <summary><c>a and b and c</c> is one node with three operands, so that long conditions make no high tree.</summary>
internal sealed record AndExpression(int Position, IReadOnlyList<Expression> Operands) : Expression(Position);

internal sealed record OrExpression(int Position, IReadOnlyList<Expression> Operands) : Expression(Position);

internal sealed record NotExpression(int Position, Expression Operand) : Expression(Position);

internal sealed record NullTest(int Position, Expression Operand, bool IsNegated) : Expression(Position);

/// <summary><c>a is true</c>.</summary>
/// <remarks><paramref name="Value"/>: null: <c>is unknown</c>.</remarks>
internal sealed record BooleanTest(int Position, Expression Operand, bool? Value, bool IsNegated) : Expression(Position);

internal sealed record DistinctTest(int Position, Expression Left, Expression Right, bool IsNegated) : Expression(Position);

internal sealed record BetweenExpression(int Position, Expression Operand, Expression Low, Expression High, bool IsNegated)
    : Expression(Position)
{
    /// <summary>The bounds may be given in either order.</summary>
    public bool IsSymmetric { get; init; }
}

internal sealed record InList(int Position, Expression Operand, IReadOnlyList<Expression> Values, bool IsNegated) : Expression(Position);

internal sealed record InQuery(int Position, Expression Operand, Query Query, bool IsNegated) : Expression(Position);

/// <summary><c>a = any (array)</c>.</summary>
/// <remarks><paramref name="IsAll"/>: ALL; else ANY or SOME.</remarks>
internal sealed record ArrayComparison(int Position, Expression Left, OperatorName Operator, bool IsAll, Expression Array)
    : Expression(Position);

/// <summary><c>a = any (select …)</c>.</summary>
internal sealed record QueryComparison(int Position, Expression Left, OperatorName Operator, bool IsAll, Query Query)
    : Expression(Position);

// ---- with a grammar of their own

internal sealed record CaseExpression(int Position, Expression? Operand, IReadOnlyList<CaseBranch> Branches, Expression? Else)
    : Expression(Position);

internal sealed record CaseBranch(int Position, Expression When, Expression Then) : SyntaxNode(Position);

internal sealed record CoalesceExpression(int Position, IReadOnlyList<Expression> Arguments) : Expression(Position);

internal sealed record NullIfExpression(int Position, Expression Left, Expression Right) : Expression(Position);

/// <summary>GREATEST or LEAST.</summary>
internal sealed record ExtremeExpression(int Position, bool IsGreatest, IReadOnlyList<Expression> Arguments) : Expression(Position);

/// <summary><c>a::int</c>, <c>cast(a as int)</c> or <c>int '1'</c>.</summary>
internal sealed record CastExpression(int Position, Expression Operand, TypeReference Type) : Expression(Position);

internal sealed record CollateExpression(int Position, Expression Operand, ObjectName Collation) : Expression(Position);

internal sealed record ArrayConstructor(int Position, IReadOnlyList<Expression> Elements) : Expression(Position);

internal sealed record RowConstructor(int Position, IReadOnlyList<Expression> Fields) : Expression(Position)
{
    /// <summary>With the word ROW; without it there are at least two fields.</summary>
    public bool IsExplicit { get; init; }
}

internal sealed record ScalarQuery(int Position, Query Query) : Expression(Position);

internal sealed record ExistsQuery(int Position, Query Query) : Expression(Position);

internal sealed record ArrayQuery(int Position, Query Query) : Expression(Position);

/// <summary><c>grouping(a, b)</c>.</summary>
internal sealed record GroupingCall(int Position, IReadOnlyList<Expression> Arguments) : Expression(Position);

/// <summary><c>where current of cursor</c>.</summary>
internal sealed record CurrentRowOf(int Position, string Cursor) : Expression(Position);

// ---- calls

internal sealed record FunctionCall(int Position, ObjectName Name, IReadOnlyList<FunctionArgument> Arguments) : Expression(Position)
{
    /// <summary><c>count(*)</c>: no argument, and not the same as <c>count()</c>.</summary>
    public bool IsStar { get; init; }

    public bool IsDistinct { get; init; }

    /// <summary>The last argument is an array that stands for the rest of them.</summary>
    public bool IsVariadic { get; init; }

    /// <summary>In the brackets, of an aggregate.</summary>
    public IReadOnlyList<SortItem> OrderBy { get; init; } = [];

    /// <summary>Of an ordered-set aggregate; excludes <see cref="OrderBy"/>.</summary>
    public IReadOnlyList<SortItem> WithinGroup { get; init; } = [];

    public Expression? Filter { get; init; }

    public WindowReference? Over { get; init; }

    public bool IsProcedure { get; init; }

    /// <summary>It stands in an expression of the catalog, where no function that is defined later may replace a built-in one.</summary>
    internal bool IsStored { get; init; }
}

/// <summary><paramref name="Name"/>: of <c>days => 3</c>; null: by its place.</summary>
internal sealed record FunctionArgument(int Position, string? Name, Expression Value) : SyntaxNode(Position);

/// <summary>Behind OVER: exactly one of the two.</summary>
internal sealed record WindowReference(int Position, string? Name, WindowDefinition? Definition) : SyntaxNode(Position);

/// <summary><paramref name="BaseName"/>: an earlier window that this one goes on from.</summary>
internal sealed record WindowDefinition(int Position, string? BaseName, IReadOnlyList<Expression> PartitionBy,
    IReadOnlyList<SortItem> OrderBy, WindowFrame? Frame)
    : SyntaxNode(Position);

internal sealed record WindowFrame(int Position, FrameUnit Unit, FrameBound Start, FrameBound End, FrameExclusion Exclusion)
    : SyntaxNode(Position);

/// <summary><paramref name="Offset"/>: of the two kinds that have one.</summary>
internal sealed record FrameBound(int Position, FrameBoundKind Kind, Expression? Offset) : SyntaxNode(Position);

internal enum FrameUnit
{
    Range,
    Rows,
    Groups,
}

/// <summary>In the order in which they may follow each other.</summary>
internal enum FrameBoundKind
{
    UnboundedPreceding,
    OffsetPreceding,
    CurrentRow,
    OffsetFollowing,
    UnboundedFollowing,
}

internal enum FrameExclusion
{
    None,
    CurrentRow,
    Group,
    Ties,
}
