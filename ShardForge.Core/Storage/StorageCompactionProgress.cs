namespace ShardForge.Storage;

/// <summary>The progress of a manual compaction.</summary>
/// <param name="BytesDone">The SSTable bytes compacted so far.</param>
/// <param name="BytesTotal">The estimated total bytes to compact. Equals <paramref name="BytesDone"/> in the last report.</param>
public readonly record struct StorageCompactionProgress(long BytesDone, long BytesTotal);
