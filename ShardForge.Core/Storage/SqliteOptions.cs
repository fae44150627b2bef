namespace ShardForge.Storage;

/// <summary>Settings of the SQLite engine (<see cref="StorageEngines.Sqlite"/>).</summary>
public sealed record SqliteOptions
{
    internal const int DefaultPageCacheBytes = 4 * 1024 * 1024;

    /// <summary>
    /// The page cache size of each connection, in bytes. Default 4 MiB. The engine has one write connection, plus one connection for each
    /// concurrent read. In a node with a memory budget, the default shrinks so that all connections fit into the block cache's share.
    /// </summary>
    public int PageCacheBytes { get; init; } = DefaultPageCacheBytes;

    /// <summary>
    /// The maximum number of concurrent reads, snapshots and iterators, each of which holds a connection. Exceeding it throws
    /// <see cref="OverloadedException"/>. Default 512.
    /// </summary>
    public int ReadersMax { get; init; } = 512;

    /// <summary>
    /// Databases up to this size, in bytes, are fully verified when opened: the structure and every row's checksum. Rows are always
    /// verified when read. Default 64 MiB; 0 turns the check at open off.
    /// </summary>
    public long VerifyOnOpenBytesMax { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// The maximum size of the database file, in bytes. Writes beyond it fail with a transient error, as on a full disk. The default is
    /// SQLite's own limit, 17,592,186,040,320.
    /// </summary>
    public long DatabaseBytesMax { get; init; } = 4096L * 4_294_967_294;
}
