namespace ShardForge.Storage;

/// <summary>Factories for the built-in storage engines (LSM tree, in-memory and SQLite), and offline verification and repair.</summary>
public static partial class StorageEngines
{
    /// <summary>Returns a factory for the engine that a settings file names, with its default options.</summary>
    /// <param name="name"><c>Lsm</c>, <c>Sqlite</c>, <c>InMemory</c> or, with the package <c>ShardForge.RocksDb</c>, <c>RocksDb</c>.
    /// Case does not matter.</param>
    /// <exception cref="FormatException">No engine has that name, or the application does not have its package.</exception>
    public static IStorageEngineFactory Parse(string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        return name.Trim().ToUpperInvariant() switch
        {
            "LSM" => Lsm(),
            "SQLITE" => Sqlite(),
            "INMEMORY" => InMemory(),
            "ROCKSDB" => AddOnEngines.FindRocksDb() ?? throw new FormatException(
                $"'{name}' is not a built-in storage engine. Add the package ShardForge.RocksDb to the application."),
            _ => throw new FormatException(
                $"'{name}' is not a built-in storage engine. Use Lsm, Sqlite, InMemory or, with its package, RocksDb; "
                + "an engine with options, or a custom one, must be set in code."),
        };
    }
}
