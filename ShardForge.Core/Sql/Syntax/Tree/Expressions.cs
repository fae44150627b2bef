namespace ShardForge.Sql.Syntax.Tree;

/// <summary>
/// The base class of expression nodes. Syntax that is only another notation for an operator or function is desugared: <c>a like b</c>
/// becomes <c>a ~~ b</c>, and <c>extract(day from d)</c> becomes <c>pg_catalog.extract('day', d)</c>.
/// </summary>
internal abstract record Expression(int Position) : SyntaxNode(Position)
{
    /// <summary>What the expression sees if it is the whole of one that the catalog stores, and otherwise null.</summary>
    internal Seal? Seal { get; init; }

    /// <summary>For a key of GROUP BY, ORDER BY or DISTINCT ON: the position of the select item that it repeats, or 0.</summary>
    internal int RepeatedItem { get; init; }
}

// ---- values

internal sealed record NullLiteral(int Position) : Expression(Position);

internal sealed record BooleanLiteral(int Position, bool Value) : Expression(Position);

/// <summary>
/// A numeric literal. <paramref name="Text"/> includes a leading minus sign. An integer gets the first of int4, int8 and numeric that can
/// hold it.
/// </summary>
internal sealed record NumberLiteral(int Position, string Text) : Expression(Position);

/// <summary>A string literal. Its type is <c>unknown</c> until the context determines it.</summary>
internal sealed record StringLiteral(int Position, string Value) : Expression(Position)
{
    /// <summary>Whether the literal is in a stored expression, where it may name an object in a schema that the user cannot use.</summary>
    internal bool IsStored { get; init; }
}

internal sealed record BitStringLiteral(int Position, string Digits, bool IsHexadecimal) : Expression(Position);

/// <summary>A positional parameter such as <c>$1</c>.</summary>
internal sealed record ParameterReference(int Position, int Number) : Expression(Position);

/// <summary>A named parameter, written <c>@name</c> or <c>:name</c>.</summary>
internal sealed record NamedParameter(int Position, string Name) : Expression(Position);

/// <summary>DEFAULT as a value of INSERT or UPDATE.</summary>
internal sealed record DefaultValue(int Position) : Expression(Position);

/// <summary>A SQL value function, which is written without parentheses, such as <c>current_timestamp</c>.</summary>
/// <remarks><paramref name="Precision"/> is the number of fractional digits of seconds, or null for full precision.</remarks>
internal sealed record SqlValueFunction(int Position, SessionValueKind Kind, int? Precision) : Expression(Position);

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

/// <summary>
/// A possibly qualified column name. The last of the <paramref name="Parts"/> is the column, after the database, schema and table. The
/// binder resolves them.
/// </summary>
internal sealed record ColumnReference(int Position, IReadOnlyList<string> Parts) : Expression(Position)
{
    public string Name => Parts[^1];

    /// <summary>
    /// Whether the reference is in a stored expression such as a CHECK, which may read the column regardless of the user's privileges.
    /// </summary>
    internal bool IsStored { get; init; }
}

/// <summary>A star: <c>*</c> or <c>t.*</c>.</summary>
/// <remarks><paramref name="Qualifier"/> is empty for a bare star.</remarks>
internal sealed record AllColumns(int Position, IReadOnlyList<string> Qualifier) : Expression(Position);

/// <summary><c>(value).field</c>.</summary>
internal sealed record FieldSelection(int Position, Expression Operand, string Field) : Expression(Position);

/// <summary><c>(value).*</c>.</summary>
internal sealed record AllFields(int Position, Expression Operand) : Expression(Position)
{
    /// <summary>The tokens of the value and the star, as indexes into those of the parsed text.</summary>
    internal Range Tokens { get; init; }
}

internal abstract record Subscript(int Position, Expression Operand) : Expression(Position)
{
    /// <summary>Whether a following subscript applies to the result, as in <c>(a[1:2])[1]</c>, and is not the next dimension.</summary>
    internal bool IsClosed { get; init; }
}

