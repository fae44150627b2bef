namespace ShardForge.Replication.Reads;

/// <summary>Receives the entries of many short ranges that are read together, one shard after the other.</summary>
internal interface IRangesResult
{
    /// <summary>Returns whether more entries of the range with this index are wanted.</summary>
    bool Wants(int range);

    /// <summary>Adds an entry. The spans are valid only during the call.</summary>
    void Add(int range, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);
}
