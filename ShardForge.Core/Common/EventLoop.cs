using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Common;

/// <summary>A thread that waits for sockets and timers, and itself runs the short work that they cause.</summary>
/// <remarks>
/// <code>
/// a round:   wait ─► run the readers and the timers ─► run what those have queued ─► wake the log, write to each peer once
/// </code>
/// The runtime's sockets and timers pass each event through a thread of their own and the thread pool, whose workers then spin. That costs
/// several context switches, and more CPU than a short statement.
/// <para>All nodes of a process share the <see cref="Main"/> loop. While that is full, clients' connections move to further loops, up to
/// one for each CPU (<see cref="LoopLoad"/>).</para>
/// <para>A loop is only a cheaper place for work that could run on the thread pool, and work moves there in three cases. A round that
/// takes too long gives its queue away. A watchdog replaces a thread that is stuck in one work item, so blocking is safe. And a loop that
/// further loops cannot relieve is paused, and only waits for sockets and timers.</para>
/// <para>A waiter resumes on a loop only if it began to wait there, so the application's code stays on its own threads. A wait for a
/// shared task needs <see cref="ThreadPoolYield.After"/> for that. A loop ends with its last socket and node. Thread-safe.</para>
/// <para>An exception of a work item stops the nodes (<see cref="LastResort"/>), and the loop goes on.</para>
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "Its threads dispose what it owns when they end.")]
internal sealed partial class EventLoop
{
    // After this many rounds with only one socket, the loop polls briefly for that client's next request.
    private const int LoneRoundsMin = 8;

    // A loop that has this many rounds in a window counts as busy.
    private const int BusyRoundsMin = 100;

    private static readonly TimeSpan s_busyWindow = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan s_roundMax = TimeSpan.FromMilliseconds(5), s_pause = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan s_takeoverGapMin = TimeSpan.FromMilliseconds(50), s_starvedRoundMax = TimeSpan.FromMilliseconds(50);

    // The CPU time after which a round gives its queue away, so that the heartbeats behind it are not late.
    private static readonly TimeSpan s_roundCpuMax = TimeSpan.FromMilliseconds(20);

    private static readonly Action<object?> s_wake = static sleeper => ((DeferredWakes.IWakeable)sleeper!).WakeForWork();

    [ThreadStatic]
    private static Runner? s_runner;

    private readonly Epoll _epoll;
    private readonly ConcurrentDictionary<long, PolledStream> _streams = new();
    private readonly KernelTimer _alarm;
    private readonly Lock _gate = new();
    private readonly Queue<(Action<object?> Work, object? State)> _work = new();
    private readonly List<DeferredWakes.IWakeable> _deferred = [];      // taken from the end
    private readonly SortedSet<LoopTimer.Start> _timers = new(LoopTimer.Start.Order);
    private volatile Runner? _runner;
    private volatile bool _isPaused;
    private bool _isWaiting, _isInterrupted, _isBusy, _isUnused, _hasEnded;
    private long _steps, _pausedAt, _takenOverAt, _wakesAt, _lastTimer;
    private long _alarmSetAt;   // zero while the watchdog's alarm is off

    private EventLoop(Epoll epoll, KernelTimer alarm) => (_epoll, _alarm) = (epoll, alarm);

    /// <summary>The loop that the calling thread runs, or null if there is none or it is paused.</summary>
    public static EventLoop? Current => s_runner is { Loop: { _isPaused: false } loop } runner && loop._runner == runner ? loop : null;

    /// <summary>Whether the calling thread runs a loop, even a paused one, or did so until it was replaced.</summary>
    public static bool IsOwnThread => s_runner is not null;

    /// <summary>Asserts, in an entry point of the public API, that the application's code has not been resumed on a loop.</summary>
    [Conditional("SHARDFORGE_INVARIANTS")]
    public static void CheckCallerIsOffLoop() => Invariant.Check(!IsOwnThread);

    /// <summary>Queues work on the calling thread's loop, or else on the preferred one, or else on the thread pool. Never throws.</summary>
    public static void Queue(IThreadPoolWorkItem work, EventLoop? preferred = null) => Queue(PoolWork.ExecuteItem, work, preferred);

    /// <inheritdoc cref="Queue(IThreadPoolWorkItem, EventLoop)"/>
    public static void Queue(Action work) => Queue(static work => ((Action)work!)(), work);

