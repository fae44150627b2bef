using System.Diagnostics.CodeAnalysis;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using ShardForge.Storage.Lsm;

namespace ShardForge.Tests.Simulation;

internal enum EventKind
{
    WorkItem,
    Action,
    Timer,
    Thread,

    /// <summary>The process's <see cref="Cpu"/> may be free for the first event that waits for it.</summary>
    Turn,
}

/// <summary>Something that a process is to do. It is void if its timer or thread has another version by then.</summary>
internal readonly record struct ScheduledEvent(SimulatedProcess Process, EventKind Kind, object Target, long Version = 0);

/// <summary>One queue of events in virtual time. Only the thread with the baton runs, and it picks the next event when it blocks.</summary>
/// <remarks>Seeded delays of ready work decide the order of everything. No state of the simulation needs a lock.</remarks>
internal static class Scheduler
{
    private const int StackBytes = 8 * 1024 * 1024, FirstThreadId = 1_000_000;

    private static readonly PriorityQueue<ScheduledEvent, Due> s_events = new();
    private static readonly List<SimulatedThread> s_waiters = [], s_readers = [], s_started = [], s_workers = [];
    private static readonly Stack<SimulatedThread> s_idle = new();
    private static readonly XxHash3 s_hash = new();
    private static Dice s_order = null!;
    private static SimulatedThread s_caller = null!;
    private static long s_sequence;
    private static int s_threadCount, s_lateOneIn;
    private static TimeSpan s_now, s_skipped;

    /// <summary>The process that directs the run. It is never paused or killed.</summary>
    public static SimulatedProcess Director { get; private set; } = null!;

    public static SimulatedThread Current { get; private set; } = null!;

    /// <summary>The world's time since the start of the run.</summary>
    public static TimeSpan Now => s_now + Cpu.Elapsed;

    /// <summary>The world's time without the pauses of everything. Bounds on waits use this.</summary>
    public static TimeSpan RunningTime => Now - s_skipped;

    public static long EventCount { get; private set; }

    /// <summary>The source of the random bytes that the programs ask for.</summary>
    public static Dice Randomness { get; private set; } = null!;

    /// <summary>A hash of every scheduling decision, and of the time and bytes of every write to the network or a disk.</summary>
    public static ulong Hash => s_hash.GetCurrentHashAsUInt64();

    /// <summary>Receives a line for everything that goes into <see cref="Hash"/>.</summary>
    public static TextWriter? EventLog { get; set; }

    /// <summary>Runs a simulation, which begins with an action of the director, until some thread calls <see cref="End"/>.</summary>
    public static void Run(Dice dice, Action start)
    {
        (s_order, Randomness) = (dice.Split(), dice.Split());
        (s_now, s_skipped, s_sequence, s_threadCount, EventCount) = (default, default, 0, 0, 0);
        s_lateOneIn = s_order.Pick(0, 8, 30, 100);
        s_hash.Reset();
        Current = s_caller = NewThread(Director = new("", new Host(-1)));
        Post(Director, TimeSpan.Zero, start);
        Sleep(Timeout.InfiniteTimeSpan);
        SimulatedThread.EndAll([.. s_workers, .. s_started]);
        s_workers.Clear();
        s_idle.Clear();
        s_events.Clear();
        s_waiters.Clear();
        s_readers.Clear();
        s_started.Clear();
    }

    [DoesNotReturn]
    public static void End()
    {
        SimulatedThread me = Current;
        Cpu.EndEvent();
        s_caller.GiveBaton();
        while (true)
            me.TakeBaton();
    }

    /// <summary>Runs an action on a pool thread of a process. This is the only way for one process to make another do something.</summary>
    public static void Post(SimulatedProcess process, TimeSpan delay, Action action) =>
        Schedule(delay, new(process, EventKind.Action, action));

    public static void ScheduleSoon(ScheduledEvent what) => Schedule(Lag(), what);

    public static void Arm(object timer, TimeSpan delay) => Schedule(
        Current.Process.Host.ToWorldTime(delay) + Lag(), new(Current.Process, EventKind.Timer, timer, ++RuntimeInternals.Version(timer)));

    /// <summary>Lets the shortest time pass, so that a loop which reads the clock ends.</summary>
    public static void Tick() => s_now += new TimeSpan(Probes.IsInitializing || Cpu.Prices is not null ? 0 : 1);

