using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>The bound clauses of a SELECT that apply after FROM and WHERE.</summary>
internal sealed record SelectOutput(List<OutputColumn> Columns, GroupList? Groups, BoundExpression? Having, List<SortKey> Order,
    List<BoundExpression> DistinctOn, AggregateList Aggregates, WindowList Windows, SetReturningCallList Functions)
{
    /// <summary>The set-returning functions that run before grouping, as in <c>select unnest(tags), count(*) ... group by 1</c>.</summary>
    public required SetReturningCallList GroupedFunctions { get; init; }

    /// <summary>Whether stable columns are computed before the sort, because each input row may have changed a setting.</summary>
    public bool PrecedesSort { get; init; }

    /// <summary>The number of keys in ORDER BY. Those of DISTINCT ON follow them in <see cref="Order"/>.</summary>
    public int WrittenKeyCount { get; } = Order.Count;

    public bool IsGrouped => Groups is not null || Having is not null || Aggregates.Calls.Count > 0;

    /// <summary>
    /// Whether each input row immediately produces one output row: there is no grouping, window function or set-returning function.
    /// </summary>
    public bool Streams => !IsGrouped && Windows.Calls.Count == 0 && Functions.IsEmpty;

    /// <summary>The expressions that must have a single value for each group if the query is grouped.</summary>
    public IEnumerable<BoundExpression> Values =>
        [.. Columns.Select(static column => column.Value), .. Order.Select(static key => key.Value), .. DistinctOn,
            .. Having is null ? [] : new[] { Having }, .. Windows.Values, .. Functions.Arguments, .. Aggregates.DirectArguments];

    /// <summary>Stores volatile columns and keys in slots, so that ORDER BY, DISTINCT and every consumer see the same value.</summary>
    public List<(BoundExpression Value, int Slot)> PinVolatileColumns(RowLayout layout)
    {
        List<(BoundExpression, int)> pinned = [];

        // In "select current_user, set_config('role', …)", the first column has to be computed before the second.
        int lastChange = Columns.FindLastIndex(static column => VolatilityCheck.MayChangeSettings(column.Value));
        for (int i = 0; i < Columns.Count; i++)
        {
            if (VolatilityCheck.IsVolatile(Columns[i].Value) || (i < lastChange && Columns[i].Value is not (ConstantValue or SlotValue))
                || (PrecedesSort && !VolatilityCheck.IsImmutable(Columns[i].Value)))
                Columns[i] = Columns[i] with { Value = Pin(Columns[i].Value) };
        }

        while (Order.Select(static each => each.Value).Concat(DistinctOn).FirstOrDefault(VolatilityCheck.IsVolatile) is { } key)
            Pin(key);
        return pinned;

        SlotValue Pin(BoundExpression value)
        {
            SlotValue place = new(value.DeclaredType, value.Modifier, layout.Allocate());
            pinned.Add((value, place.Slot));
            for (int k = 0; k < Order.Count; k++)
                Order[k] = Order[k].Value == value ? Order[k] with { Value = place } : Order[k];
            for (int k = 0; k < DistinctOn.Count; k++)
                DistinctOn[k] = DistinctOn[k] == value ? place : DistinctOn[k];
            return place;
        }
    }
}