    /// <inheritdoc cref="Queue(IThreadPoolWorkItem, EventLoop)"/>
    public static void Queue(Action<object?> work, object? state, EventLoop? preferred = null)
    {
        if ((Current ?? preferred)?.TryQueue(work, state) != true)
            PoolWork.Queue(work, state);
    }

    /// <summary>Queues work on this loop, from any thread. It runs on the thread pool if the loop is paused or has ended.</summary>
    public void Resume(IThreadPoolWorkItem work)
    {
        if (!TryQueue(PoolWork.ExecuteItem, work))
            PoolWork.Queue(work);
    }

    /// <summary>Wakes a sleeper at the end of the round. Returns false if the calling thread runs no loop.</summary>
    public static bool TryDefer(DeferredWakes.IWakeable sleeper)
    {
        if (Current is not { } loop)
            return false;
        lock (loop._gate)
        {
            if (loop._runner != s_runner)
                return false;
            FullHeap.Retry(loop._deferred, static deferred => deferred.EnsureCapacity(deferred.Count + 1));
            if (!loop._deferred.Contains(sleeper))
                loop._deferred.Insert(sleeper.IsLast ? 0 : loop._deferred.Count, sleeper);
        }

        return true;
    }

    /// <summary>Adds a timer. Returns false if the loop is ending.</summary>
    public bool TrySchedule(LoopTimer.Start timer)
    {
        lock (_gate)
        {
            if (_isUnused)
                return false;
            timer.Number = ++_lastTimer;
            _timers.Add(timer);
            if (!_isWaiting || _isInterrupted || timer.DueAt >= _wakesAt)
                return true;
            _isInterrupted = true;
        }

        _epoll.Interrupt();
        return true;
    }

    public void Unschedule(LoopTimer.Start timer)
    {
        lock (_gate)
            _timers.Remove(timer);
    }

    private static EventLoop? TryStart()
    {
        if (SpareDescriptors.AreShort || Epoll.TryCreate() is not { } epoll)
            return null;
        if (KernelTimer.TryCreate() is { } alarm)
        {
            EventLoop loop = new(epoll, alarm);
            bool isWatched = TryStartThread(loop.Watch, "shardforge-watch");
            if (isWatched && TryStartThread((loop._runner = new Runner(loop)).Run, "shardforge-loop"))
                return loop;
            lock (loop._gate)
                loop.EndWatchdogLocked();
            if (!isWatched)
                alarm.Dispose();
        }

        epoll.Dispose();
        return null;
    }

    private static bool TryStartThread(Action run, string name)
    {
        try
        {
            LastResort.NewThread(name, () => FullHeap.KeepRunning(run)).UnsafeStart();
            return true;
        }
        catch (Exception error) when (error is OutOfMemoryException or ThreadStartException)
        {
            return false;
        }
    }

    private void Stop()
    {
        lock (_gate)
            _isUnused = true;
        _epoll.Interrupt();
    }

    private bool TryQueue(Action<object?> work, object? state)
    {
        lock (_gate)
        {
            if (_isPaused || _isUnused)
                return false;
            FullHeap.Retry((_work, work, state), static given => given._work.Enqueue((given.work, given.state)));
            if (!_isWaiting || _isInterrupted)
                return true;
            _isInterrupted = true;
        }

        _epoll.Interrupt();
        return true;
    }

    // Queues the timers that are due, or all of them if the loop is ending. Returns the milliseconds until the next one.
    private int QueueTimersLocked()
    {
        long now = Stopwatch.GetTimestamp();
        for (; _timers.Min is { } next; _timers.Remove(next))
        {
            if (!_isUnused && (_wakesAt = next.DueAt) > now)
                return (int)Math.Min(Math.Ceiling(Stopwatch.GetElapsedTime(now, next.DueAt).TotalMilliseconds), int.MaxValue);
            if (next.Timer.MayBeLong && _isBusy)
                PoolWork.Queue(next.Timer);
            else
                _work.Enqueue((PoolWork.ExecuteItem, next.Timer));
        }

        _wakesAt = long.MaxValue;
        return Timeout.Infinite;
    }

