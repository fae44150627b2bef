using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Where records of all replicas wait for the log thread, which takes all that is there for one write and one flush.</summary>
/// <remarks>Threads: any adds, always under its replica's lock, so the order of one replica is kept; the log thread takes. The lock here is
/// the last in the order, guards memory only, and no waiter is completed under it. Bounded by what the layer above admits (proposals in
/// bytes).</remarks>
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

    /// <summary>Bytes of bodies that wait here or are with the log thread and not yet durable.</summary>
    public long WaitingBytes => Interlocked.Read(ref _waitingBytes);

    /// <summary>Of the log thread: how many of the records that it has taken came behind another one of the same writer. It counts them
    /// off.</summary>
    public int TakenCompanionCount { get; set; }

    /// <summary>Whose records wait here.</summary>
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

    /// <summary>Adds records of one replica, all or none.</summary>
    /// <param name="records">Written in the order of these calls.</param>
    /// <param name="isOwn">From the log thread, which goes on while the log is closing.</param>
    public void Add(ReadOnlySpan<PendingRecord> records, bool isOwn = false)
    {
        lock (_gate)
        {
            if (_failure is not null)
                Throw(_failure);
            ObjectDisposedException.ThrowIf(_state != GroupCommitState.Open && !isOwn, typeof(NodeLog));
            _waiting.EnsureCapacity(_waiting.Count + records.Length);       // all or none, also without memory
            foreach (ref readonly PendingRecord record in records)
            {
                _waiting.Add(record);
                Interlocked.Add(ref _waitingBytes, record.BodyBytes);
            }

            bool followsOwn = DeferredWakes.Holds(this);
            _companionCount += followsOwn ? records.Length : records is [{ JointCount: > 0 }, ..] ? records.Length - 1 : 0;
            _writerCount = _waiting.Count - _companionCount;
            if (!followsOwn && !DeferredWakes.TryDefer(this))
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

    /// <summary>For the log thread: appends all that waits to <paramref name="records"/>; waits up to <paramref name="patience"/> where
    /// that is nothing.</summary>
    /// <returns>False: nothing came.</returns>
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

    /// <summary>For the log thread: waits for a record without going to sleep, so that nobody has to wake it.</summary>
    public void StayAwake(TimeSpan longest)
    {
        long begun = Stopwatch.GetTimestamp();
        while (WaitingBytes == 0 && Stopwatch.GetElapsedTime(begun) < longest)
            Thread.Yield();
    }

    /// <summary>For the log thread: waits until so many writers are here. It sleeps only where it has the time to oversleep.</summary>
    /// <returns>False: they were not here in time.</returns>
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

    /// <summary>For the log thread, when it can write nothing: waits for <see cref="Wake"/>, a kill, or so long.</summary>
    public void WaitForWake(TimeSpan patience)
    {
        lock (_gate)
        {
            if (!_isWoken && _state != GroupCommitState.Killed)
                Monitor.Wait(_gate, patience);
            _isWoken = false;
        }
    }

    /// <summary>For the log thread: so many bytes are durable.</summary>
    public void Done(long bytes) => Interlocked.Add(ref _waitingBytes, -bytes);

    /// <summary>Something but a record needs the log thread.</summary>
    public void Wake()
    {
        lock (_gate)
        {
            _isWoken = true;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>No record is taken in any more. Closing: what waits is still written; killed: it is not.</summary>
    public void End(GroupCommitState state)
    {
        lock (_gate)
        {
            _state = state > _state ? state : _state;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>The log stopped: nothing is taken in any more, and every later <see cref="Add"/> throws this.</summary>
    public void Fail(Exception failure)
    {
        lock (_gate)
        {
            _failure ??= failure;
            _waiting.Clear();
        }
    }

    /// <summary>Throws what stopped the log, as a new error, so that the first one's stack stays as it is.</summary>
    public static void Throw(Exception failure) => throw new IOException(failure.Message, failure);
}

internal enum GroupCommitState
{
    Open,
    Closing,
    Killed,
}
