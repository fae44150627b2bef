using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Something behind FROM that takes part in a join as a whole.</summary>
internal abstract class JoinItem
{
    /// <summary>The names that it brings, and so the places of the row that it fills.</summary>
    public abstract IReadOnlyList<ScopeTable> Tables { get; }

    /// <summary>The items that it is a join of.</summary>
    public virtual IReadOnlyList<JoinItem> Parts => [];

    /// <summary>The conditions between its <see cref="Parts"/>.</summary>
    protected virtual IEnumerable<BoundExpression> Conditions => [];

    /// <summary>Places of items beside it that it reads (LATERAL). Those items must be joined before it.</summary>
    public virtual IEnumerable<int> References => Parts.SelectMany(static part => part.References).Where(slot => !Owns(slot));

    /// <summary>Its rows may depend on the row that it is given, so they cannot be kept for another one.</summary>
    public virtual bool IsCorrelated => Parts.Any(static part => part.IsCorrelated) || !Conditions.All(IsOwn);

    /// <summary>It locks rows or calls volatile functions, so it must not run once for each row that it is joined with.</summary>
    public virtual bool HasSideEffects => Parts.Any(static part => part.HasSideEffects) || Conditions.Any(VolatilityCheck.IsVolatile);

    /// <summary><paramref name="conditions"/>: those that only need it and what is joined already. The step sees to all of them.</summary>
    public abstract Access Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal);

    /// <summary><paramref name="slot"/>: one of its own.</summary>
    public virtual ColumnEstimate? Describe(PlanContext plan, int slot) =>
        Parts.FirstOrDefault(part => part.Owns(slot))?.Describe(plan, slot);

    /// <summary>See <see cref="Sources.QuerySource.IsKnownEmpty"/>.</summary>
    public virtual bool IsKnownEmpty(ConstantChoices constants) => false;

    public virtual bool Owns(int slot)
    {
        for (int i = 0; i < Tables.Count; i++)
        {
            if (Tables[i].FindSlot(slot) >= 0)
                return true;
        }

        return false;
    }

    /// <summary>The expression reads no other places than its own.</summary>
    public bool IsOwn(BoundExpression expression) => !SlotFinder.Any(expression, slot => !Owns(slot));
}
