using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Wal;

/// <summary>Preallocates and recycles write-ahead log files. One or two files are prepared in advance.</summary>
/// <remarks>
/// Files start small, so that an idle engine uses little disk, and double up to a size derived from the memtable size. Only full-size files
/// are recycled, and after a second without demand all but two are deleted. A pooled file either has its old number, whose writes are
/// already in SSTables, or contains only zeros, so recovery finds nothing in it.
/// <para>Threads: <see cref="Take(ulong, long)"/> runs under the engine's write latch and does as little I/O as possible. The pool's own
/// thread, started on demand, zero-fills and pre-faults files. The node's workers are not used, because they may be busy for seconds and a
/// memtable flush must not wait for zero-filling.</para>
/// </remarks>
internal sealed class LogFilePool : IDisposable
{
    private const long BytesMaxMax = 4 * 1024 * 1024, FirstBytes = 128 * 1024, PageBytes = 4096;
    private const int KeptMax = 16, KeptIdleMax = 2;

    /// <summary>
    /// The number of full-size files prepared in advance. Two, because a memtable may fill just after a new file was begun.
    /// </summary>
    private const int PreparedMax = 2;

    private static readonly TimeSpan s_idleAfter = TimeSpan.FromSeconds(1);

    private readonly IFileSystem _files;
    private readonly string _directory, _name;
    private readonly Func<ulong> _newNumber;
    private readonly ITimer _idleTimer;    // runs while files are kept
    private readonly long _bytesMax;
    private readonly bool _isMapped;
    private readonly object _gate = new();
    private readonly Stack<LogFile> _kept = new();
    private readonly List<LogFile> _full = [], _obsolete = [];    // to be unmapped; to be recycled or deleted
    private Thread? _thread;
    private readonly Queue<LogFile> _prepared = new();
    private long _nextBytes;
    private int _lull;    // counts the shrinks; a file whose preparation began before one is discarded
    private long _taken, _takenBefore;    // files taken so far, and as of the last timer tick
    private bool _isBusy, _isFlushed, _wantsFile, _stopping;

    /// <param name="files">The file system.</param>
    /// <param name="directory">The engine's directory.</param>
    /// <param name="newNumber">Allocates numbers for prepared files.</param>
    /// <param name="name">The engine's name, for the thread name.</param>
    /// <param name="memtableBytes">The size of a full memtable.</param>
    /// <param name="timeProvider">The clock for the idle timer.</param>
    public LogFilePool(
        IFileSystem files, string directory, Func<ulong> newNumber, string name, long memtableBytes, TimeProvider timeProvider)
    {
        _files = files;
        _directory = directory;
        _newNumber = newNumber;
        _name = name;
        _bytesMax = Math.Clamp(memtableBytes / 4 / PageBytes * PageBytes, PageBytes, BytesMaxMax);
        _isMapped = files.TraitsOf(directory).CanMap;

        // The timer lives as long as the engine, so it must not capture the opening caller's execution context.
        using (ExecutionContext.SuppressFlow())
            _idleTimer = LastResort.NewTimer(timeProvider, OnTimer, Timeout.InfiniteTimeSpan, isRepeatable: true);
    }

    /// <summary>The total size of the pooled files.</summary>
    public long DiskBytes
    {
        get
        {
            lock (_gate)
                return (_kept.Count * _bytesMax) + _prepared.Sum(static file => file.Capacity);
        }
    }

    /// <summary>Returns a file of at least the given size, begun under the given log number.</summary>
    public LogFile Take(ulong number, long bytes)
    {
        LogFile? file;
        long newBytes;
        lock (_gate)
        {
            _taken++;
            if (_prepared.TryPeek(out file) && file.Capacity >= bytes)
                _prepared.Dequeue();
            else if (_bytesMax >= bytes)
                _kept.TryPop(out file);
            else
                file = null;

            // If no prepared file is ready, create a small one, because the writer must wait for its zero-filling.
            newBytes = Math.Max(Math.Min(_bytesMax, FirstBytes), (bytes + PageBytes - 1) / PageBytes * PageBytes);
        }

        file ??= new LogFile(_files, _directory, number, newBytes, _isMapped);
        try
        {
            file.Begin(number);
            return file;
        }
        catch
        {
            file.Delete();
            throw;
        }
    }

    /// <summary>Takes back files whose writes are in SSTables.</summary>
    public void Take(IReadOnlyList<LogFile> obsolete)
    {
        lock (_gate)
        {
            _obsolete.AddRange(obsolete);
            WakeLocked();
        }
    }

    /// <summary>Queues a full file to be unmapped in the background.</summary>
    public void Unmap(LogFile full)
    {
        lock (_gate)
        {
            _full.Add(full);
            WakeLocked();
        }
    }

    /// <summary>Asks the pool to prepare a file that will be needed soon.</summary>
    public void WantFile()
    {
        lock (_gate)
        {
            _wantsFile = true;
            WakeLocked();
        }
    }

