using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Binder.Subqueries;

internal enum SubqueryKind
{
    Scalar,
    Exists,
    Array,

    /// <summary>One row of several columns, as in <c>set (a, b) = (select …)</c>.</summary>
    Row,

    /// <summary><c>a = any (select …)</c>, which is also how IN is bound.</summary>
    Any,
    All,
}

/// <summary>
/// A subquery in an expression, or a function call that runs as a plan step. An operator stores its value in a slot before the expression
/// is evaluated.
/// </summary>
internal sealed record Subquery(SubqueryKind Kind, IBoundQuery Query, int Slot)
{
    /// <summary>
    /// For ANY and ALL, the comparison to evaluate on each subquery row after the <see cref="Outer"/> values have been copied into that
    /// row.
    /// </summary>
    public BoundExpression? Comparison { get; init; }

    /// <summary>For ARRAY, whether the values are arrays that become further dimensions of the result.</summary>
    public bool Stacks { get; init; }

    /// <summary>The columns of the enclosing query that the subquery references.</summary>
    public IReadOnlyList<SlotValue> References { get; init; } = [];

    /// <summary>The left operands of ANY or ALL, each with its slot in the subquery's row.</summary>
    public IReadOnlyList<(BoundExpression Value, int Slot)> Outer { get; init; } = [];

    /// <summary>The arguments if this is a function call that runs as a step because it may wait. Null for a real subquery.</summary>
    public IReadOnlyList<BoundExpression>? Arguments { get; init; }

    /// <summary>
    /// The conditions of the enclosing CASE, COALESCE or OR branches. The subquery runs only for rows that satisfy all of them, and is
    /// NULL for the others.
    /// </summary>
    public IReadOnlyList<BoundExpression> Guards { get; init; } = [];

    /// <summary>The expressions over the outer row that the subquery depends on.</summary>
    public IEnumerable<BoundExpression> Inputs =>
        [.. Guards, .. References, .. Outer.Select(static each => each.Value), .. Arguments ?? []];

    /// <summary>The expressions that are evaluated on the subquery's own rows.</summary>
    public IEnumerable<BoundExpression> Outputs => Kind == SubqueryKind.Exists ? []
        : Comparison is null ? Query.Columns.Select(static column => column.Value) : [Comparison];

    /// <summary>Whether this is a function that is called again for each row.</summary>
    public bool IsCall => Arguments is not null && Query.IsCorrelated;

    /// <summary>Whether the function is declared stable or immutable, so that a call whose result is not read may be left out.</summary>
    public bool IsStable { get; init; }

    /// <summary>Whether this is <c>set_config</c>, or a routine whose text shows that it changes a setting.</summary>
    public bool ChangesSettings { get; init; }

    public bool IsVolatileCall => IsCall && !IsStable;

    public bool HasSideEffects => IsCall || Query.HasSideEffects;

    /// <summary>Whether the subquery has the same value for all rows of the enclosing query.</summary>
    public bool IsSingleValue => Kind is SubqueryKind.Scalar or SubqueryKind.Array && !(Query.IsCorrelated && HasSideEffects)
        && !SlotFinder.All(Inputs).Any();
}