    private void SetAlarmLocked(long now)
    {
        _alarm.Set(now == 0 ? TimeSpan.Zero : s_roundMax);
        _alarmSetAt = now;
    }

    private void EndWatchdogLocked()
    {
        _hasEnded = true;
        _alarm.Set(TimeSpan.FromMicroseconds(100));
    }

    private void PauseLocked() => (_isPaused, _pausedAt) = (true, Stopwatch.GetTimestamp());

    private void GiveWorkAwayLocked()
    {
        while (_work.TryDequeue(out (Action<object?> Work, object? State) next))
            PoolWork.Queue(next.Work, next.State);
    }

    // The loop puts the alarm off while it makes progress, so only a long round wakes the watchdog. That never replaces a waiting thread,
    // so only one thread uses the epoll.
    private void Watch()
    {
        int collections = 0;
        for (long seen = -1; ;)
        {
            _alarm.Wait();
            HeapWatch.Look();
            bool hasCollected = collections != (collections = GC.CollectionCount(0));
            bool isStuck = Volatile.Read(ref _steps) == seen && !Volatile.Read(ref _isWaiting) && IsStuck(seen, hasCollected);
            lock (_gate)
            {
                if (_hasEnded)
                    break;
                if (_isWaiting)
                    SetAlarmLocked(0);
                else if (isStuck && _steps == seen)
                    TakeOverLocked();
                seen = _steps;
            }
        }

        _alarm.Dispose();
    }

    private bool IsStuck(long step, bool hasCollected)
    {
        try
        {
            return SpareDescriptors.AreShort || _runner?.Stall.IsStuck(step, hasCollected) != false;
        }
        catch (OutOfMemoryException)
        {
            return true;
        }
    }

    private void TakeOverLocked()
    {
        try
        {
            Runner next = new(this);
            GiveWorkAwayLocked();
            if (!TryStartThread(next.Run, "shardforge-loop"))
                return;
            (_runner, _isWaiting) = (next, true);
            if (Stopwatch.GetElapsedTime(_takenOverAt) < s_takeoverGapMin)
                PauseLocked();
            _takenOverAt = Stopwatch.GetTimestamp();
        }
        catch (OutOfMemoryException)
        {
            // The next look tries again.
        }
    }

    /// <summary>One thread's time as the loop. It ends when the loop does, or after the work item during which it was replaced.</summary>
    private sealed class Runner(EventLoop loop)
    {
        private readonly HashSet<PolledStream> _active = [];       // in this window
        private TimeSpan _busy, _cpu;
        private (TimeSpan Cpu, long Blocks)? _halfway;
        private long _windowAt, _loneId, _blocks, _countedSince;
        private int _messages, _rounds, _loneRounds, _eventCount, _countedRounds;

        public EventLoop Loop => loop;

        public ThreadStall Stall { get; } = new();

        private BusyPoll Poll => field ??= new BusyPoll(() => (_eventCount = loop._epoll.Wait(0)) > 0);

        // If the loop's own steps run out of memory, this is called again. They lose neither work, nor a timer, nor a socket's event.
        public void Run()
        {
            s_runner = this;
            Stall.WatchCurrentThread();
            while (TryWait())
            {
                long begun = Stopwatch.GetTimestamp();
                _halfway = null;
                while (TakeNext(IsLate(Stopwatch.GetElapsedTime(begun))) is { } next)
                    LastResort.Run(next.State, next.Work);

                _busy += Stopwatch.GetElapsedTime(begun);
            }
        }

        // The usage costs a system call, so it is read only once a round has lasted for a while.
        private bool IsLate(TimeSpan passed)
        {
            if (passed < s_roundMax / 2)
                return false;
            (TimeSpan Cpu, long Blocks) now = Epoll.ReadThreadUsage(), before = _halfway ??= now;
            return now.Cpu - before.Cpu > s_roundCpuMax || now.Blocks > before.Blocks || passed > s_starvedRoundMax;
        }

        private (Action<object?> Work, object? State)? TakeNext(bool isLate)
        {
            lock (loop._gate)
            {
                if (loop._runner != this)
                    return null;
                loop._steps++;
                if (isLate)
                    loop.GiveWorkAwayLocked();
                if (loop._work.TryDequeue(out (Action<object?>, object?) next))
                    return next;
                if (loop._deferred is not [.., DeferredWakes.IWakeable sleeper])
                    return null;
                loop._deferred.RemoveAt(loop._deferred.Count - 1);
                return (s_wake, sleeper);
            }
        }

