namespace ShardForge.Node.Purge;

/// <summary>The phases of a purge, in their order. The names are stored.</summary>
internal enum PurgePhase
{
    /// <summary>Tables lose their copies of deleted values. Then the rows of dropped tables are deleted, or marked for erasure.</summary>
    Sweeping,

    /// <summary>The shards erase the large ranges, once their history limits allow it.</summary>
    Erasing,

    /// <summary>Each node replaces its files.</summary>
    Rewriting,

    Done,
    Cancelled,
}
