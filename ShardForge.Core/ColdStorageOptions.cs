using ShardForge.Backup;

namespace ShardForge;

/// <summary>Moves a node's old SSTables to an object store, and reads them from there through a cache on the local disk.</summary>
/// <remarks>
/// Only the default storage engine can do this. Each node has its own objects, and several nodes can share a store. See
/// <c>docs/cold-storage.md</c>.
/// </remarks>
/// <example><code>ColdStorage = new ColdStorageOptions { Store = store, After = TimeSpan.FromDays(7) }</code></example>
public sealed record ColdStorageOptions
{
    /// <summary>The store, such as S3 or Azure Blob Storage. The node does not dispose of it. Give this or <see cref="Folder"/>.</summary>
    public IObjectStore? Store { get; init; }

    /// <summary>The full path of a folder to use as the store, such as a network share or a larger and slower disk.</summary>
    public string? Folder { get; init; }

    /// <summary>
    /// The address of <see cref="Store"/>, such as <c>s3://bucket/prefix</c> or <c>azure://container/prefix</c>, for a settings file.
    /// <c>shardforge serve</c> opens it, and an application calls <c>OpenColdStore</c> on its configuration.
    /// </summary>
    public string? Address { get; init; }

    /// <summary>How long ago an SSTable must have been written for it to be moved. Reads do not count. Default 7 days.</summary>
    public TimeSpan After { get; init; } = TimeSpan.FromDays(7);

    /// <summary>The largest size in bytes of the cache in the data directory, or 0 for no cache. Default 4 GiB.</summary>
    public long CacheBytes { get; init; } = 4L << 30;

    /// <summary>
    /// Whether to move all cold SSTables back to the local disk, and none to the store, so that the option can be removed. Default false.
    /// </summary>
    public bool BringBack { get; init; }

    /// <summary>Describes what is wrong with the options, or returns null.</summary>
    internal string? FindError() =>
        Address is not null && Folder is not null ? "has both Folder and Address"
        : Address is not null && Store is null ? "has an Address that was not opened: call OpenColdStore on the configuration"
        : Folder is null == Store is null ? "needs either Folder or Store"
        : Folder is not null && !Path.IsPathFullyQualified(Folder) ? $"has the folder '{Folder}', which is not a full path"
        : After < TimeSpan.Zero ? $"has a negative After of {After}"
        : CacheBytes < 0 ? $"has negative CacheBytes of {CacheBytes:N0}" : null;
}
