namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>A common table expression (CTE) as a scope knows it by its name.</summary>
internal interface ICteName
{
    bool IsCorrelated { get; }

    /// <summary>Plans the CTE if that has not happened yet. The position is that of the reference, for errors.</summary>
    void Prepare(int position);
}
