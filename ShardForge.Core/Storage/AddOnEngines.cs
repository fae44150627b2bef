using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>Finds the engine of the package <c>ShardForge.RocksDb</c>, which settings files and data directories only name.</summary>
internal static class AddOnEngines
{
    public const string RocksDbName = "rocksdb";

    /// <summary>Returns the RocksDB engine with its default options, or null if the application does not have the package.</summary>
    /// <remarks>The type's name is a constant, so trimming and Native AOT keep the type if the package is there.</remarks>
    public static IAddOnEngineFactory? FindRocksDb() =>
        Type.GetType("ShardForge.RocksDb.RocksDbEngineFactory, ShardForge.RocksDb", throwOnError: false) is { } type
            ? (IAddOnEngineFactory?)Activator.CreateInstance(type)
            : null;

    /// <summary>Returns the RocksDB engine, to read a directory that it wrote.</summary>
    /// <exception cref="ConfigurationException">The application does not have the package.</exception>
    public static IAddOnEngineFactory RocksDbFor(string directory) => FindRocksDb() ?? throw new ConfigurationException("StorageEngine",
        $"{directory} was written by the engine '{RocksDbName}'. Reading it needs the package ShardForge.RocksDb. Nothing was changed.");
}

/// <summary>The factory of an engine that opens its own files, with what the offline tools need from it.</summary>
internal interface IAddOnEngineFactory : IStorageEngineFactory, IStoredFormat
{
    /// <summary>A factory whose engines start from a directory's data but never change it. Their writes are lost when they close.</summary>
    IStorageEngineFactory CopyOnWrite { get; }

    /// <summary>Loads the engine's native library, unless that is done.</summary>
    /// <exception cref="ConfigurationException">The library cannot be loaded on this platform.</exception>
    void Load();

    /// <summary>Checks the files of a closed directory for corruption. Changes nothing.</summary>
    StorageVerification Verify(IFileSystem files, string directory, CancellationToken cancellationToken);
}

/// <summary>The caches and buffers that a node's add-on engines share. <see cref="StorageResources"/> owns them.</summary>
internal interface IAddOnResources : IDisposable
{
    /// <summary>The block cache's hits and misses so far.</summary>
    (long Hits, long Misses) CacheReads { get; }
}

/// <summary>
/// An engine without a compaction filter whose deletes are tombstones. They free no space until a compaction reaches them, so whoever
/// deletes much calls <see cref="IStorageEngine.CompactAsync"/> afterwards.
/// </summary>
internal interface ITombstoneEngine : IStorageEngine;
