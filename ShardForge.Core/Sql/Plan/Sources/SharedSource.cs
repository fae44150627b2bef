using ShardForge.Sql.Execution.CommonTables;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan.Sources;

/// <summary>A query of WITH without side effects. A reader gets a plan of its own if that saves work; one of several, most of it.</summary>
internal sealed class SharedSource(QuerySource query, SharedRowsNode shared) : QuerySource
{
    // Where each CTE reads the one before twice, plans of their own double the work with each level.
    private const int CopiedHeightMax = 24;

    public override Access Whole { get; } = query.Whole.Then(shared);

    private QuerySource Query => StackGuard.Descend(query);

    public override bool IsPlain => Query.IsPlain && shared.ReaderCount == 1;

    public override bool FiltersOneTable => IsPlain && Query.FiltersOneTable;

    public override bool IsKnownEmpty(ConstantChoices constants) => shared.ReaderCount == 1 && Query.IsKnownEmpty(constants);

    public override bool Accepts(BoundExpression expression) => Query.Accepts(expression);

    public override Access? Narrow(IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        Query.Narrow(conditions, goal) is { } own && own.Cost < Whole.Cost / Math.Min(shared.ReaderCount, 2)
            && (shared.ReaderCount == 1 || own.Node.Height <= CopiedHeightMax) ? own : null;

    public override ColumnEstimate? Describe(BoundExpression column) => Query.Describe(column);
}
