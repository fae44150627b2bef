using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Does the log's slow file work off the log thread: prepares the next segment before it is needed, and frees old ones.</summary>
/// <remarks>
/// At most one segment is requested at a time. A full disk, or a lack of memory or file descriptors, is transient
/// (<see cref="Faults.IsTransient"/>): the work is retried after a delay and whenever a segment is freed. Any other error is rethrown on
/// the log thread, which stops the log.
/// <para>Only the log thread calls this class. The work runs on a dedicated thread, or inside the calls if the options disable that
/// thread.</para>
/// </remarks>
internal sealed class LogSegmentSupply : IDisposable
{
    private readonly object _gate = new();                                  // a monitor: the thread waits on it
    private readonly LogSegmentStore _store;
    private readonly NodeLogOptions _options;
    private readonly Action _changed;
    private readonly Func<bool> _hasBacklog;
    private readonly Queue<LogSegment> _freed = [];
    private readonly Thread? _thread;
    private LogSegmentHeader? _wanted;
    private LogSegment? _ready;
    private Exception? _error;
    private volatile bool _isDiskFull;                                      // written under the lock, read by every append
    private bool _isStopped, _isFreeingHindered;
    private long? _yieldingSince;                                           // used only by the work

    /// <param name="store">The segment files, which nobody else may use from now on.</param>
    /// <param name="options">The retry delay, the thread's name, and whether to use a thread.</param>
    /// <param name="ready">An already prepared segment, of which the supply takes ownership, or null.</param>
    /// <param name="changed">Called outside the lock when a segment has become ready, or an attempt has failed.</param>
    /// <param name="hasBacklog">Tells <see cref="LogWriter.HasBacklog"/>, on any thread.</param>
    public LogSegmentSupply(LogSegmentStore store, NodeLogOptions options, LogSegment? ready, Action changed, Func<bool>? hasBacklog = null)
    {
        _hasBacklog = hasBacklog ?? (static () => false);
        _store = store;
        _options = options;
        _ready = ready;
        _changed = changed;
        if (!options.PreparesInBackground)
            return;
        _thread = LastResort.NewThread($"shardforge-log-segments {options.NodeName}", () => FullHeap.KeepRunning(Run));
        _thread.UnsafeStart();
    }

    public bool IsDiskFull => _isDiskFull;

    /// <summary>The bytes of the log's live entries at its last look, which is about what the replicas have yet to flush.</summary>
    public long LiveBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>The size of the prepared segment, or 0 if there is none.</summary>
    public long ReadyBytes
    {
        get
        {
            lock (_gate)
                return _ready?.Bytes ?? 0;
        }
    }

    public bool IsWanted
    {
        get
        {
            lock (_gate)
                return _wanted is not null || _ready is not null;
        }
    }

    public void Want(in LogSegmentHeader header)
    {
        lock (_gate)
        {
            Invariant.Require(_wanted is null && _ready is null);
            _wanted = header;
            Monitor.PulseAll(_gate);
        }

        if (_thread is null)
            TryPrepare();
    }

    /// <summary>Takes the prepared segment, or returns null if none is ready yet.</summary>
    /// <exception cref="IOException">Creating or freeing a segment failed with an error that is not transient.</exception>
    public LogSegment? TryTake()
    {
        if (_thread is null)
            TryPrepare();
        lock (_gate)
        {
            if (_error is not null)
                throw new IOException($"Cannot create or free a log segment in {_store.Directory}: {_error.Message}", _error);
            LogSegment? ready = _ready;
            _ready = null;
            return ready;
        }
    }

    /// <summary>
    /// Takes ownership of a segment that is no longer needed, and queues its removal. Segments must be passed oldest first.
    /// </summary>
    public void Free(LogSegment segment)
    {
        lock (_gate)
        {
            _freed.Enqueue(segment);
            Monitor.PulseAll(_gate);
        }

        if (_thread is not null)
            return;
        FreeAll();
        TryPrepare();
    }

    /// <summary>
    /// On a clean close, stops the thread and frees the queued segments. If one cannot be freed, it and the later ones stay.
    /// </summary>
    public void FreeRest()
    {
        StopThread();
        FreeAll();
    }

