using ShardForge.Storage.Memory;

namespace ShardForge.Storage;

public static partial class StorageEngines
{
    /// <summary>Returns a factory for the in-memory engine.</summary>
    /// <remarks>
    /// With a directory the engine is still durable. Standalone, it writes a redo log and periodic full images. Inside a node, it relies on
    /// the node log and writes an image at each flush.
    /// </remarks>
    /// <param name="options">The settings, or null for the defaults.</param>
    /// <exception cref="ConfigurationException">A setting is out of its range.</exception>
    public static IStorageEngineFactory InMemory(MemoryOptions? options = null) => new MemoryEngineFactory(options ?? new MemoryOptions());
}
