using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Sources;

/// <summary>LIMIT and OFFSET. <paramref name="Queries"/>: the inner queries in them.</summary>
internal sealed record RowLimit(BoundExpression? Limit, BoundExpression? Offset, bool WithTies, IReadOnlyList<Subquery> Queries)
{
    // A parameter is taken for the size of a page.
    private const double CountDefault = 50;

    public static RowLimit One { get; } = new(new ConstantValue(SqlTypes.Int8, SqlValue.From(1L)), Offset: null, WithTies: false, []);

    /// <summary>For who asks only whether there is a row.</summary>
    public static RowLimit Any { get; } = One with { IgnoresOrder = true };

    private bool IgnoresOrder { get; init; }

    /// <summary>How many rows it is expected to read.</summary>
    public double Rows => (Estimate(Limit) ?? double.PositiveInfinity) + (Estimate(Offset) ?? 0);

    /// <summary>It has a count, which steps below it may compute as well.</summary>
    public bool IsFixed =>
        !WithTies && Limit is not null && !VolatilityCheck.IsVolatile(Limit) && (Offset is null || !VolatilityCheck.IsVolatile(Offset));

    private static double? Estimate(BoundExpression? count) => count switch
    {
        null or ConstantValue { Value.IsNull: true } => null,
        ConstantValue constant => Math.Max(constant.Value.Integer, 0),
        _ => CountDefault,
    };

    public Access Apply(Access input, IReadOnlyList<SortKey> order)
    {
        LimitNode node = new(IsFixed ? Tell(input.Node) : input.Node, Limit, Offset, WithTies ? order : []);
        Access limited = input.Then(node, rows: Math.Min(input.Rows, Rows));
        return Queries.Count == 0 ? limited : limited.After(new SubqueryNode(new SingleRowNode(), Queries));
    }

    /// <summary>Some steps do less if they know how many rows are wanted.</summary>
    private PlanNode Tell(PlanNode node) => StackGuard.Descend(node) switch
    {
        TableScanNode scan => scan.WithLimit(Limit, Offset) ?? node,
        LockRowsNode locking => locking.WithLimit(Limit, Offset),
        SortNode sort => sort.WithLimit(Limit, Offset),
        AdaptiveLookupNode lookup => lookup.WithDirect(Tell(lookup.Inputs[0]), IgnoresOrder),
        _ => node,
    };
}
