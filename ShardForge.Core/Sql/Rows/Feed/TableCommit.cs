using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>What a commit has done to a table that a feed follows before or after it.</summary>
internal enum TableEffect
{
    /// <summary>It has the same storage as before.</summary>
    Kept,

    /// <summary>It has existed with the same storage, but was not followed.</summary>
    Entered,

    /// <summary>It was dropped, or is not followed any more.</summary>
    Left,

    Created,

    Truncated,

    /// <summary>It has new storage with the same columns and values.</summary>
    Moved,

    /// <summary>It has new storage, in which columns or values may differ.</summary>
    Rewritten,

    /// <summary>It has new storage, and the journal tells all that has happened to it. Only for a feed that reads journals.</summary>
    Journaled,
}

/// <summary>A table across one commit. For one that comes or goes, <paramref name="Before"/> may equal <paramref name="After"/>.</summary>
internal sealed record TableCommit(TableEffect Effect, Table Before, Table After)
{
    /// <summary>Whether the commit's transaction has both given the table new storage with its rows, and written to it.</summary>
    public bool IsRewrittenAndWritten { get; init; }

    public bool RestartsIdentity { get; init; }

    /// <summary>Reads the changes that no journal lists, again for each call. It is null if they cannot be told from a rewrite.</summary>
    public Func<IAsyncEnumerable<RowDelta[]>>? Read { get; init; }
}
