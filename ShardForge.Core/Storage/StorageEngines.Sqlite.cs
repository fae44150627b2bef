using ShardForge.Storage.Sqlite;

namespace ShardForge.Storage;

public static partial class StorageEngines
{
    /// <summary>
    /// Returns a factory for the SQLite engine, which keeps one database file in WAL mode. Without a directory it uses a temporary one.
    /// </summary>
    /// <remarks>
    /// A snapshot or iterator holds a connection and prevents SQLite from resetting its WAL file, which then grows with every write.
    /// Dispose them promptly.
    /// </remarks>
    /// <param name="options">The settings, or null for the defaults.</param>
    /// <exception cref="ConfigurationException">A setting is out of its range.</exception>
    public static IStorageEngineFactory Sqlite(SqliteOptions? options = null) => new SqliteEngineFactory(options ?? new SqliteOptions());
}
