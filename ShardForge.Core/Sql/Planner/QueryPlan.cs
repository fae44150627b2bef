using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>A planned query: the operator tree, and the expressions that compute the result columns from its rows.</summary>
/// <remarks><paramref name="IsCorrelated"/> is true if the query reads the row of an outer query.</remarks>
internal sealed record QueryPlan(PlanNode Node, IReadOnlyList<OutputColumn> Columns, bool IsCorrelated) : IRunnableQuery
{
    private const double RowsDefault = 100;

    // Pushed through layers of "select a + a as a", a condition doubles with each layer. It is not pushed down if it would grow by more
    // than this many nodes.
    public const int PushedGrowthMax = 1_000;

    public QueryPlan(QuerySource source, IReadOnlyList<OutputColumn> columns, bool isCorrelated)
        : this(source.Whole.Node, columns, isCorrelated) => Source = source;

    /// <summary>
    /// The bound query, which can be planned again with more conditions. Null in a copy that has a different <see cref="Node"/>.
    /// </summary>
    public QuerySource? Source
    {
        get => StackGuard.Descend(field)?.Whole.Node == Node ? field : null;
        private init;
    }

    /// <summary>Whether the query locks rows or calls volatile functions.</summary>
    public bool HasSideEffects { get; init; }

    public bool RunsStatementsOrWaits =>
        Node is not SequenceNode
        && Node.AndAllBelow().Any(static each => each is RoutineCallNode or SequenceNode or SessionCallNode or OrderedCallNode);

    public bool MayReadSettings => Node.MayReadSettings();

    public AccessPath Access =>
        Source?.Whole ?? new AccessPath(Node, Node.Estimate?.Rows ?? RowsDefault, Node.Estimate?.Cost ?? RowsDefault);

    /// <summary>Prunes the columns that the consumer does not read, so that subqueries which only those columns need do not run.</summary>
    public QueryPlan KeepOnly(PlanContext plan, Func<int, bool> isRead)
    {
        List<OutputColumn> kept = [.. Columns.Select((column, i) =>
            isRead(i) ? column : column with { Value = new ConstantValue(column.Value.Type, SqlValue.Null) })];
        if (HasSideEffects || Source?.WithColumns(kept) is not { } source || !plan.TryReplan())
            return this;
        PlanVerifier.VerifyRewrite(plan.Layout, this, source.Whole.Node, kept, []);
        return new QueryPlan(source, kept, IsCorrelated);
    }

    /// <summary>
    /// Pushes down the consumer's conditions that the query accepts, and returns the new plan with the remaining conditions.
    /// </summary>
    /// <remarks>
    /// <paramref name="valueOf"/> maps a slot of the consumer to the query's column expression, or to null for any other slot.
    /// </remarks>
    public (AccessPath Access, List<BoundExpression> Others) PushDown(
        PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal, Func<int, BoundExpression?> valueOf)
    {
        List<BoundExpression> pushed = [];
        List<BoundExpression> rest = [];
        foreach (BoundExpression condition in conditions)
        {
            if (Translate(condition, isCondition: true) is { } inner)
                pushed.AddRange(Conjunction.Split(inner));
            else
                rest.Add(condition);
        }

        SortKey[] order = [.. goal.Order
            .Select(key => Translate(key.Value, isCondition: false) is { } value ? key with { Value = value } : null).OfType<SortKey>()];
        goal = order.Length < goal.Order.Count ? RowGoal.All : rest.Count > 0 ? new RowGoal(order) : goal with { Order = order };
        if ((pushed.Count == 0 && goal.IsAll) || !plan.TryReplan() || Source?.PushDown(pushed, goal) is not { } narrowed)
            return (Access, [.. conditions]);
        PlanVerifier.VerifyRewrite(plan.Layout, this, narrowed.Node, Columns, pushed, plan.Subqueries.ConditionSubqueries);
        return (narrowed, rest);

        BoundExpression? Translate(BoundExpression outer, bool isCondition) => Source is { } source
            && SlotFinder.Replace(outer, valueOf) is { } inner && inner.Size <= (long)outer.Size + PushedGrowthMax
            && !VolatilityCheck.IsVolatile(inner) && source.Accepts(inner, isCondition) ? inner : null;
    }

    /// <summary>
    /// Returns the type modifiers of a query's columns. If only one branch of a UNION ALL can return rows, that branch determines them.
    /// </summary>
    public int[] FindModifiers(ConstantFoldingEffects constants)
    {
        QueryPlan[]? open = (Source as SetSource)?.FindBranches()
            ?.Where(branch => branch.Source?.IsKnownEmpty(constants) != true).Take(2).ToArray();
        return [.. (open is [var only] ? only : this).Columns.Select(column => constants.ModifierOf(column.Value))];
    }
}
