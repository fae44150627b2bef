using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Groups;

/// <summary>What GROUP BY says.</summary>
/// <remarks>With grouping sets a value is NULL in the groups of sets that leave it out. So each value has a place of the row, and an
/// expression that is written in the select list again reads that place.</remarks>
internal sealed class GroupList
{
    private const int ArgumentsMax = 31;

    private readonly List<BoundExpression> _values = [];
    private readonly List<int> _slots = [];

    public IReadOnlyList<BoundExpression> Values => _values;

    /// <summary>Where the value of a group goes; of a column its own place.</summary>
    public IReadOnlyList<int> Slots => _slots;

    /// <summary>By their numbers in <see cref="Values"/>; null: one group for all values together.</summary>
    public IReadOnlyList<int[]>? Sets { get; private set; }

    /// <summary>Has the number of the set that a row belongs to.</summary>
    public int SetSlot { get; private set; } = -1;

    /// <summary>Values that no set leaves out.</summary>
    public List<BoundExpression> Common => Sets is null
        ? _values : [.. _values.Where((_, i) => Sets.All(set => set.Contains(i)))];

    /// <returns>Its number. The same value again is no other one.</returns>
    public int Add(BoundExpression value)
    {
        int index = _values.FindIndex(other => other.Matches(value));
        if (index >= 0)
            return index;
        _values.Add(value);
        return _values.Count - 1;
    }

    public void Divide(IReadOnlyList<int[]> sets, RowLayout layout)
    {
        Sets = sets;
        SetSlot = layout.Allocate();
        foreach (BoundExpression value in _values)
            _slots.Add(value is SlotValue slot ? slot.Slot : layout.Allocate());
    }

    public BoundExpression Replace(BoundExpression value)
    {
        if (Sets is null || value is SlotValue { Subquery: null })
            return value;
        int index = _values.FindIndex(other => other.Matches(value));
        return index < 0 ? value : _values[index] as SlotValue ?? new SlotValue(value.Type, value.Modifier, _slots[index]);
    }

    /// <summary><c>grouping(a, b)</c>: a bit for each argument, set where the row's set leaves it out.</summary>
    public BoundExpression BindGrouping(GroupingCall call, IReadOnlyList<BoundExpression> arguments)
    {
        if (arguments.Count > ArgumentsMax)
            throw new SqlException(SqlState.TooManyArguments, "GROUPING must have fewer than 32 arguments", call.Position);
        int[] indexes = [.. arguments.Select(argument => _values.FindIndex(value => value.Matches(argument)))];
        int unknown = Array.IndexOf(indexes, -1);
        if (unknown >= 0)
        {
            throw new SqlException(SqlState.GroupingError,
                "arguments to GROUPING must be grouping expressions of the associated query level", call.Arguments[unknown].Position);
        }

        return Sets is null
            ? new ConstantValue(SqlTypes.Int4, SqlValue.From(0L))
            : new GroupingValue(SetSlot, [.. Sets.Select(set => indexes.Aggregate(0L, (mask, i) => (mask << 1) | (set.Contains(i) ? 0L : 1L)))]);
    }
}