internal sealed record ArrayElement(int Position, Expression Operand, Expression Index) : Subscript(Position, Operand);

/// <summary>An array slice such as <c>a[2:3]</c>. An omitted bound defaults to the array's own bound.</summary>
internal sealed record ArraySlice(int Position, Expression Operand, Expression? Lower, Expression? Upper) : Subscript(Position, Operand);

// ---- operators

internal sealed record OperatorName(int Position, string? Schema, string Symbol) : SyntaxNode(Position);

internal sealed record UnaryOperation(int Position, OperatorName Operator, Expression Operand) : Expression(Position);

internal sealed record BinaryOperation(int Position, OperatorName Operator, Expression Left, Expression Right) : Expression(Position);

/// <summary>
/// A chain of ANDs. <c>a and b and c</c> is one node with three operands, so that a long condition does not make a deep tree.
/// </summary>
internal sealed record AndExpression(int Position, IReadOnlyList<Expression> Operands) : Expression(Position);

internal sealed record OrExpression(int Position, IReadOnlyList<Expression> Operands) : Expression(Position);

internal sealed record NotExpression(int Position, Expression Operand) : Expression(Position);

internal sealed record NullTest(int Position, Expression Operand, bool IsNegated) : Expression(Position);

/// <summary>IS [NOT] TRUE, FALSE or UNKNOWN.</summary>
/// <remarks><paramref name="Value"/> is null for UNKNOWN.</remarks>
internal sealed record BooleanTest(int Position, Expression Operand, bool? Value, bool IsNegated) : Expression(Position);

internal sealed record DistinctTest(int Position, Expression Left, Expression Right, bool IsNegated) : Expression(Position);

internal sealed record BetweenExpression(int Position, Expression Operand, Expression Low, Expression High, bool IsNegated)
    : Expression(Position)
{
    /// <summary>Whether this is BETWEEN SYMMETRIC, whose bounds may be in either order.</summary>
    public bool IsSymmetric { get; init; }
}

internal sealed record InList(int Position, Expression Operand, IReadOnlyList<Expression> Values, bool IsNegated) : Expression(Position);

internal sealed record InQuery(int Position, Expression Operand, Query Query, bool IsNegated) : Expression(Position);

/// <summary>A comparison with the elements of an array, as in <c>a = any (array)</c>.</summary>
/// <remarks><paramref name="IsAll"/> is true for ALL, and false for ANY or SOME.</remarks>
internal sealed record ArrayComparison(int Position, Expression Left, OperatorName Operator, bool IsAll, Expression Array)
    : Expression(Position);

/// <summary>A comparison with the rows of a subquery, as in <c>a = any (select …)</c>.</summary>
internal sealed record QueryComparison(int Position, Expression Left, OperatorName Operator, bool IsAll, Query Query)
    : Expression(Position);

// ---- special syntax

internal sealed record CaseExpression(int Position, Expression? Operand, IReadOnlyList<CaseBranch> Branches, Expression? Else)
    : Expression(Position);

internal sealed record CaseBranch(int Position, Expression When, Expression Then) : SyntaxNode(Position);

internal sealed record CoalesceExpression(int Position, IReadOnlyList<Expression> Arguments) : Expression(Position);

internal sealed record NullIfExpression(int Position, Expression Left, Expression Right) : Expression(Position);

/// <summary>GREATEST or LEAST.</summary>
internal sealed record GreatestLeastExpression(int Position, bool IsGreatest, IReadOnlyList<Expression> Arguments) : Expression(Position);

/// <summary><c>a::int</c>, <c>cast(a as int)</c> or <c>int '1'</c>.</summary>
internal sealed record CastExpression(int Position, Expression Operand, TypeReference Type) : Expression(Position);

internal sealed record CollateExpression(int Position, Expression Operand, ObjectName Collation) : Expression(Position);

internal abstract record ArrayExpression(int Position) : Expression(Position)
{
    /// <summary>Whether values of a domain over an array become a further dimension, as plain arrays do, instead of elements.</summary>
    internal bool StacksDomains { get; init; }
}

