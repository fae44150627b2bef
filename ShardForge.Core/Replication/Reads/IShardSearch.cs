namespace ShardForge.Replication.Reads;

/// <summary>A pushdown program that finds the entries of its range through other keys of the shard, without a scan.</summary>
/// <remarks>A leader that cannot run it returns all entries of the range, as for any other program.</remarks>
internal interface ISearchPushdown : IScanPushdown
{
    /// <summary>All keys that the search may read. Each page waits for the writes in this range (R07).</summary>
    KeyRange Reach { get; }

    /// <summary>Starts a page at a key of the scanned range.</summary>
    /// <param name="shard">An object that is the same for two pages only if they read the same slots.</param>
    /// <param name="start">The key.</param>
    IShardSearch BeginAt(object shard, ReadOnlySpan<byte> start);
}

internal enum SearchProgress
{
    /// <summary>The page goes on with another step.</summary>
    Running,

    /// <summary>A read has met the lock of an undecided transaction.</summary>
    Blocked,

    PageFull,

    /// <summary>The shard has no further entries.</summary>
    Done,
}

/// <summary>One page of a search. It holds no engine state between steps, so it can pause after each.</summary>
internal interface IShardSearch
{
    IScanResult Result { get; }

    bool HasResult { get; }

    /// <summary>The key at which the next page would start.</summary>
    ReadOnlySpan<byte> Position { get; }

    SearchProgress Step(SearchReader shard);
}

/// <summary>The result of a scan that runs to the end of a prefix, and needs only the bytes of each key that follow it.</summary>
internal interface IPrefixResult : IScanResult
{
    ReadOnlySpan<byte> Prefix { get; }

    /// <summary>Adds the next entry, whose key is given without the prefix. Returns false if the result is full now.</summary>
    bool AddRest(ReadOnlySpan<byte> rest, ReadOnlySpan<byte> value);
}
