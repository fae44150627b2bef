namespace ShardForge.Sql.Rows.Feed;

/// <summary>What a transaction's journal gets of the changes of a table.</summary>
internal enum JournalMode
{
    None,

    /// <summary>The new rows, and the keys of the old ones.</summary>
    Keys,

    /// <summary>The old rows too, because subscribers do not find them by their stored key.</summary>
    OldRows,
}
