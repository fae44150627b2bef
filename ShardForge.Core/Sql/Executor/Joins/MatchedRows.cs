namespace ShardForge.Sql.Executor.Joins;

/// <summary>Which pairs of matching rows a join returns. Whether it also returns unmatched rows is a separate choice.</summary>
internal enum MatchedRows
{
    /// <summary>Every pair, as in an inner or outer join.</summary>
    All,

    /// <summary>The first pair of each outer or probe row. This is a semi-join.</summary>
    First,

    /// <summary>The first pair of each row in the hash table. This is a semi-join with its sides swapped.</summary>
    FirstOfBuild,

    /// <summary>No pair. A join that returns only unmatched rows is an anti-join.</summary>
    None,
}
