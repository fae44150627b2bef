using System.Buffers;

namespace ShardForge.Storage;

/// <summary>A transaction over any engine: it reads a snapshot, buffers its writes in memory, and commits them as one batch.</summary>
/// <remarks>
/// Snapshot isolation, first committer wins: the engine rejects the batch if, in its write order, one of the keys was written after the
/// transaction began. Commit, rollback and disposal all end the transaction, as does a failed or cancelled commit. Not thread-safe.
/// </remarks>
internal sealed class StorageTransaction(ITransactionalEngine engine, TransactionStart start) : IStorageTransaction
{
    /// <summary>
    /// The most key and value bytes that a transaction may buffer. The writes become one batch, which must fit in one array.
    /// </summary>
    internal const long BytesMax = 1L << 30;

    private readonly SortedMapEditor _writes = new(SortedMap.Empty);    // a null value is a delete
    private bool _ended;

    public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        ThrowIfUnusable();
        StorageArguments.CheckKey(key.Span);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<byte[]?>(cancellationToken);
        if (_writes.TryGet(key.Span, out byte[]? own))
            return new(own?.ToArray());
        ArrayBufferWriter<byte> value = new();
        return new(engine.TryGet(key.Span, value, start.Snapshot) ? value.WrittenSpan.ToArray() : null);
    }

    public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default)
    {
        CheckWrite(key.Span, value.Length);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        _writes.Put(key.ToArray(), value.ToArray());
        return ValueTask.CompletedTask;
    }

    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        CheckWrite(key.Span, valueBytes: 0);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        _writes.Put(key.ToArray(), null);
        return ValueTask.CompletedTask;
    }

    public IStorageIterator Scan(KeyRange range)
    {
        ThrowIfUnusable();
        IStorageIterator stored = engine.Scan(range, new StorageScanOptions { Snapshot = start.Snapshot });
        return new OverlayIterator(stored, _writes.ToMap().GetCursor(), range, ThrowIfUnusable);
    }

    public async ValueTask CommitAsync(CancellationToken cancellationToken = default)
    {
        ThrowIfUnusable();
        _ended = true;
        try
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (_writes.Count > 0)
                await engine.CommitAsync(ToBatch(), start, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            engine.EndTransaction(start);
        }
    }

    public ValueTask RollbackAsync(CancellationToken cancellationToken = default)
    {
        // A rollback only releases resources, so it ignores cancellation.
        if (!_ended)
        {
            _ended = true;
            engine.EndTransaction(start);
        }

        return ValueTask.CompletedTask;
    }

    public ValueTask DisposeAsync() => RollbackAsync(CancellationToken.None);

    private void CheckWrite(ReadOnlySpan<byte> key, int valueBytes)
    {
        ThrowIfUnusable();
        StorageArguments.CheckKey(key);
        StorageArguments.CheckValue(valueBytes);
        long bytes = _writes.Bytes + key.Length + valueBytes;
        if (bytes > BytesMax)
            throw new LimitExceededException("StorageEngine.TransactionBytes", BytesMax, bytes);
    }

    private StorageBatch ToBatch()
    {
        StorageBatch batch = new();
        SortedMapCursor cursor = _writes.ToMap().GetCursor();
        for (bool found = cursor.ToFirst(); found; found = cursor.ToNext())
        {
            if (cursor.Value is { } value)
                batch.Put(cursor.Key, value);
            else
                batch.Delete(cursor.Key);
        }

        return batch;
    }

    private void ThrowIfUnusable()
    {
        engine.ThrowIfDisposed();
        if (_ended)
            throw new InvalidOperationException("The transaction has ended: it was committed, rolled back or disposed. Nothing was done.");
    }
}