    /// <summary>Stops the thread after its current step, and closes the remaining segments.</summary>
    public void Dispose()
    {
        StopThread();
        _ready?.Dispose();
        _ready = null;
        while (_freed.TryDequeue(out LogSegment? segment))
            segment.Dispose();
    }

    private void StopThread()
    {
        lock (_gate)
        {
            _isStopped = true;
            Monitor.PulseAll(_gate);
        }

        _thread?.Join();
    }

    private void Run()
    {
        while (true)
        {
            lock (_gate)
            {
                while (!_isStopped && (_error is not null || _isFreeingHindered || (_freed.Count == 0 && (_wanted is null || _isDiskFull))))
                {
                    if (!Monitor.Wait(_gate, _isDiskFull || _isFreeingHindered ? _options.FullDiskRetryDelay : Timeout.InfiniteTimeSpan))
                        break;
                }

                if (_isStopped)
                    return;
            }

            FreeAll();
            TryPrepare();
        }
    }

    private void FreeAll()
    {
        while (true)
        {
            LogSegment? segment;
            lock (_gate)
            {
                _isFreeingHindered = false;
                if (_error is not null || !_freed.TryPeek(out segment))
                    return;
            }

            try
            {
                _store.Free(segment);
                lock (_gate)
                    _freed.Dequeue();
                if (!_options.HasRoom())
                    _store.DropAllFree();
            }
            catch (Exception error) when (Faults.IsTransient(error))
            {
                // Leave the segment at the head of the queue, because segments must be freed oldest first.
                lock (_gate)
                    _isFreeingHindered = true;
                return;
            }
            catch (Exception error)
            {
                Fail(error);
                return;
            }
        }
    }

    private void TryPrepare()
    {
        LogSegmentHeader wanted;
        lock (_gate)
        {
            if (_wanted is null || _error is not null)
                return;
            wanted = _wanted.Value;
        }

        try
        {
            if (_options.HasRoom())
                _yieldingSince = null;
            else
                RequireRoom(wanted.Bytes);
            LogSegment segment = _store.Create(wanted);
            bool wasFull;
            lock (_gate)
            {
                wasFull = _isDiskFull;
                _ready = segment;
                _wanted = null;
                _isDiskFull = false;
            }

            _options.Reserve()?.MeasureSoon();
            if (wasFull)
                NodeLogMessages.HasRoomAgain(_options.Logger, _store.Directory);
        }
        catch (Exception error) when (Faults.IsTransient(error))
        {
            bool wasFull;
            lock (_gate)
            {
                wasFull = _isDiskFull;
                _isDiskFull = true;
                _wanted = wanted with { Bytes = Math.Min(wanted.Bytes, _options.FirstSegmentBytes) };       // a small one may still fit
            }

            bool isFull = DiskErrors.IsDiskFull(error);
            if (!wasFull && isFull)
                NodeLogMessages.DiskIsFull(_options.Logger, _store.Directory);
            else if (!wasFull)
                NodeLogMessages.NoSegment(_options.Logger, _store.Directory, error);
            if (isFull)
                _options.DiskIsFull?.Invoke();
        }
        catch (Exception error)
        {
            Fail(error);
        }

        _changed();
    }

    // Only flushes free the log, so they get the first chance at the last quarter of the reserve. If they do not fit even so, the log needs
    // that space for the drop that makes them smaller. It never takes the little that a start writes.
    private void RequireRoom(long bytes)
    {
        // Some file systems free the blocks of a deleted file only when the delete is durable.
        _store.DropAllFree();
        _store.Files.FlushDirectory(_store.Directory);
        long reserve = _options.DiskReserveBytes, free = _store.Files.GetFreeBytes(_store.Directory), needed = bytes + _options.StartBytes;
        _yieldingSince = free < needed + Math.Min(reserve / 4, LiveBytes) ? _yieldingSince ?? Stopwatch.GetTimestamp() : null;
        if (_yieldingSince is { } since && (free < needed || (Stopwatch.GetElapsedTime(since) < _options.FlushPatience && !_hasBacklog())))
            throw DiskErrors.DiskFull(_store.Directory, bytes, free);
    }

    // Stores an error for the log thread, whose next TryTake throws it.
    private void Fail(Exception error)
    {
        lock (_gate)
            _error ??= error;
        _changed();
    }
}