internal sealed record ArrayConstructor(int Position, IReadOnlyList<Expression> Elements) : ArrayExpression(Position);

internal sealed record RowConstructor(int Position, IReadOnlyList<Expression> Fields) : Expression(Position)
{
    /// <summary>Whether the keyword ROW was written. Without it, a row has at least two fields.</summary>
    public bool IsExplicit { get; init; }

    /// <summary>The tokens from one parenthesis to the other, as indexes into those of the parsed text.</summary>
    internal Range Tokens { get; init; }
}

internal sealed record ScalarQuery(int Position, Query Query) : Expression(Position);

internal sealed record ExistsQuery(int Position, Query Query) : Expression(Position);

internal sealed record ArrayQuery(int Position, Query Query) : ArrayExpression(Position);

/// <summary><c>grouping(a, b)</c>.</summary>
internal sealed record GroupingCall(int Position, IReadOnlyList<Expression> Arguments) : Expression(Position);

/// <summary><c>where current of cursor</c>.</summary>
internal sealed record CurrentRowOf(int Position, string Cursor) : Expression(Position);

// ---- calls

internal sealed record FunctionCall(int Position, ObjectName Name, IReadOnlyList<FunctionArgument> Arguments) : Expression(Position)
{
    /// <summary>
    /// Whether the argument list is a star, as in <c>count(*)</c>. The call has no arguments, but differs from <c>count()</c>.
    /// </summary>
    public bool IsStar { get; init; }

    public bool IsDistinct { get; init; }

    /// <summary>Whether the last argument is marked VARIADIC, so that its array elements supply the remaining arguments.</summary>
    public bool IsVariadic { get; init; }

    /// <summary>The ORDER BY inside an aggregate's argument list.</summary>
    public IReadOnlyList<SortItem> OrderBy { get; init; } = [];

    /// <summary>The WITHIN GROUP order of an ordered-set aggregate, which cannot be combined with <see cref="OrderBy"/>.</summary>
    public IReadOnlyList<SortItem> WithinGroup { get; init; } = [];

    public Expression? Filter { get; init; }

    public WindowReference? Over { get; init; }

    /// <summary>What a special syntax says besides the arguments. It decides the function, whatever the name is.</summary>
    public CallForm? Form { get; init; }

    /// <summary>The name of the result column, if that is not the function's name.</summary>
    public string? ColumnName { get; init; }

    public bool IsProcedure { get; init; }

    /// <summary>Whether the call is in a stored expression, where a function defined later must not shadow a built-in function.</summary>
    internal bool IsStored { get; init; }
}

/// <summary>
/// A function argument. <paramref name="Name"/> is set for a named argument such as <c>days => 3</c>, and null for a positional argument.
/// </summary>
internal sealed record FunctionArgument(int Position, string? Name, Expression Value) : SyntaxNode(Position);

/// <summary>The window after OVER. Exactly one of the name and the definition is set.</summary>
internal sealed record WindowReference(int Position, string? Name, WindowDefinition? Definition) : SyntaxNode(Position);

/// <summary>A window definition. <paramref name="BaseName"/> names an existing window that this definition extends.</summary>
internal sealed record WindowDefinition(int Position, string? BaseName, IReadOnlyList<Expression> PartitionBy,
    IReadOnlyList<SortItem> OrderBy, WindowFrame? Frame)
    : SyntaxNode(Position);

internal sealed record WindowFrame(int Position, FrameUnit Unit, FrameBound Start, FrameBound End, FrameExclusion Exclusion)
    : SyntaxNode(Position);

/// <summary>
/// The start or end of a window frame. <paramref name="Offset"/> is set only for <c>n preceding</c> and <c>n following</c>.
/// </summary>
internal sealed record FrameBound(int Position, FrameBoundKind Kind, Expression? Offset) : SyntaxNode(Position);

internal enum FrameUnit
{
    Range,
    Rows,
    Groups,
}

/// <summary>The kinds of frame bound, in the order in which they lie in a partition.</summary>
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
