using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Groups;

namespace ShardForge.Sql.Plan.Sources;

/// <summary>What a SELECT makes of the rows that it has found.</summary>
internal sealed record SelectOutput(List<OutputColumn> Columns, GroupList? Groups, BoundExpression? Having, List<SortKey> Order,
    List<BoundExpression> DistinctOn, AggregateList Aggregates, WindowList Windows, SetCallList Functions)
{
    public bool IsGrouped => Groups is not null || Having is not null || Aggregates.Calls.Count > 0;

    /// <summary>Each row that is found gives one row, at once.</summary>
    public bool Streams => !IsGrouped && Windows.Calls.Count == 0 && Functions.IsEmpty;

    /// <summary>In a grouped query they must be the same for a whole group.</summary>
    public IEnumerable<BoundExpression> Values =>
        [.. Columns.Select(static column => column.Value), .. Order.Select(static key => key.Value), .. DistinctOn,
            .. Having is null ? [] : new[] { Having }, .. Windows.Values, .. Functions.Arguments, .. Aggregates.DirectArguments];

    /// <summary>Gives volatile columns places of the row, so that order, DISTINCT and every reader see one value.</summary>
    public List<(BoundExpression Value, int Slot)> PinVolatileColumns(RowLayout layout)
    {
        List<(BoundExpression, int)> pinned = [];
        for (int i = 0; i < Columns.Count; i++)
        {
            BoundExpression value = Columns[i].Value;
            if (!VolatilityCheck.IsVolatile(value))
                continue;
            SlotValue place = new(value.DeclaredType, value.Modifier, layout.Allocate());
            pinned.Add((value, place.Slot));
            Columns[i] = Columns[i] with { Value = place };
            for (int k = 0; k < Order.Count; k++)
                Order[k] = Order[k].Value == value ? Order[k] with { Value = place } : Order[k];
            for (int k = 0; k < DistinctOn.Count; k++)
                DistinctOn[k] = DistinctOn[k] == value ? place : DistinctOn[k];
        }

        return pinned;
    }
}
