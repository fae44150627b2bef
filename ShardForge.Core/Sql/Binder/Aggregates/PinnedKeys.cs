using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>The volatile keys of GROUP BY or of windows. Each is computed once for a row, and then read from its slot.</summary>
internal sealed class PinnedKeys
{
    public List<BoundExpression> Values { get; } = [];

    public List<SlotValue> Slots { get; } = [];

    public bool Owns(int slot) => Slots.Exists(each => each.Slot == slot);

    /// <summary>Returns the slot that holds an expression, or null.</summary>
    public SlotValue? Find(BoundExpression value) => Values.FindIndex(value.Matches) is >= 0 and int index ? Slots[index] : null;

    /// <summary>Returns a new slot for a volatile key, and any other key as it is.</summary>
    public BoundExpression Add(BoundExpression key, RowLayout layout)
    {
        if (!VolatilityCheck.MayDiffer(key))
            return key;
        Values.Add(key);
        Slots.Add(new SlotValue(key.DeclaredType, key.Modifier, layout.Allocate()));
        return Slots[^1];
    }
}
