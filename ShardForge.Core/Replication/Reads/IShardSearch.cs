namespace ShardForge.Replication.Reads;

/// <summary>A pushdown program that finds the entries of its range through other keys of the shard, without a scan.</summary>
/// <remarks>A leader that cannot run it returns all entries of the range, as for any other program.</remarks>
internal interface ISearchPushdown : IScanPushdown
{
    /// <summary>All keys that the search may read. Each page waits for the writes in this range (R07).</summary>
    KeyRange Reach { get; }

    /// <summary>Starts a page at a key of the scanned range.</summary>
    IShardSearch BeginAt(ReadOnlySpan<byte> start);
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

    SearchProgress Step(IShardReader shard);
}

/// <summary>Reads one shard at a search's timestamp. A method returns false if it meets the lock of an undecided transaction.</summary>
internal interface IShardReader
{
    /// <summary>Adds the entries of a range to a result, until that is full.</summary>
    bool TryScan(KeyRange range, IScanResult result);

    bool TryGet(ReadOnlySpan<byte> key, out byte[]? value);
}
