namespace ShardForge.RocksDb;

/// <summary>Settings of the RocksDB engine. Each may change between two opens of a directory.</summary>
public sealed record RocksDbOptions
{
    /// <summary>
    /// The size at which a memtable is flushed, in bytes. Default 64 MiB; from 64 KiB to 4 GiB. A memtable never takes more than a quarter
    /// of the node's write buffer budget.
    /// </summary>
    public long MemtableBytes { get; init; } = 64 * 1024 * 1024;

    /// <summary>The size of a data block before compression, in bytes. Default 4 KiB; from 256 to 4 MiB.</summary>
    public int BlockBytes { get; init; } = 4 * 1024;

    /// <summary>The size of the Bloom filters in bits per key, or 0 for none. Default 10; at most 64.</summary>
    public int BloomBitsPerKey { get; init; } = 10;

    /// <summary>The compression of data blocks. Default <see cref="RocksDbCompression.Lz4"/>.</summary>
    public RocksDbCompression Compression { get; init; } = RocksDbCompression.Lz4;

    internal void Validate()
    {
        Require(nameof(MemtableBytes), MemtableBytes, 64 * 1024, 4L << 30);
        Require(nameof(BlockBytes), BlockBytes, 256, 4 << 20);
        Require(nameof(BloomBitsPerKey), BloomBitsPerKey, 0, 64);
        Require(nameof(Compression), (long)Compression, (long)RocksDbCompression.None, (long)RocksDbCompression.Zstd);
    }

    private static void Require(string name, long value, long min, long max)
    {
        if (value < min || value > max)
            throw new ConfigurationException(
                $"{nameof(RocksDbOptions)}.{name}", $"{nameof(RocksDbOptions)}.{name} is {value:N0}; it must be {min:N0} to {max:N0}.");
    }
}

/// <summary>The compression of RocksDB's data blocks.</summary>
public enum RocksDbCompression
{
    /// <summary>No compression.</summary>
    None,

    /// <summary>LZ4, which costs little CPU time.</summary>
    Lz4,

    /// <summary>Zstandard, which makes smaller files and costs more CPU time.</summary>
    Zstd,
}
