using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>A bound GROUP BY clause: the grouping expressions and the grouping sets.</summary>
/// <remarks>
/// With grouping sets, an expression is NULL in the groups of the sets that omit it. Each grouping expression therefore has a slot, and the
/// same expression in the select list reads that slot.
/// </remarks>
internal sealed class GroupList
{
    private const int ArgumentsMax = 31;

    private readonly List<BoundExpression> _values = [];
    private readonly List<int> _slots = [];
    private readonly HashSet<int> _columns = [];

    public IReadOnlyList<BoundExpression> Values => _values;

    /// <summary>The slot of each grouping expression, if there are grouping sets. A plain column keeps its own slot.</summary>
    public IReadOnlyList<int> Slots => _slots;

    /// <summary>The grouping sets, as indexes into <see cref="Values"/>. Null for an ordinary GROUP BY.</summary>
    public IReadOnlyList<int[]>? Sets { get; private set; }

    /// <summary>The slot that holds the index of a row's grouping set.</summary>
    public int SetSlot { get; private set; } = -1;

    /// <summary>The volatile expressions of an ordinary GROUP BY.</summary>
    public PinnedKeys Pinned { get; } = new();

    /// <summary>The expressions that are in every grouping set.</summary>
    public List<BoundExpression> Common => Sets is null
        ? _values : [.. _values.Where((_, i) => Sets.All(set => set.Contains(i)))];

    /// <summary>Adds a grouping expression unless an equal expression exists, and returns its index.</summary>
    public int Add(BoundExpression value)
    {
        CollationDerivation.RequireDeterminate(value.Type, position: 0);
        bool isNewColumn = value is SlotValue { Subquery: null } column && _columns.Add(column.Slot);
        int index = isNewColumn ? -1 : _values.FindIndex(other => other.Matches(value));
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

    public void PinVolatile(RowLayout layout) => _values.ForEach(value => Pinned.Add(value, layout));

    /// <summary>Returns the slot in which a group has the value of an expression, or else the expression.</summary>
    public BoundExpression Replace(BoundExpression value)
    {
        if (value is SlotValue { Subquery: null })
            return value;
        if (Sets is null)
            return Pinned.Find(value) ?? value;
        int index = _values.FindIndex(other => other.Matches(value));
        return index < 0 ? value : _values[index] as SlotValue ?? new SlotValue(value.DeclaredType, value.Modifier, _slots[index]);
    }

    /// <summary>
    /// Binds <c>grouping(a, b)</c>. The result has a bit for each argument, which is set if the row's grouping set omits that argument.
    /// </summary>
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
            : new GroupingValue(SetSlot,
                [.. Sets.Select(set => indexes.Aggregate(0L, (mask, i) => (mask << 1) | (set.Contains(i) ? 0L : 1L)))]);
    }
}
