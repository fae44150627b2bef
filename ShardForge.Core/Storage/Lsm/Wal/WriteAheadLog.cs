using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Wal;

/// <summary>
/// The write-ahead log (WAL) of a standalone engine. Appends go to memory-mapped files, and one fsync serves all waiting writers (group
/// commit).
/// </summary>
/// <remarks>
/// Built from <see cref="WalFormat"/>, <see cref="LogFile"/> and <see cref="LogFilePool"/>, and read by <see cref="WalRecovery"/>. Each
/// memtable starts a new file and may continue in more; files grow under heavy writes. A log position is a byte count over all files. Files
/// are fsynced in order, so the durable part is always a prefix.
/// <para><b>Threads.</b> <see cref="Append"/> and <see cref="Roll"/> run under the engine's write latch; an append is normally a memory
/// copy. One fsync runs at a time, on the log thread, which takes the write latch only to append a promise. A single waiter that is not on
/// a thread-pool thread fsyncs by itself, because two thread switches cost a third of an fsync. The file pool's thread prepares and
/// releases files. Latch order: write latch, this log's latch, the pool's. A waiter gets the task of the fsync that will cover its
/// write.</para>
/// </remarks>
internal sealed class WriteAheadLog : IDisposable
{
    /// <summary>
    /// An fsync is delayed by at most 1/N of the previous one's duration, so that the writers served by that one can join it.
    /// </summary>
    private const int GatherShare = 3;

    // These are 200 µs and 50 µs in stopwatch ticks.
    private static readonly long s_gatherTicksMax = Stopwatch.Frequency / 5000, s_awakeTicks = Stopwatch.Frequency / 20_000;

    private readonly string _name;
    private readonly object _writeLatch;
    private readonly LsmCounters _counters;
    private readonly Action<Exception> _failed;
    private readonly Func<ulong> _newNumber;
    private readonly LogFilePool _pool;
    private readonly object _gate = new();

    // Guarded by the latch.
    private readonly List<LogFile> _live = [];        // in their order; the last one is appended to
    private readonly List<LogFile> _unsynced = [];    // the live files that are not fully fsynced
    private readonly List<LogFile> _obsolete = [];    // their writes are in SSTables, but a running fsync may still use them
    private TaskCompletionSource? _nextFlush;
    private int _waiting;                             // writers that wait for the next fsync
    private int _served;                              // writers served by the last fsync
    private Thread? _thread;
    private bool _flushing, _closing, _closed;

    // Guarded by the write latch.
    private LogFile _current;
    private ulong _nextSequence;
    private long _wantsFileAt;

    private long _appended, _durable;
    private Exception? _failure;

    /// <param name="pool">The source of log files. The log owns and disposes it.</param>
    /// <param name="number">The number of the first file.</param>
    /// <param name="newNumber">Allocates numbers for further files.</param>
    /// <param name="nextSequence">The sequence number of the first batch.</param>
    /// <param name="name">The engine's name, for the thread name.</param>
    /// <param name="writeLatch">The engine's write latch.</param>
    /// <param name="counters">The engine's counters.</param>
    /// <param name="failed">Called when an fsync fails, after which the engine accepts no more writes.</param>
    public WriteAheadLog(
        LogFilePool pool, ulong number, Func<ulong> newNumber, ulong nextSequence, string name, object writeLatch, LsmCounters counters,
        Action<Exception> failed)
    {
        _pool = pool;
        _newNumber = newNumber;
        _nextSequence = nextSequence;
        _name = name;
        _writeLatch = writeLatch;
        _counters = counters;
        _failed = failed;
        _current = null!;
        Begin(number, payloadBytes: 0);
    }

    public LogFile Current => _current;

    /// <summary>The total size of the log's files, including pooled ones.</summary>
    public long DiskBytes
    {
        get
        {
            long bytes = _pool.DiskBytes;
            lock (_gate)
            {
                foreach (LogFile file in _live)
                    bytes += file.Capacity;
            }

            return bytes;
        }
    }

    /// <summary>Whether all that was appended is durable.</summary>
    public bool IsDurable => _failure is null && _durable == Volatile.Read(ref _appended);

    /// <summary>Copies a batch into the OS page cache, where it survives a process crash.</summary>
    /// <returns>The log position after the batch.</returns>
    public long Append(ulong sequence, int operationCount, ReadOnlySpan<byte> batch, StorageDurability durability)
    {
        Invariant.Check(sequence == _nextSequence);
        if (!_current.HasRoomFor(batch.Length))
            Begin(_newNumber(), batch.Length);

        // Fsyncing a page dirtied through the map needs a TLB shootdown on all CPUs, which a write call avoids. With several writers, one
        // fsync amortizes that cost.
        bool byWrite = durability == StorageDurability.Flushed && Volatile.Read(ref _served) <= 1;
        int bytes = _current.Append(WalRecordKind.Batch, sequence, batch, byWrite);
        _nextSequence = sequence + (ulong)operationCount;
        _counters.AddLogBytes(bytes);
        long appended = _appended + bytes;
        Volatile.Write(ref _appended, appended);
        if (_current.EndOffset >= _wantsFileAt)
        {
            // Prepare the next file before it is needed.
            _wantsFileAt = long.MaxValue;
            _pool.WantFile();
        }

        return appended;
    }