    /// <summary>Pauses everything for a time, which costs nothing.</summary>
    public static void Skip(TimeSpan time) => (s_now, s_skipped) = (s_now + time, s_skipped + time);

    public static void Record(string what, long detail, ReadOnlySpan<byte> bytes)
    {
        s_hash.Append(MemoryMarshal.AsBytes<long>([Now.Ticks, detail]));
        s_hash.Append(bytes);
        if (EventLog is not null)
            Log($"{Current.Process.Name} {what} {detail} {bytes.Length} {XxHash3.HashToUInt64(bytes):x}");
    }

    /// <summary>Whether the thread can lose the baton here without holding up other processes, which share its statics.</summary>
    public static unsafe bool MayPreempt()
    {
        if (!RuntimeInternals.IsSimulated || Current.Process == Director)
            return false;

        // An epoch has only a pointer, which is null if the thread is in one already.
        ReadEpoch epoch = ReadEpoch.Enter();
        bool isInEpoch = *(nint*)&epoch == 0;
        epoch.Dispose();
        return !isInEpoch;
    }

    public static void Sleep(TimeSpan time) => Wait(null, time);

    /// <summary>Blocks until <see cref="Wake"/> is called for an object. Returns false if the time ran out first.</summary>
    public static bool Wait(object? on, TimeSpan time)
    {
        SimulatedThread me = Current;
        (me.WaitsFor, me.WasWoken) = (on, false);
        me.Version++;
        if (me.Epoch == 0 && (me.Epoch = LibraryHooks.EpochOfThread()) != 0)
            s_readers.Add(me);
        if (on is not null)
            s_waiters.Add(me);
        if (time != Timeout.InfiniteTimeSpan)
            Schedule(me.Process.Host.ToWorldTime(time), new(me.Process, EventKind.Thread, me, me.Version));
        if (PassBaton())
            me.TakeBaton();
        if (on is not null && !me.WasWoken)
            s_waiters.Remove(me);
        return me.WasWoken;
    }

    public static void Wake(object on, bool wakesAll)
    {
        for (int i = 0; i < s_waiters.Count; i++)
        {
            SimulatedThread thread = s_waiters[i];
            if (thread.WaitsFor != on)
                continue;
            s_waiters.RemoveAt(i--);
            thread.WasWoken = true;
            ScheduleSoon(new(thread.Process, EventKind.Thread, thread, ++thread.Version));
            if (!wakesAll)
                return;
        }
    }

    public static void ForgetWaiters(SimulatedProcess process)
    {
        s_waiters.RemoveAll(thread => thread.Process == process);

        // The processes share their read epochs. A thread that dies inside one would keep all others from deleting their files.
        foreach (SimulatedThread thread in s_readers.Where(thread => thread.Process == process))
            Marshal.WriteInt64(thread.Epoch, 0);
    }

    /// <summary>Takes over a thread that is about to start, and returns the body that it must run instead of its own.</summary>
    public static ParameterizedThreadStart Adopt(Thread real, Action<object?> body)
    {
        SimulatedThread thread = NewThread(Current.Process, real);
        s_started.Add(thread);
        ScheduleSoon(new(thread.Process, EventKind.Thread, thread));
        return argument =>
        {
            thread.TakeBaton();
            RuntimeInternals.IsSimulated = true;
            body(argument);
            Durability.CollectDebts();
            s_started.Remove(thread);
            Wake(real, wakesAll: true);
            PassBaton();
            RuntimeInternals.IsSimulated = false;
        };
    }

    public static bool Join(Thread real, TimeSpan time) => !s_started.Exists(thread => thread.Real == real) || Wait(real, time);

    // Ready work waits 1 to 30 µs for a CPU. In most seeds some of it waits for milliseconds, so that a round trip can overtake it.
    private static TimeSpan Lag() => Cpu.Prices is not null ? default : new(s_order.Between(10, s_order.OneIn(s_lateOneIn) ? 40_000 : 300));

    private static void Schedule(TimeSpan delay, ScheduledEvent what) => s_events.Enqueue(what, new((Now + delay).Ticks, ++s_sequence));

    /// <returns>False if the calling thread has the next event itself.</returns>
    private static bool PassBaton()
    {
        SimulatedThread me = Current, next = Current = PickThread();
        if (next != me)
            next.GiveBaton();
        return next != me;
    }

