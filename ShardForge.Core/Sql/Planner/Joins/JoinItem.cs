using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Sources;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>An item of the FROM clause that the join planner treats as a unit: a table, a subquery, a function or a nested join.</summary>
internal abstract class JoinItem
{
    /// <summary>The tables that the item brings into scope. The item fills the slots of their columns.</summary>
    public abstract IReadOnlyList<ScopeTable> Tables { get; }

    /// <summary>The inputs of the item, if it is a join.</summary>
    public virtual IReadOnlyList<JoinItem> Parts => [];

    /// <summary>The join conditions between the <see cref="Parts"/>.</summary>
    protected virtual IEnumerable<BoundExpression> Conditions => [];

    /// <summary>The slots of sibling items that this item reads (LATERAL references). Those items must be joined first.</summary>
    public virtual IEnumerable<int> References => Parts.SelectMany(static part => part.References).Where(slot => !Owns(slot));

    /// <summary>Whether the item's rows may depend on the outer row, so that they cannot be cached for another outer row.</summary>
    public virtual bool IsCorrelated => Parts.Any(static part => part.IsCorrelated) || !Conditions.All(IsOwn);

    /// <summary>
    /// Whether the item locks rows or calls volatile functions. Such an item must not be rerun for each row that it is joined with.
    /// </summary>
    public virtual bool HasSideEffects => Parts.Any(static part => part.HasSideEffects) || Conditions.Any(VolatilityCheck.IsVolatile);

    /// <summary>
    /// Plans the item. <paramref name="conditions"/> read only this item and the relations already joined, and the returned plan enforces
    /// all of them.
    /// </summary>
    public abstract AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal);

    /// <summary>Returns estimates for the item's column in <paramref name="slot"/>, or null if there are none.</summary>
    public virtual ColumnEstimate? Describe(PlanContext plan, int slot) =>
        Parts.FirstOrDefault(part => part.Owns(slot))?.Describe(plan, slot);

    /// <summary>Returns estimates for an expression over the item's columns, if an index has it.</summary>
    public virtual ColumnEstimate? Describe(PlanContext plan, BoundExpression value) =>
        Parts.FirstOrDefault(part => part.IsOwn(value))?.Describe(plan, value);

    /// <summary>See <see cref="QuerySource.IsKnownEmpty"/>.</summary>
    public virtual bool IsKnownEmpty(ConstantFoldingEffects constants) => false;

    public virtual bool Owns(int slot)
    {
        for (int i = 0; i < Tables.Count; i++)
        {
            if (Tables[i].FindSlot(slot) >= 0)
                return true;
        }

        return false;
    }

    /// <summary>Returns whether an expression reads only this item's slots.</summary>
    public bool IsOwn(BoundExpression expression) => !SlotFinder.Any(expression, slot => !Owns(slot));
}
