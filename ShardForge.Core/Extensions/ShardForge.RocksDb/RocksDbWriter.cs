using System.Diagnostics;
using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>Writes batches into RocksDB without ever making a pool thread wait for an fsync or a flush.</summary>
/// <remarks>
/// A write normally runs on its caller's thread. It goes through the queue of a <see cref="StorageWriter"/> if it has to wait for room, if
/// a pool thread wants an fsync, or if earlier writes are still queued. The queue's thread does one fsync for a whole group.
/// </remarks>
internal sealed class RocksDbWriter : IStorageCommitter, IAsyncDisposable
{
    /// <summary>The native batch is reused up to this size.</summary>
    private const int KeptBatchBytesMax = 256 * 1024;

    /// <summary>The headers of a batch and of its record in RocksDB's log.</summary>
    private const int LogRecordBytes = 12 + 7;

    /// <summary>How long a group of writes waits for room before the rest of it is refused.</summary>
    private static readonly TimeSpan s_stallLimit = TimeSpan.FromMinutes(1);

    /// <summary>How often a stalled write looks at the clock if no flush or compaction wakes it.</summary>
    private static readonly TimeSpan s_stallCheck = TimeSpan.FromMilliseconds(250);

    private readonly RocksDbHandle _database;
    private readonly RocksDbResources _resources;
    private readonly StorageEngineContext _context;
    private readonly StorageWriter _queue;
    private readonly WriteHistory _history = new();
    private readonly nint _options = rocksdb_writeoptions_create();

    // Plain writes share this lock, so RocksDB can group them. A transaction's start and its commit hold it alone. Writes that overlap
    // may be numbered in another order than RocksDB's, but no transaction starts between them, so no conflict check can tell.
    private readonly ReaderWriterLockSlim _order = new();

    // A writer that finds no spare batch creates one.
    private nint _spareBatch;
    private long _sequence, _operations, _userBytes, _logBytes, _stallTicks;
    private int _queued;

    public RocksDbWriter(RocksDbHandle database, RocksDbResources resources, StorageEngineContext context)
    {
        _database = database;
        _resources = resources;
        _context = context;
        _queue = new StorageWriter(context.Name, this);
        rocksdb_writeoptions_disable_WAL(_options, context.WriteAheadLog ? 0 : 1);
        rocksdb_writeoptions_set_no_slowdown(_options, 1);
    }

    /// <summary>Adds the counters of writes.</summary>
    public StorageStatistics AddTo(StorageStatistics statistics) => statistics with
    {
        Writes = Volatile.Read(ref _operations),
        UserBytesWritten = Volatile.Read(ref _userBytes),
        DiskBytesWritten = statistics.DiskBytesWritten + Volatile.Read(ref _logBytes),
        WriteStallTime = new TimeSpan(Volatile.Read(ref _stallTicks)),
    };

    public ValueTask WriteAsync(
        StorageBatch batch, StorageDurability durability, TransactionStart? start, CancellationToken cancellationToken)
    {
        _database.ThrowIfClosing();
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        if (batch.Count == 0)
            return default;
        bool syncs = durability == StorageDurability.Flushed && _context.WriteAheadLog;
        try
        {
            if (!(syncs && Thread.CurrentThread.IsThreadPoolThread) && TryWriteHere(batch, syncs, start))
                return default;
        }
        catch (ShardForgeException error)
        {
            return ValueTask.FromException(error);
        }

        // A caller that cancels may reuse its batch while the write is still queued.
        if (cancellationToken.CanBeCanceled)
        {
            StorageBatch copy = new();
            copy.Append(batch.Encoded);
            batch = copy;
        }

        return new(QueueAsync(batch, syncs ? StorageDurability.Flushed : StorageDurability.Buffered, start).WaitAsync(cancellationToken));
    }

    public TransactionStart BeginTransaction()
    {
        using RocksDbHandle.Call call = _database.Enter();
        _order.EnterWriteLock();
        try
        {
            TransactionStart start = new(new RocksDbSnapshot(_database), _sequence);
            _history.Begin(_sequence);
            return start;
        }
        finally
        {
            _order.ExitWriteLock();
        }
    }

    public void EndTransaction(TransactionStart start)
    {
        _history.End(start.Sequence);
        start.Snapshot.Dispose();
    }

    /// <summary>Fsyncs the write-ahead log, and returns the failure or null. A failure is final (R35).</summary>
    public OutcomeUnknownException? SyncLog()
    {
        nint error = 0;
        rocksdb_flush_wal(_database.Db, syncs: 1, ref error);
        return RocksDbErrors.Take(error) is { } message ? _database.Events.LoseLog(message) : null;
    }

    public void Commit(IReadOnlyList<StorageWrite> group)
    {
        bool syncs = false;
        long begun = _context.TimeProvider.GetTimestamp();
        foreach (StorageWrite write in group)
        {
            try
            {
                WriteWhenThereIsRoom(write, begun);
                syncs |= write.Durability == StorageDurability.Flushed;
            }
            catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
            {
                write.Refusal = error;
            }
        }

        if (!syncs || SyncLog() is not { } failure)
            return;
        foreach (StorageWrite write in group)
            write.Refusal ??= failure;
    }

