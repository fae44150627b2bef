namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>Finds the query level that an aggregate belongs to: the innermost query whose columns its arguments reference.</summary>
/// <remarks>
/// In <c>select … from a group by x having exists (select from b where b.n = sum(a.n))</c> the sum belongs to the outer query, and the
/// subquery sees its result. Create this object before binding the arguments.
/// </remarks>
internal sealed class AggregateLevel
{
    private readonly List<(Scope Scope, int ColumnUses, int ReferenceCount)> _before = [];

    public AggregateLevel(Scope scope)
    {
        for (Scope? each = scope; each is not null; each = each.Outer)
            _before.Add((each, each.ColumnUses, each.InnerReferences.Count));
    }

    /// <summary>If the aggregate belongs to an outer query, discards the outer references that binding its arguments recorded.</summary>
    /// <returns>The scope of that outer query, or null if the aggregate belongs to the query in which it is written.</returns>
    public Scope? TakeOuter()
    {
        int level = _before.FindIndex(static each => each.Scope.ColumnUses > each.ColumnUses);
        if (level <= 0)
            return null;
        foreach ((Scope scope, _, int count) in _before)
            scope.InnerReferences.RemoveRange(count, scope.InnerReferences.Count - count);
        return _before[level].Scope;
    }
}
