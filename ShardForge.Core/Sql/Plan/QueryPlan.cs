using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;
using ShardForge.Sql.Plan.Sources;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>A column of a result.</summary>
internal sealed record OutputColumn(string Name, BoundExpression Value);

/// <summary>How a query is run, and what each of its rows is read as.</summary>
/// <remarks><paramref name="IsCorrelated"/>: it looks at the row of a query around it.</remarks>
internal sealed record QueryPlan(PlanNode Node, IReadOnlyList<OutputColumn> Columns, bool IsCorrelated)
{
    private const double RowsDefault = 100;

    // Pushed through layers of "select a + a as a", a condition doubles with each layer. It stays outside once it grows by more nodes.
    private const int PushedGrowthMax = 1_000;

    public QueryPlan(QuerySource source, IReadOnlyList<OutputColumn> columns, bool isCorrelated)
        : this(source.Whole.Node, columns, isCorrelated) => Source = source;

    /// <summary>Plans it again with more conditions. A copy with another <see cref="Node"/> has none.</summary>
    public QuerySource? Source
    {
        get => StackGuard.Descend(field)?.Whole.Node == Node ? field : null;
        private init;
    }

    /// <summary>It locks rows or calls volatile functions.</summary>
    public bool HasSideEffects { get; init; }

    public Access Access => Source?.Whole ?? new Access(Node, Node.Estimate?.Rows ?? RowsDefault, Node.Estimate?.Cost ?? RowsDefault);

    /// <summary>For a reader who looks at some columns only: inner queries that the others would need do not run.</summary>
    public QueryPlan KeepOnly(PlanContext plan, Func<int, bool> isRead)
    {
        List<OutputColumn> kept = [.. Columns.Select((column, i) =>
            isRead(i) ? column : column with { Value = new ConstantValue(column.Value.Type, SqlValue.Null) })];
        return !HasSideEffects && Source?.Showing(kept) is { } source && plan.TryReplan() ? new QueryPlan(source, kept, IsCorrelated) : this;
    }

    /// <summary>Pushes as many conditions of a reader into the query as it accepts, and gives the others back.</summary>
    /// <remarks><paramref name="valueOf"/>: the column of the query that the reader has in a place; null: none.</remarks>
    public (Access Access, List<BoundExpression> Others) Narrow(
        PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal, Func<int, BoundExpression?> valueOf)
    {
        List<BoundExpression> pushed = [];
        List<BoundExpression> rest = [];
        foreach (BoundExpression condition in conditions)
        {
            if (Translate(condition) is { } inner)
                pushed.AddRange(Conjunction.Split(inner));
            else
                rest.Add(condition);
        }

        SortKey[] order = [.. goal.Order.Select(key => Translate(key.Value) is { } value ? key with { Value = value } : null)
            .OfType<SortKey>()];
        goal = order.Length < goal.Order.Count ? RowGoal.All : rest.Count > 0 ? new RowGoal(order) : goal with { Order = order };
        return (pushed.Count > 0 || !goal.IsAll) && plan.TryReplan() && Source?.Narrow(pushed, goal) is { } narrowed
            ? (narrowed, rest) : (Access, [.. conditions]);

        BoundExpression? Translate(BoundExpression outer) => Source is { } source && SlotFinder.Replace(outer, valueOf) is { } inner
            && inner.Size <= (long)outer.Size + PushedGrowthMax
            && !VolatilityCheck.IsVolatile(inner) && source.Accepts(inner) ? inner : null;
    }
}