    /// <summary>Records that the log is being fsynced, so that files prepared from now on are fsynced in advance.</summary>
    public void SetFlushed() => Volatile.Write(ref _isFlushed, true);

    /// <summary>Records that a memtable filled up. The pool then recycles files for as long as demand continues.</summary>
    public void SetBusy()
    {
        lock (_gate)
        {
            if (!_isBusy)
                _idleTimer.Change(s_idleAfter, Timeout.InfiniteTimeSpan);
            _isBusy = true;
        }
    }

    /// <summary>Deletes the pooled files and goes back to small ones, until a memtable fills up again.</summary>
    public void Shrink()
    {
        lock (_gate)
        {
            _lull++;
            _nextBytes = 0;
            _isBusy = _wantsFile = false;
            while (_kept.TryPop(out LogFile? file))
                _obsolete.Add(file);
            _obsolete.AddRange(_prepared);
            _prepared.Clear();
            if (_obsolete.Count > 0)
                WakeLocked();
        }
    }

    /// <summary>Stops the background thread, leaving its queued work undone.</summary>
    public void StopThread()
    {
        Thread? thread;
        lock (_gate)
        {
            _stopping = true;
            Monitor.PulseAll(_gate);
            thread = _thread;
        }

        thread?.Join();
    }

    /// <summary>Deletes the pooled files. The log must be closed.</summary>
    public void Dispose()
    {
        StopThread();
        _idleTimer.Dispose();
        Shrink();
        Return(_obsolete);
    }

    /// <summary>Recycles or deletes obsolete files on the calling thread.</summary>
    public void Return(IReadOnlyList<LogFile> obsolete)
    {
        foreach (LogFile file in obsolete)
        {
            file.Unmap();
            lock (_gate)
            {
                if (_isBusy && file.Capacity == _bytesMax && _kept.Count < KeptMax)
                {
                    _kept.Push(file);
                    continue;
                }
            }

            Delete(file);
        }
    }

    private void OnTimer()
    {
        lock (_gate)
        {
            if (!_isBusy || _stopping)
                return;
            if (_taken != _takenBefore)
            {
                _takenBefore = _taken;
                _idleTimer.Change(s_idleAfter, Timeout.InfiniteTimeSpan);
                return;
            }

            _obsolete.EnsureCapacity(_obsolete.Count + _kept.Count);
            _isBusy = false;
            while (_kept.Count > KeptIdleMax)
                _obsolete.Add(_kept.Pop());
            if (_obsolete.Count > 0)
                WakeLocked();
        }
    }

    private static void Delete(LogFile file)
    {
        try
        {
            file.Delete();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The next open deletes the file.
            file.Dispose();
        }
    }

    private void WakeLocked()
    {
        if (_stopping)
            return;
        if (_thread is not null)
        {
            Monitor.Pulse(_gate);
            return;
        }

        Thread thread = LastResort.NewThread($"shardforge-logs {_name}", () => FullHeap.KeepRunning(Run));
        try
        {
            thread.UnsafeStart();
            _thread = thread;
        }
        catch (OutOfMemoryException)
        {
            // The OS refused a thread. The next call tries again; until then, a writer creates its own file.
        }
    }

    private void Run()
    {
        while (true)
        {
            LogFile[] full, obsolete;
            bool wantsFile;
            lock (_gate)
            {
                while (!_wantsFile && _full.Count == 0 && _obsolete.Count == 0 && !_stopping)
                    Monitor.Wait(_gate);
                if (_stopping)
                    return;
                full = _full.ToArray();
                obsolete = _obsolete.ToArray();
                wantsFile = _wantsFile;
                _full.Clear();
                _obsolete.Clear();
                _wantsFile = false;
            }

            while (wantsFile && TryPrepare())
                continue;
            foreach (LogFile file in full)
                file.Unmap();
            Return(obsolete);
        }
    }

    /// <returns>False if enough files are prepared, or preparation failed.</returns>
    private bool TryPrepare()
    {
        LogFile? file;
        long bytes;
        int lull;
        lock (_gate)
        {
            if (_prepared.Count >= (_nextBytes == _bytesMax ? PreparedMax : 1))
                return false;
            lull = _lull;
            _nextBytes = bytes = Math.Min(_bytesMax, Math.Max(FirstBytes, 2 * _nextBytes));     // a shrink may reset it at once
            _kept.TryPop(out file);
        }

        try
        {
            file ??= new LogFile(_files, _directory, _newNumber(), bytes, _isMapped);
            file.Prepare(Volatile.Read(ref _isFlushed));
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or OutOfMemoryException)
        {
            // The writer that needs a file will try again and get the error itself.
            if (file is not null)
                Delete(file);
            return false;
        }

        lock (_gate)
        {
            if (lull != _lull)
            {
                _obsolete.Add(file);
                return false;
            }

            _prepared.Enqueue(file);
            return !_stopping;
        }
    }
}
