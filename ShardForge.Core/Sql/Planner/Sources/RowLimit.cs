using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>A bound LIMIT and OFFSET. <paramref name="Queries"/> are the subqueries in their expressions.</summary>
internal sealed record RowLimit(BoundExpression? Limit, BoundExpression? Offset, bool WithTies, IReadOnlyList<Subquery> Queries)
{
    // The assumed value of a count that is not known: a typical page size.
    private const double CountDefault = 50;

    public static RowLimit One { get; } = new(new ConstantValue(SqlTypes.Int8, SqlValue.From(1L)), Offset: null, WithTies: false, [])
    {
        Rows = 1,
    };

    /// <summary>A limit of one row in any order, for an existence test.</summary>
    public static RowLimit Any { get; } = One with { IgnoresOrder = true };

    private bool IgnoresOrder { get; init; }

    /// <summary>The estimated number of input rows read, including the offset.</summary>
    public required double Rows { get; init; }

    /// <summary>Whether there is a non-volatile limit without WITH TIES, which lower operators may therefore evaluate too.</summary>
    public bool IsFixed =>
        !WithTies && Limit is not null && !VolatilityCheck.IsVolatile(Limit) && (Offset is null || !VolatilityCheck.IsVolatile(Offset));

    public static double EstimateRows(KnownValues known, BoundExpression? limit, BoundExpression? offset)
    {
        if (limit is null)
            return double.PositiveInfinity;
        BoundExpression[] counts = offset is null ? [limit] : [limit, offset];
        double? rows = known.Estimate(typeof(RowLimit), [.. counts.Where(known.Include)], known.Include(limit) ? OfLimit : Sum);
        return (rows ?? 0) + (CountDefault * counts.Count(count => rows is null || !known.Include(count)));

        static double OfLimit(SqlValue[] values) => values[0].IsNull ? double.PositiveInfinity : Sum(values);

        static double Sum(SqlValue[] values) => values.Sum(static value => Math.Max((double)value.Integer, 0));
    }

    public AccessPath Apply(AccessPath input, IReadOnlyList<SortKey> order, bool givesSkipped = false)
    {
        LimitNode node = new(IsFixed ? PushDown(input.Node) : input.Node, Limit, Offset, WithTies ? order : [])
        {
            GivesSkipped = givesSkipped,
        };
        AccessPath limited = input.Then(node, rows: Math.Min(input.Rows, Rows));
        return Queries.Count == 0 ? limited : limited.After(new SubqueryNode(new SingleRowNode(), Queries));
    }

    /// <summary>Pushes the limit down into operators that can do less work when they know how many rows are needed.</summary>
    public PlanNode PushDown(PlanNode node) => StackGuard.Descend(node) switch
    {
        TableScanNode scan => scan.WithLimit(Limit, Offset),
        LockRowsNode locking => locking.WithLimit(Limit, Offset),
        SortNode sort => sort.WithLimit(Limit, Offset),
        IncrementalSortNode sort => sort.WithLimit(Limit, Offset),
        AdaptiveLookupNode lookup => lookup.WithDirect(PushDown(lookup.Inputs[0]), IgnoresOrder),
        _ => node,
    };
}
