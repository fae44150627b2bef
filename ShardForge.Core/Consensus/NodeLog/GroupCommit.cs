using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// The group commit queue: records of all replicas wait here until the log thread takes them for one write and one fsync.
/// </summary>
/// <remarks>
/// Any thread may add records, always under its replica's lock, which preserves each replica's order. The queue's lock is last in the lock
/// order and guards only memory; no waiter is completed under it. The layer above bounds the queue by limiting the bytes of proposals.
/// </remarks>
internal sealed class GroupCommit : DeferredWakes.IWakeable
{
    private static readonly TimeSpan s_awakeMax = TimeSpan.FromMicroseconds(200), s_nap = TimeSpan.FromMicroseconds(10);

    private readonly object _gate = new();                                  // a monitor: the log thread waits on it
    private List<PendingRecord> _waiting = [];
    private long _waitingBytes;
    private int _companionCount;
    private volatile int _writerCount;
    private bool _isWoken, _isSleeping;
    private GroupCommitState _state;
    private Exception? _failure;

    /// <summary>The bytes of record bodies that are queued or being written, and not yet durable.</summary>
    public long WaitingBytes => Interlocked.Read(ref _waitingBytes);

    /// <summary>
    /// How many of the taken records followed another record of the same writer, and so do not count as writers. Only the log thread uses
    /// and decrements this.
    /// </summary>
    public int TakenCompanionCount { get; set; }

    /// <summary>The number of writers whose records are queued.</summary>
    public int WriterCount => _writerCount;

    public Exception? Failure => Volatile.Read(ref _failure);

    public GroupCommitState State
    {
        get
        {
            lock (_gate)
                return _state;
        }
    }

    /// <summary>Atomically queues records.</summary>
    /// <param name="records">The records, which are written in the order of the calls.</param>
    /// <param name="isOwn">Whether the caller is the log thread, which may add records while the log is closing.</param>
    public void Add(ReadOnlySpan<PendingRecord> records, bool isOwn = false)
    {
        lock (_gate)
        {
            if (_failure is not null)
                Throw(_failure);
            ObjectDisposedException.ThrowIf(_state != GroupCommitState.Open && !isOwn, typeof(NodeLog));

            // Whatever may run out of memory comes first, and that includes a thread's first use of a thread-static field. After an
            // exception the caller uses the records' indexes again, and a log that had them twice could never be opened.
            _waiting.EnsureCapacity(_waiting.Count + records.Length);
            bool followsOwn = DeferredWakes.Holds(this), isDeferred = followsOwn || DeferredWakes.TryDefer(this);
            foreach (ref readonly PendingRecord record in records)
            {
                _waiting.Add(record);
                Interlocked.Add(ref _waitingBytes, record.BodyBytes);
            }

            _companionCount += followsOwn ? records.Length : records is [{ AtomicGroupCount: > 0 }, ..] ? records.Length - 1 : 0;
            _writerCount = _waiting.Count - _companionCount;
            if (!isDeferred)
                WakeForWorkLocked();
        }
    }

    public void WakeForWork()
    {
        lock (_gate)
            WakeForWorkLocked();
    }

    private void WakeForWorkLocked()
    {
        if (!_isSleeping || _waiting.Count == 0)
            return;
        _isSleeping = false;
        Monitor.Pulse(_gate);
    }

    /// <summary>
    /// Moves all queued records to <paramref name="records"/>, waiting up to <paramref name="patience"/> if there are none. Only the log
    /// thread calls this.
    /// </summary>
    /// <returns>False if there were no records.</returns>
    public bool Take(List<PendingRecord> records, TimeSpan patience)
    {
        lock (_gate)
        {
            _isSleeping = _waiting.Count == 0 && _state == GroupCommitState.Open && !_isWoken && patience != TimeSpan.Zero;
            if (_isSleeping)
                Monitor.Wait(_gate, patience);
            _isWoken = _isSleeping = false;
            (TakenCompanionCount, _companionCount, _writerCount) = (TakenCompanionCount + _companionCount, 0, 0);
            if (_waiting.Count == 0)
                return false;
            records.AddRange(_waiting);
            _waiting.Clear();
            if (_waiting.Capacity > 64 * 1024)
                _waiting = [];
            return true;
        }
    }

    /// <summary>Spins on the log thread until a record arrives, which saves its writer a wake-up.</summary>
    public void StayAwake(TimeSpan longest)
    {
        long begun = Stopwatch.GetTimestamp();
        while (WaitingBytes == 0 && Stopwatch.GetElapsedTime(begun) < longest)
            Thread.Yield();
    }

    /// <summary>
    /// Blocks the log thread until <paramref name="count"/> writers have queued records. Short waits spin, because a sleep may overshoot.
    /// </summary>
    /// <returns>False on timeout.</returns>
    public bool WaitForWriters(int count, TimeSpan patience)
    {
        for (long begun = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(begun) < patience;)
        {
            if (_writerCount >= count)
                return true;
            if (patience > s_awakeMax)
                ShortSleep.For(s_nap);
            else
                Thread.Yield();
        }

        return false;
    }

    /// <summary>Blocks the log thread, while it cannot write, until <see cref="Wake"/>, a kill, or the timeout.</summary>
    public void WaitForWake(TimeSpan patience)
    {
        lock (_gate)
        {
            if (!_isWoken && _state != GroupCommitState.Killed)
                Monitor.Wait(_gate, patience);
            _isWoken = false;
        }
    }

    /// <summary>Called by the log thread when <paramref name="bytes"/> of queued records have become durable.</summary>
    public void Done(long bytes) => Interlocked.Add(ref _waitingBytes, -bytes);

    /// <summary>Wakes the log thread for work other than a record.</summary>
    public void Wake()
    {
        lock (_gate)
        {
            _isWoken = true;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Stops accepting records. Queued records are still written when closing, but not after a kill.</summary>
    public void End(GroupCommitState state)
    {
        lock (_gate)
        {
            _state = state > _state ? state : _state;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Marks the log as failed and drops the queue. Every later <see cref="Add"/> throws the failure.</summary>
    public void Fail(Exception failure)
    {
        lock (_gate)
        {
            _failure ??= failure;
            _waiting.Clear();
        }
    }

    /// <summary>Throws the log's failure wrapped in a new exception, which preserves the original stack trace.</summary>
    public static void Throw(Exception failure) => throw new IOException(failure.Message, failure);
}

internal enum GroupCommitState
{
    Open,
    Closing,
    Killed,
}
