using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The reusable buffers for writing an SSTable. They are in native memory, because some grow to megabytes.</summary>
/// <remarks>Used by one writer at a time.</remarks>
internal sealed class TableBuffers : IDisposable
{
    public const int PendingKeptMax = 2 * SstWriter.PendingBytes;

    private const int HashesKeptMax = 64 * 1024;

    /// <summary>Output that has not been written to the file yet.</summary>
    public NativeList<byte> Pending { get; } = new(SstWriter.PendingBytes);

    /// <summary>The hashes of the key groups, for the Bloom filter.</summary>
    public NativeList<ulong> Hashes { get; } = new(512);

    public BlockBuilder Data { get; } = new(1);

    /// <summary>The builder for the range-tombstone and property blocks.</summary>
    public BlockBuilder Meta { get; } = new(1);

    public BlockIndexBuilder Index { get; } = new();

    /// <summary>Resets the buffers for a new SSTable.</summary>
    public TableBuffers Begin(int restartInterval)
    {
        Reset();
        Data.Reset(restartInterval);
        return this;
    }

    /// <summary>Empties the buffers and frees those that have grown large.</summary>
    public void Reset()
    {
        Pending.Clear(PendingKeptMax);
        Hashes.Clear(HashesKeptMax);
        Data.Reset();
        Meta.Reset();
        Index.Reset();
    }

    public void Dispose()
    {
        Pending.Dispose();
        Hashes.Dispose();
        Data.Dispose();
        Meta.Dispose();
        Index.Dispose();
    }
}

/// <summary>A node-wide pool of SSTable write buffers, which keeps one set per worker. Thread-safe.</summary>
internal sealed class TableBufferPool(int keptMax) : IDisposable
{
    private readonly Lock _gate = new();
    private readonly Stack<TableBuffers> _kept = new();
    private bool _disposed;

    public TableBuffers Rent()
    {
        lock (_gate)
            return _kept.TryPop(out TableBuffers? buffers) ? buffers : new TableBuffers();
    }

    public void Return(TableBuffers buffers)
    {
        buffers.Reset();
        lock (_gate)
        {
            if (_kept.Count < keptMax && !_disposed)
            {
                _kept.Push(buffers);
                return;
            }
        }

        buffers.Dispose();
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _disposed = true;
            while (_kept.TryPop(out TableBuffers? buffers))
                buffers.Dispose();
        }
    }
}
