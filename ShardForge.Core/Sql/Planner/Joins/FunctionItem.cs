using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A function call in FROM, or several with ROWS FROM. <paramref name="inner"/> are the subqueries in the arguments.</summary>
internal sealed class FunctionItem(PlanNode node, ScopeTable names, IReadOnlyList<SetReturningCall> calls, IReadOnlyList<Subquery> inner)
    : JoinItem
{
    private const double RowsDefault = 50;

    private readonly double _rows = calls.Max(static call => call switch
    {
        { Name: "generate_series", Arguments: [ConstantValue { Type.Format: IntegerFormat } first, ConstantValue last] } =>
            Math.Max((double)last.Value.Integer - first.Value.Integer + 1, 1),
        { GivesOneRow: true } => 1,
        _ => RowsDefault,
    });

    private BoundExpression[] _follows = [];

    private IEnumerable<BoundExpression> Arguments => calls.SelectMany(static call => call.Arguments);

    private bool GivesOneRow => calls.All(static call => call.GivesOneRow);

    public override IReadOnlyList<ScopeTable> Tables { get; } = [names];

    public override IEnumerable<int> References => SlotFinder.All(Arguments.Concat(inner.SelectMany(static query => query.Inputs)))
        .Except(inner.Select(static query => query.Slot)).Concat(SlotFinder.All(_follows));

    public override bool IsCorrelated => References.Any() || inner.Any(static query => query.Query.IsCorrelated);

    public override bool HasSideEffects => Arguments.Any(VolatilityCheck.IsVolatile) || inner.Any(static query => query.HasSideEffects);

    /// <summary>Makes the calls run from left to right, if FROM has only functions with side effects that give one row each.</summary>
    /// <remarks>In <c>from set_config(…) a, bill() b</c>, a hash join would run the bill first, so it becomes lateral.</remarks>
    public static void KeepOrder(List<JoinItem> items)
    {
        if (!items.TrueForAll(static item => item is FunctionItem))
            return;
        foreach ((FunctionItem left, FunctionItem right) in items.Cast<FunctionItem>().Zip(items.Skip(1).Cast<FunctionItem>()))
        {
            if (left is not { GivesOneRow: true, HasSideEffects: true, Tables: [{ Columns: [var column, ..] }] })
                return;
            right._follows = [column.Read(table: null)];
        }
    }

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        AccessPath access = new(node, _rows, _rows);
        if (inner.Count > 0)
            access = access.After(new SubqueryNode(new SingleRowNode(), inner));
        return access.Filter(conditions, new Selectivity(plan, [this]).Of(conditions));
    }

    public override ColumnEstimate? Describe(PlanContext plan, int slot) => new(_rows, _rows);
}
