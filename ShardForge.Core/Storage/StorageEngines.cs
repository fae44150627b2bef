namespace ShardForge.Storage;

/// <summary>Factories for the built-in storage engines (LSM tree, in-memory and SQLite), and offline verification and repair.</summary>
public static partial class StorageEngines
{
}