    private static SimulatedThread PickThread()
    {
        Cpu.EndEvent();
        SuiteSockets.Poll();
        while (true)
        {
            // The queue is never empty, because the director always has a timer.
            s_events.TryDequeue(out ScheduledEvent next, out Due due);
            SimulatedProcess process = next.Process;
            if (process.Cpu is { } cpu && !TakeTurn(cpu, due, ref next))
                continue;
            if (process.IsDead || (next.Kind == EventKind.Timer && RuntimeInternals.Version(next.Target) != next.Version)
                || (next.Kind == EventKind.Thread && ((SimulatedThread)next.Target).Version != next.Version))
            {
                continue;
            }

            s_now = new(Math.Max(s_now.Ticks, due.Ticks));
            if (process.IsPaused)
            {
                process.Held.Add(next);
                continue;
            }

            EventCount++;
            s_hash.Append(MemoryMarshal.AsBytes<long>([Now.Ticks, due.Sequence]));
            if (EventLog is not null)
                Log($"{process.Name} {due.Sequence} {next.Kind} {next.Target.GetType().Name}");
            process.Cpu?.BeginEvent(isOfThread: next.Kind == EventKind.Thread);
            if (next.Kind == EventKind.Thread)
                return (SimulatedThread)next.Target;

            // All processes share one pool, so a thread mostly takes the next event itself, which saves a context switch.
            SimulatedThread worker = s_idle.TryPop(out SimulatedThread? idle) ? idle : StartWorker(process);
            worker.Work = next;
            return worker;
        }
    }

    // While events wait for a CPU, the queue has exactly one turn for it. Returns false if no event of the process can run now.
    private static bool TakeTurn(Cpu cpu, Due due, ref ScheduledEvent next)
    {
        bool isTurn = next.Kind == EventKind.Turn, isFree = cpu.FreeAt.Ticks <= due.Ticks;
        if (!isTurn && isFree && cpu.Waiting.Count == 0)
            return true;
        if (!isTurn)
            cpu.Waiting.Enqueue(next);
        else if (isFree)
            next = cpu.Waiting.Dequeue();
        if (isTurn ? cpu.Waiting.Count > 0 : cpu.Waiting.Count == 1)
            s_events.Enqueue(new(next.Process, EventKind.Turn, cpu), new(Math.Max(due.Ticks, cpu.FreeAt.Ticks), ++s_sequence));
        return isTurn && isFree;
    }

    private static void Log(string line)
    {
        using Outside outside = new();
        EventLog!.WriteLine($"{Now.Ticks} {line}");
    }

    private static SimulatedThread StartWorker(SimulatedProcess process)
    {
        using Outside outside = new();
        SimulatedThread worker = NewThread(process);
        s_workers.Add(worker);
        new Thread(() => RunWorker(worker), StackBytes) { IsBackground = true }.UnsafeStart();
        return worker;
    }

    private static SimulatedThread NewThread(SimulatedProcess process, Thread? real = null) =>
        new(process, FirstThreadId + s_threadCount++, real);

    private static void RunWorker(SimulatedThread me)
    {
        Thread real = Thread.CurrentThread;
        RuntimeInternals.SetIsThreadPoolThread(real, true);
        me.TakeBaton();
        RuntimeInternals.IsSimulated = true;
        while (me.Work is var (process, kind, target, _))
        {
            if (process != me.Process)
                LibraryHooks.MoveThread(me.Process, me.Process = process);
            if (kind == EventKind.Timer)
                RuntimeHooks.Rearm(target);
            else if (kind == EventKind.WorkItem)
                me.Process.PendingWorkItems--;
            if (kind == EventKind.Action)
                ((Action)target)();
            else
                RuntimeInternals.DispatchWorkItem(null, target, real);
            Durability.CollectDebts();
            RuntimeInternals.ResetThreadPoolThread(null, real);
            me.Work = null;
            s_idle.Push(me);
            if (PassBaton())
                me.TakeBaton();
        }
    }

    private readonly record struct Due(long Ticks, long Sequence) : IComparable<Due>
    {
        public int CompareTo(Due other) => Ticks != other.Ticks ? Ticks.CompareTo(other.Ticks) : Sequence.CompareTo(other.Sequence);
    }
}
