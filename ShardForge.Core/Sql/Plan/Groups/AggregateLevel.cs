namespace ShardForge.Sql.Plan.Groups;

/// <summary>Finds the query that an aggregate belongs to: the innermost one whose columns its arguments name.</summary>
/// <remarks>In <c>select … from a group by x having exists (select from b where b.n = sum(a.n))</c> the sum is one of the outer query, and
/// the inner one sees its result. Made before the arguments are bound.</remarks>
internal sealed class AggregateLevel
{
    private readonly List<(Scope Scope, int ColumnUses, int ReferenceCount)> _before = [];

    public AggregateLevel(Scope scope)
    {
        for (Scope? each = scope; each is not null; each = each.Outer)
            _before.Add((each, each.ColumnUses, each.InnerReferences.Count));
    }

    /// <summary>Where it is a query around the aggregate's own, what the arguments have read of outer queries is forgotten.</summary>
    /// <returns>Null: it is the aggregate's own.</returns>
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