    /// <summary>
    /// Skips the sequence numbers up to this one, which an ingestion used. The caller holds the write latch, and the current file must
    /// still be empty.
    /// </summary>
    public void SkipSequence(ulong sequence) => _nextSequence = sequence + 1;

    /// <summary>Switches to a new file for a new memtable.</summary>
    /// <param name="number">The new file's number.</param>
    /// <param name="isBusy">False if the previous memtable was not full, in which case the pool goes back to small files and keeps
    /// none.</param>
    public void Roll(ulong number, bool isBusy)
    {
        if (isBusy)
            _pool.SetBusy();
        else
            _pool.Shrink();
        Begin(number, payloadBytes: 0);
    }

    /// <summary>Recycles the files below a number, whose writes are now in SSTables.</summary>
    public void Release(ulong belowNumber)
    {
        lock (_gate)
        {
            while (_live.Count > 1 && _live[0].Number < belowNumber)
            {
                _obsolete.Add(_live[0]);
                _unsynced.Remove(_live[0]);
                _live.RemoveAt(0);
            }

            ReturnObsoleteLocked();
        }
    }

    /// <summary>
    /// Returns a task that completes when the log is fsynced up to a position (by default, its end). May block for the fsync if the caller
    /// is not on a thread-pool thread.
    /// </summary>
    /// <exception cref="OutcomeUnknownException">The fsync failed.</exception>
    public Task FlushedAsync(long? place = null)
    {
        lock (_gate)
        {
            if (_failure is not null)
                return Task.FromException(FlushFailed(_failure));
            if ((place ?? Volatile.Read(ref _appended)) <= _durable)
                return Task.CompletedTask;
            Invariant.Require(!_closed);
            if (_nextFlush is not null || _flushing || _closing || Thread.CurrentThread.IsThreadPoolThread
                || SynchronizationContext.Current is not null)
                return WaitForNextLocked();
            _flushing = true;
            _served = 1;
        }

        return FlushHere();
    }

    /// <summary>
    /// Fsyncs the remaining records, unless an earlier fsync failed, and closes the files. The engine must have stopped writing.
    /// </summary>
    public void Dispose()
    {
        Thread? thread;
        lock (_gate)
        {
            _closing = true;
            Monitor.PulseAll(_gate);
            thread = _thread;
        }

        thread?.Join();
        lock (_gate)
        {
            // The log thread has exited, but a caller may still be fsyncing on its own thread.
            while (_flushing)
                Monitor.Wait(_gate);
        }

        try
        {
            if (_failure is null && Volatile.Read(ref _appended) > _durable)
                SyncAll();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The next open may see a torn tail. The remaining waiters are told that their outcome is unknown.
            _failure = error;
        }

        TaskCompletionSource? last;
        lock (_gate)
        {
            _closed = true;
            last = _nextFlush;
            _nextFlush = null;
        }

        if (_failure is null)
            last?.SetResult();
        else
            last?.SetException(FlushFailed(_failure));
        _pool.StopThread();
        TrimLast();
        foreach (LogFile file in _live)
            file.Dispose();
        _pool.Return(_obsolete);
        _pool.Dispose();
    }

    private void TrimLast()
    {
        if (_failure is not null)
            return;
        try
        {
            _current.Trim();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // Trimming only saves space.
            return;
        }
    }

    private static OutcomeUnknownException FlushFailed(Exception cause) =>
        new(
            "The fsync of the write-ahead log failed: writes since the previous fsync may or may not survive. The engine takes no "
            + "more writes.", cause);

    private void Begin(ulong number, int payloadBytes)
    {
        LogFile next = _pool.Take(number, LogFile.CapacityFor(payloadBytes));
        LogFile? full = _current;
        _wantsFileAt = next.Capacity / 4;
        lock (_gate)
        {
            _current = next;
            _live.Add(next);
            _unsynced.Add(next);
        }

        if (full is not null)
            _pool.Unmap(full);
    }

    private Task WaitForNextLocked()
    {
        // A waiter that arrives during the close is served by Dispose. Start the thread before registering the waiter, so that a failure to
        // create it fails only this call.
        if (_thread is null && !_closing)
        {
            Thread thread = LastResort.NewThread($"shardforge-wal {_name}", Run);
            thread.UnsafeStart();
            _thread = thread;
        }

        _waiting++;
        if (_nextFlush is not null)
            return _nextFlush.Task;
        _nextFlush = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Monitor.PulseAll(_gate);
        return _nextFlush.Task;
    }