        /// <summary>Waits until there is work. Returns false if this thread is no longer the loop.</summary>
        private bool TryWait()
        {
            bool isIdle;
            int milliseconds;
            lock (loop._gate)
            {
                if (loop._runner != this)
                    return false;
                milliseconds = loop.QueueTimersLocked();
                isIdle = loop._work.Count + loop._deferred.Count == 0;
                if (isIdle && loop._isUnused)
                {
                    loop._runner = null;
                    loop.EndWatchdogLocked();
                    loop._epoll.Dispose();
                    return false;
                }

                // A busy loop saves the two system calls, because its next round comes before the alarm does.
                if (isIdle && !loop._isBusy && loop._alarmSetAt != 0)
                    loop.SetAlarmLocked(0);
                (loop._isWaiting, loop._isInterrupted) = (true, false);
            }

            // The epoll reports an event only once, so nothing between the wait and the streams may need memory.
            _active.EnsureCapacity(_active.Count + Epoll.EventsMax);
            _eventCount = 0;
            if (isIdle && _loneRounds >= LoneRoundsMin && !loop._isPaused)
                Poll.Wait();
            if (_eventCount == 0)
                _eventCount = loop._epoll.Wait(isIdle ? milliseconds : 0);
            HeapWatch.Look();
            TellStreams();
            bool isTooMuch = ReviewLoad();
            lock (loop._gate)
            {
                if (isTooMuch)
                    loop.PauseLocked();
                else if (loop._isPaused && Stopwatch.GetElapsedTime(loop._pausedAt) > s_pause)
                    loop._isPaused = false;
                BeginRoundLocked(Stopwatch.GetTimestamp());
            }

            return true;
        }

        private void BeginRoundLocked(long now)
        {
            if (loop._alarmSetAt == 0 || Stopwatch.GetElapsedTime(loop._alarmSetAt, now) > s_roundMax / 2)
                loop.SetAlarmLocked(now);
            if (Stopwatch.GetElapsedTime(_countedSince, now) is var counted && counted > s_busyWindow)
                (loop._isBusy, _countedRounds, _countedSince) = (_countedRounds >= BusyRoundsMin * (counted / s_busyWindow), 0, now);
            _countedRounds++;
            loop._isWaiting = false;
            loop._steps++;
            loop.QueueTimersLocked();
        }

        private void TellStreams()
        {
            // The readers that are queued here need no interrupt, because the queue is looked at next.
            loop._isInterrupted = true;
            int before = _messages;
            for (int i = 0; i < _eventCount; i++)
            {
                (long id, bool hasEnded) = loop._epoll.EventAt(i);
                if (!loop._streams.TryGetValue(id, out PolledStream? stream))
                    continue;
                stream.OnReadable(hasEnded);
                _active.Add(stream);
                (_loneRounds, _loneId) = (id == _loneId ? Math.Min(_loneRounds + 1, LoneRoundsMin) : 0, id);
                _messages++;
            }

            _rounds += _messages > before ? 1 : 0;
        }

        /// <summary>Moves connections at the end of a window. Returns whether the loop has to be paused.</summary>
        private bool ReviewLoad()
        {
            TimeSpan passed = Stopwatch.GetElapsedTime(_windowAt);
            if (!LoopLoad.HasEnded(passed, _busy))
                return false;
            (TimeSpan cpu, long blocks) = Epoll.ReadThreadUsage();
            LoopLoad load = new(passed, _busy, cpu - _cpu, blocks - _blocks, _messages, _rounds);
            bool counts = _windowAt != 0 && !loop._isPaused;
            bool wantsPool = false;
            try
            {
                wantsPool = counts && load.WantsThreadPool(Environment.ProcessorCount, _active.Any(static stream => stream.IsClient));
                if (counts)
                    loop.Balance(load, _active);
            }
            catch (OutOfMemoryException)
            {
                // The next window tries again.
            }

            (_busy, _cpu, _blocks, _windowAt, _messages, _rounds) = (default, cpu, blocks, Stopwatch.GetTimestamp(), 0, 0);
            _active.Clear();
            return wantsPool;
        }
    }
}
