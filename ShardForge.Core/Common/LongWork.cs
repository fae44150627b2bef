using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// Runs the time slices of long statements, background jobs and logins on the thread pool, so that they do not delay short requests.
/// </summary>
/// <remarks>
/// <code>
/// database a   ■ ■ ■ ■ ■ ■        one slice of each owner in turn:   a b logins a b a a a a
/// database b   ■ ■
/// logins       ■
/// </code>
/// A thread that wakes up for a point read may wait milliseconds for a CPU that computes. So while there are short requests, the slices get
/// fewer threads than there are CPUs. Otherwise they get all. Flushes and compactions have threads of their own, which are counted here and
/// pause by themselves (<see cref="IsCrowded"/>).
/// <para>A slice may block, or go on into the application's code. It stops counting after a while, so nothing can wait for it for ever. All
/// nodes of a process share the CPUs, and so one instance. Thread-safe.</para>
/// </remarks>
/// <param name="cpus">The number of CPUs.</param>
[SuppressMessage("Design", "CA1001", Justification = "The timer is set only while slices wait.")]
internal sealed class LongWork(int cpus)
{
    /// <summary>The owners that are no database. A database's number is not negative.</summary>
    public const long Background = -1, Logins = -2;

    /// <summary>A request that ends within this time is short, and work that has computed for this long is long.</summary>
    public static readonly TimeSpan ShortMax = TimeSpan.FromMilliseconds(10);

    // A short request announces more of them for this long.
    private const int ShortMemoryMilliseconds = 200;

    private const int StuckMilliseconds = 50, LateLoginMilliseconds = 100, OldLoginMilliseconds = 2_000;

    [ThreadStatic]
    private static Slice? s_current;

    private readonly Lock _gate = new();
    private readonly Dictionary<long, LinkedList<Slice>> _queues = [];
    private readonly Queue<long> _owners = new();       // those with a queue, in the order of their next slices
    private readonly List<Slice> _running = [];
    private ITimer? _timer;
    private long _sharesUntil;
    private int _ownThreads, _sliceThreads;
    private bool _isTimerSet, _takesNewest;
    private volatile bool _isBusy, _hasBacklog;

    public static LongWork OfProcess { get; } = new(Environment.ProcessorCount);

    /// <summary>The owner of the slice that the calling thread runs, or null if it runs none.</summary>
    public static long? CurrentOwner => s_current?.Owner;

    /// <summary>Gives a slice to a thread.</summary>
    public Action<IThreadPoolWorkItem> Start { get; init; } = PoolWork.Queue;

    /// <summary>A monotonic clock in milliseconds.</summary>
    public Func<long> Clock { get; init; } = static () => Environment.TickCount64;

    /// <summary>Whether any slice waits for a thread.</summary>
    public bool HasBacklog => _hasBacklog;

    public int Cpus => cpus;

    /// <summary>Whether short requests have arrived beside long work lately.</summary>
    public bool IsShared => Clock() < Volatile.Read(ref _sharesUntil);

    // Twice the CPUs leave room for slices that wait for a disk.
    private int ThreadsMax => IsShared ? Math.Max(1, cpus - 1 - (cpus / 8)) : 2 * cpus;

    /// <summary>Notes a short request. While there is no long work, this only reads a flag.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void NoteShort()
    {
        if ((_isBusy || Volatile.Read(ref _ownThreads) > 0) && Clock() + ShortMemoryMilliseconds is var until && until != _sharesUntil)
            Volatile.Write(ref _sharesUntil, until);
    }

    /// <summary>Counts threads outside the pool that begin long work, or with a negative number, that pause or end it.</summary>
    public void CountThreads(int count) => Interlocked.Add(ref _ownThreads, count);

    /// <summary>Whether the counted threads, alone or with the slices, leave no CPU to the short requests that arrive.</summary>
    public bool IsCrowded(bool countsSlices) =>
        IsShared && Volatile.Read(ref _ownThreads) + (countsSlices ? Volatile.Read(ref _sliceThreads) : 0) > ThreadsMax;

    /// <summary>Queues a slice behind the others of its owner.</summary>
    public void Queue(long owner, Action work)
    {
        lock (_gate)
        {
            Slice slice = new(this, owner, work) { QueuedAt = Clock() };
            if (!_queues.TryGetValue(owner, out LinkedList<Slice>? queue))
            {
                _owners.EnsureCapacity(_owners.Count + 1);
                _queues[owner] = new([slice]);
                _owners.Enqueue(owner);
            }
            else
            {
                queue.AddLast(slice);
            }

            StartLocked();
        }
    }

    private void StartLocked()
    {
        try
        {
            long now = Clock();
            while (_running is [var oldest, ..] && now - oldest.StartedAt >= StuckMilliseconds)
                _running.RemoveAt(0);
            for (int most = ThreadsMax; _running.Count < most && _owners.TryPeek(out long owner);)
            {
                // A slice leaves its queue only once the pool has it, in case memory runs out.
                LinkedList<Slice> queue = _queues[owner];
                LinkedListNode<Slice> next = owner == Logins && IsNewestLoginNext(now - queue.First!.Value.QueuedAt)
                    ? queue.Last! : queue.First!;
                next.Value.StartedAt = now;
                _running.Add(next.Value);
                Start(next.Value);
                queue.Remove(next);
                _owners.Dequeue();
                if (queue.Count > 0)
                    _owners.Enqueue(owner);
                else
                    _queues.Remove(owner);
            }

            if (_owners.Count > 0 && !_isTimerSet)
                _isTimerSet = (_timer ??= CreateTimer()).Change(TimeSpan.FromMilliseconds(StuckMilliseconds), Timeout.InfiniteTimeSpan);
        }
        catch (OutOfMemoryException)
        {
            // The next slice that is queued or ends tries again.
        }

        Volatile.Write(ref _sliceThreads, _running.Count);
        (_hasBacklog, _isBusy) = (_owners.Count > 0, _owners.Count + _running.Count > 0);
    }

    // In a long queue, every client would give up just before its login ends, and connect again. So the newest goes first. The very old
    // ones get every other slice: they are patient, or have gone and cost nothing.
    private bool IsNewestLoginNext(long longestWait) =>
        longestWait > LateLoginMilliseconds && (longestWait < OldLoginMilliseconds || (_takesNewest = !_takesNewest));

    private ITimer CreateTimer()
    {
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        return LastResort.NewTimer(TimeProvider.System, OnTimer, Timeout.InfiniteTimeSpan, isRepeatable: true);
    }

    private void OnTimer()
    {
        lock (_gate)
        {
            _isTimerSet = false;
            StartLocked();
        }
    }

    private void End(Slice slice)
    {
        lock (_gate)
        {
            _running.Remove(slice);
            StartLocked();
        }
    }

    private sealed class Slice(LongWork scheduler, long owner, Action work) : IThreadPoolWorkItem
    {
        public long Owner => owner;

        public long QueuedAt { get; init; }

        public long StartedAt { get; set; }

        public void Execute()
        {
            // A thread's first use of a thread-static field needs memory.
            FullHeap.Retry(this, static slice => s_current = slice);
            try
            {
                work();
            }
            finally
            {
                s_current = null;
                scheduler.End(this);
            }
        }
    }
}
