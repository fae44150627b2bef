using ShardForge.RocksDb;
using ShardForge.Storage;

namespace ShardForge.Benchmarks.Peers.Engines;

/// <summary>Adapts a storage engine's public API to the benchmark.</summary>
internal abstract class PeerEngine : IDisposable
{
    /// <summary>The bytes that the engine has written to files, as counted by the engine or the kernel.</summary>
    public virtual long BytesWritten => ProcessFigures.BytesWritten;

    /// <summary>Whether concurrent durable writers run as asynchronous tasks instead of blocked threads.</summary>
    public virtual bool WritesAsynchronously => false;

    public static PeerEngine Open(string name, string directory) => name switch
    {
        ShardForgePeer.Name => new ShardForgePeer(directory, StorageEngines.Lsm()),
        ShardForgePeer.RocksDbName => new ShardForgePeer(directory, RocksDbEngines.RocksDb()),
        RocksDbPeer.Name => new RocksDbPeer(directory),
        SqlitePeer.Name => new SqlitePeer(directory),
        LmdbPeer.Name => new LmdbPeer(directory),
        ZoneTreePeer.Name => new ZoneTreePeer(directory),
        _ => throw new FormatException(
            $"{name} is not an engine; there are {ShardForgePeer.Name}, {RocksDbPeer.Name}, {SqlitePeer.Name}, {LmdbPeer.Name}, "
            + $"{ZoneTreePeer.Name}, {ShardForgePeer.RocksDbName}."),
    };

    /// <summary>Creates a session for use by one thread.</summary>
    public abstract PeerSession NewSession();

    /// <summary>Waits until background work has finished. With <paramref name="flush"/>, it first flushes the memtables.</summary>
    public abstract void Settle(bool flush);

    public abstract void Dispose();
}

/// <summary>One thread's access to an engine. Buffered writes survive a process crash, but not a power failure.</summary>
internal abstract class PeerSession : IDisposable
{
    public abstract void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    /// <summary>Adds a put to the batch that <see cref="WriteBatch"/> writes without an fsync.</summary>
    public abstract void AddToBatch(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    public abstract void WriteBatch();

    /// <summary>Writes a key and waits for the fsync.</summary>
    public abstract ValueTask PutFlushedAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value);

    /// <returns>The length of the value in bytes, or -1 if the key is absent.</returns>
    public abstract int Get(ReadOnlySpan<byte> key);

    /// <summary>Creates an iterator, seeks to the key, and reads up to <paramref name="entries"/> keys and values.</summary>
    /// <returns>The number of entries read.</returns>
    public abstract int Scan(ReadOnlySpan<byte> key, int entries);

    /// <summary>Reads all entries, and records the time of every hundred in <paramref name="recorder"/>.</summary>
    public abstract long ScanAll(LatencyRecorder recorder);

    public abstract void Dispose();
}
