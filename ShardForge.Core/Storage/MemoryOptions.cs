namespace ShardForge.Storage;

/// <summary>Settings of the in-memory engine (<see cref="StorageEngines.InMemory"/>).</summary>
public sealed record MemoryOptions
{
    /// <summary>
    /// The size, in bytes, at which the redo log is replaced by a full image of the data. Applies to a standalone engine with a directory.
    /// Default 64 MiB; values above 2 GiB are treated as 2 GiB.
    /// </summary>
    public long RedoLogBytesMax { get; init; } = 64L * 1024 * 1024;
}
