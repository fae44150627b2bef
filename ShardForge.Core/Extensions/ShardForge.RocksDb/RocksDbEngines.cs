using ShardForge.Storage;

namespace ShardForge.RocksDb;

/// <summary>The storage engine that keeps its data in RocksDB.</summary>
public static class RocksDbEngines
{
    /// <summary>Returns a factory for the RocksDB engine, whose name in settings files and data directories is <c>rocksdb</c>.</summary>
    /// <remarks>
    /// Inside a node, all shards share one block cache and one write buffer manager, and RocksDB's write-ahead log is off. An engine that
    /// is opened alone has its own, and writes the log. Without a directory, the engine uses a temporary one.
    /// </remarks>
    /// <example>
    /// <code>
    /// ShardForgeConfig config = new() { DataDirectory = "data", StorageEngine = RocksDbEngines.RocksDb() };
    /// </code>
    /// </example>
    /// <param name="options">The settings, or null for the defaults.</param>
    /// <exception cref="ConfigurationException">A setting is out of range.</exception>
    public static IStorageEngineFactory RocksDb(RocksDbOptions? options = null) =>
        new RocksDbEngineFactory(options ?? new RocksDbOptions(), isCopyOnWrite: false);
}