    /// <summary>Finishes the queued writes. The database already refuses new calls, and the running ones have left.</summary>
    public async ValueTask DisposeAsync()
    {
        await _queue.DisposeAsync().ConfigureAwait(false);
        _order.Dispose();
        if (_spareBatch != 0)
            rocksdb_writebatch_destroy(_spareBatch);
        rocksdb_writeoptions_destroy(_options);
    }

    private bool TryWriteHere(StorageBatch batch, bool syncs, TransactionStart? start)
    {
        using RocksDbHandle.Call call = _database.Enter();
        if (Volatile.Read(ref _queued) > 0 || !_resources.HasRoom || !TryWrite(batch.Encoded, start))
            return false;
        if (syncs && SyncLog() is { } failure)
            throw failure;
        return true;
    }

    private async Task QueueAsync(StorageBatch batch, StorageDurability durability, TransactionStart? start)
    {
        Interlocked.Increment(ref _queued);
        try
        {
            await _queue.WriteAsync(batch, durability, start, CancellationToken.None).ConfigureAwait(false);
        }
        finally
        {
            Interlocked.Decrement(ref _queued);
        }
    }

    private void WriteWhenThereIsRoom(StorageWrite write, long groupBegun)
    {
        int seen = _resources.ProgressCount;
        if (_resources.TryMakeRoom() && TryWrite(write.Encoded.Span, write.Start))
            return;
        long from = Stopwatch.GetTimestamp();
        try
        {
            do
            {
                _database.ThrowIfClosing();
                _database.Events.ThrowIfHindered();
                if (_context.TimeProvider.GetElapsedTime(groupBegun) > s_stallLimit)
                {
                    throw new OverloadedException($"{_context.Name} has stalled writes for {s_stallLimit.TotalSeconds:N0} seconds, because "
                        + "its flushes and compactions are behind. Nothing was written; try again later.")
                    { Reason = OverloadReason.StorageEngine };
                }

                _resources.WaitForProgress(seen, s_stallCheck);
                seen = _resources.ProgressCount;
            }
            while (!_resources.TryMakeRoom() || !TryWrite(write.Encoded.Span, write.Start));
        }
        finally
        {
            Interlocked.Add(ref _stallTicks, Stopwatch.GetElapsedTime(from).Ticks);
            _context.Instruments.Stalled(from);
        }
    }

    /// <returns>False if RocksDB has stopped writes until a flush or compaction ends. Nothing was written then.</returns>
    private bool TryWrite(ReadOnlySpan<byte> encoded, TransactionStart? start)
    {
        nint batch = Interlocked.Exchange(ref _spareBatch, 0), error;
        if (batch == 0)
            batch = rocksdb_writebatch_create();
        try
        {
            (int operations, long bytes) = Fill(batch, encoded);
            error = WriteInOrder(batch, encoded, start);
            if (error == 0)
            {
                Interlocked.Add(ref _operations, operations);
                Interlocked.Add(ref _userBytes, bytes);
                Interlocked.Add(ref _logBytes, _context.WriteAheadLog ? LogRecordBytes + encoded.Length : 0);
                return true;
            }
        }
        finally
        {
            if (encoded.Length > KeptBatchBytesMax || Interlocked.CompareExchange(ref _spareBatch, batch, 0) != 0)
                rocksdb_writebatch_destroy(batch);
        }

        string message = RocksDbErrors.Take(error)!;
        if (message.StartsWith("Result incomplete", StringComparison.Ordinal))
            return false;

        // On a full disk the log's record is incomplete, and is never replayed. After any other error of the log it may be whole.
        bool mayBeLogged = _context.WriteAheadLog && message.StartsWith("IO error", StringComparison.Ordinal)
            && !RocksDbErrors.IsDiskFull(message);
        throw mayBeLogged ? _database.Events.LoseLog(message) : _database.Events.Refuse(message);
    }

    /// <returns>RocksDB's error, or 0.</returns>
    private nint WriteInOrder(nint batch, ReadOnlySpan<byte> encoded, TransactionStart? start)
    {
        if (start is null)
            _order.EnterReadLock();
        else
            _order.EnterWriteLock();
        try
        {
            _database.Events.ThrowIfFailed();
            if (start is not null && _history.TryFindConflict(encoded, start.Sequence, out TransactionConflictException? conflict))
                throw conflict!;
            nint error = 0;
            rocksdb_write(_database.Db, _options, batch, ref error);
            if (error == 0)
                _history.Record(encoded, Interlocked.Increment(ref _sequence));
            return error;
        }
        finally
        {
            if (start is null)
                _order.ExitReadLock();
            else
                _order.ExitWriteLock();
        }
    }

    private static (int Operations, long Bytes) Fill(nint batch, ReadOnlySpan<byte> encoded)
    {
        (int operations, long bytes) = (0, 0);
        rocksdb_writebatch_clear(batch);
        for (StorageBatchReader reader = new(encoded); reader.MoveNext(); operations++)
        {
            ReadOnlySpan<byte> key = reader.Key, value = reader.Value;
            bytes += key.Length + value.Length;
            if (reader.Kind == StorageOperationKind.Put)
                rocksdb_writebatch_put(batch, key, (nuint)key.Length, value, (nuint)value.Length);
            else if (reader.Kind == StorageOperationKind.Delete)
                rocksdb_writebatch_delete(batch, key, (nuint)key.Length);
            else
                rocksdb_writebatch_delete_range(batch, key, (nuint)key.Length, value, (nuint)value.Length);
        }

        return (operations, bytes);
    }
}