    private Task FlushHere()
    {
        try
        {
            SyncAll();
            PromiseIfIdle();
            return Task.CompletedTask;
        }
        catch (Exception error)
        {
            Fail(error);
            return Task.FromException(FlushFailed(error));
        }
        finally
        {
            EndFlush();
        }
    }

    private void EndFlush()
    {
        lock (_gate)
        {
            _flushing = false;
            ReturnObsoleteLocked();
            Monitor.PulseAll(_gate);
        }
    }

    private void ReturnObsoleteLocked()
    {
        if (_flushing || _closed || _obsolete.Count == 0)
            return;
        _pool.Take(_obsolete);
        _obsolete.Clear();
    }

    private unsafe void FailFlush(TaskCompletionSource flush, Exception error)
    {
        FullHeap.Retry((this, flush), error, &Step);
        static void Step((WriteAheadLog Log, TaskCompletionSource Flush) given, Exception error)
        {
            given.Log.Fail(error);
            given.Flush.TrySetException(FlushFailed(error));
        }
    }

    private void Run()
    {
        long flushTicks = 0;
        while (true)
        {
            int expected;
            lock (_gate)
            {
                while (_nextFlush is null || _flushing)
                {
                    if (_closing)
                        return;
                    Monitor.Wait(_gate);
                }

                expected = _served;
            }

            Gather(expected, Math.Min(flushTicks / GatherShare, s_gatherTicksMax));
            TaskCompletionSource flush;
            lock (_gate)
            {
                // From here on a new waiter needs the next fsync, because its write may come after this one reads the end position.
                flush = _nextFlush!;
                _nextFlush = null;
                _served = _waiting;
                _waiting = 0;
                _flushing = true;
            }

            long from = Stopwatch.GetTimestamp();
            try
            {
                SyncAll();
                flush.SetResult();
                flushTicks = Stopwatch.GetTimestamp() - from;
                PromiseIfIdle();
            }
            catch (Exception error)
            {
                FailFlush(flush, error);
                return;
            }
            finally
            {
                EndFlush();
            }

            if (Volatile.Read(ref _served) <= 1)
                AwaitNext();
        }
    }

    /// <summary>Waits briefly for the writers served by the last fsync to come back and join this one.</summary>
    private void Gather(int expected, long ticksMax)
    {
        if (expected <= 1)
            return;
        long from = Stopwatch.GetTimestamp();
        while (Volatile.Read(ref _waiting) < expected && Stopwatch.GetTimestamp() - from < ticksMax && !Volatile.Read(ref _closing))
            Thread.Yield();
    }

    /// <summary>Spins briefly before sleeping, because a writer that was just served usually comes back at once.</summary>
    private void AwaitNext()
    {
        long from = Stopwatch.GetTimestamp();
        while (Volatile.Read(ref _nextFlush) is null && Stopwatch.GetTimestamp() - from < s_awakeTicks && !Volatile.Read(ref _closing))
            Thread.Yield();
    }

    private void SyncAll()
    {
        LogFile[] files;
        long appended;
        lock (_gate)
        {
            // Read the position before the list, so that every byte counted is in a listed file.
            appended = Volatile.Read(ref _appended);
            files = _unsynced.ToArray();
        }

        foreach (LogFile file in files)
            file.Sync();
        _pool.SetFlushed();
        lock (_gate)
        {
            _durable = Math.Max(_durable, appended);
            foreach (LogFile file in files)
            {
                // A file may have received more records during the fsync. It then stays in the list for the next one.
                if (file != _current && file.DurableOffset == file.EndOffset)
                    _unsynced.Remove(file);
            }
        }
    }

    /// <summary>If no fsync is pending, appends a promise record that marks the last fsync's records as durable.</summary>
    private void PromiseIfIdle()
    {
        lock (_writeLatch)
        {
            lock (_gate)
            {
                if (_nextFlush is not null || _current.EndOffset != _current.DurableOffset || _closed)
                    return;
            }

            if (!_current.HasRoomForPromise)
                return;
            try
            {
                _counters.AddLogBytes(_current.Append(WalRecordKind.Promise, _nextSequence, [], byWrite: false));
            }
            catch (IOException error) when (DiskErrors.IsDiskFull(error))
            {
                // An unmapped file can hit a full disk here. The next record will carry the promise instead.
                return;
            }
        }
    }

    private void Fail(Exception error)
    {
        TaskCompletionSource? next;
        lock (_gate)
        {
            _failure = error;
            next = _nextFlush;
            _nextFlush = null;
        }

        _failed(error);
        next?.TrySetException(FlushFailed(error));
    }
}
