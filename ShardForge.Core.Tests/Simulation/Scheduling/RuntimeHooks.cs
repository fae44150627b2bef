using System.Net.Sockets;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>The methods of the runtime in which all work, time, blocking and chance end, and what the simulation does instead.</summary>
internal static unsafe class RuntimeHooks
{
    private const string Threading = "System.Threading.", Transactions = "System.Transactions.Local";

    private static readonly TimeSpan s_yield = TimeSpan.FromMicroseconds(50);
    private static readonly DateTime s_start = new(2030, 1, 1, 0, 0, 0, DateTimeKind.Utc);
    private static readonly Dictionary<nint, object> s_waitHandles = [];

    // Each type has its own series of hash codes, so those of static objects, which only the first seed asks for, shift no others.
    private static readonly Dictionary<nint, Dice> s_objectHashes = [];
    private static int s_lastTransaction;

    private static SimulatedProcess Process => Scheduler.Current.Process;

    public static void Reset()
    {
        s_waitHandles.Clear();
        s_objectHashes.Clear();
        s_lastTransaction = 0;

        // This draws random numbers, which it would do only in the first seed.
        RuntimeHelpers.RunClassConstructor(typeof(System.Diagnostics.Activity).TypeHandle);
    }

    // ---- the thread pool

    [Hook(Threading + "ThreadPoolWorkQueue", "Enqueue")]
    public static void Enqueue(object queue, object work, bool isGlobal) => EnqueueFirst(queue, work);

    [Hook(Threading + "ThreadPoolWorkQueue", "EnqueueAtHighPriority")]
    public static void EnqueueFirst(object queue, object work)
    {
        Process.PendingWorkItems++;
        Scheduler.ScheduleSoon(new(Process, EventKind.WorkItem, work));
    }

    [Hook(Threading + "ThreadPool", "get_PendingWorkItemCount")]
    public static long CountPending() => Process.PendingWorkItems;

    [Hook(Threading + "ThreadPool", "NotifyThreadBlocked")]
    public static bool NotifyBlocked() => false;

    [Hook(Threading + "ThreadPool", "NotifyWorkItemProgress")]
    public static void NotifyProgress()
    {
    }

    // ---- timers and clocks

    [Hook(Threading + "TimerQueue", "UpdateTimer")]
    public static bool SetTimer(object queue, object timer, uint dueTime, uint period)
    {
        (RuntimeInternals.DueTime(timer), RuntimeInternals.Period(timer)) = (dueTime, period == 0 ? uint.MaxValue : period);
        Scheduler.Arm(timer, TimeSpan.FromMilliseconds(dueTime));
        return true;
    }

    [Hook(Threading + "TimerQueue", "DeleteTimer")]
    public static void DeleteTimer(object? queue, object timer)
    {
        RuntimeInternals.DueTime(timer) = RuntimeInternals.Period(timer) = uint.MaxValue;
        RuntimeInternals.Version(timer)++;
    }

    /// <summary>Sets a timer that is about to fire for its next period, if it has one.</summary>
    public static void Rearm(object timer)
    {
        if (RuntimeInternals.Period(timer) is not uint.MaxValue and uint period)
            Scheduler.Arm(timer, TimeSpan.FromMilliseconds(period));
        else
            DeleteTimer(null, timer);
    }

    // The thread may lose the baton between the reading and its use, which is where leases break.
    [Hook("System.Diagnostics.Stopwatch", "GetTimestamp")]
    public static long ReadStopwatch()
    {
        Scheduler.Tick();
        long reading = Process.Host.ReadMonotonicClock().Ticks * TimeSpan.NanosecondsPerTick;
        Probes.Pass(Probes.Clock);
        return reading;
    }

    [Hook("System.Environment", "get_TickCount64")]
    public static long ReadTickCount() => Process.Host.ReadMonotonicClock().Ticks / TimeSpan.TicksPerMillisecond;

    [Hook("System.DateTime", "get_UtcNow")]
    public static DateTime ReadWallClock() => s_start + Process.Host.Time + Process.Host.WallClockOffset;

    // All ambient transactions of a real process share one timer for their timeouts, so here they have none. The result is their id.
    [Hook("System.Transactions.TransactionTable", "Add", Transactions)]
    public static int AddTimeout(object table, object transaction) => ++s_lastTransaction;

    [Hook("System.Transactions.TransactionTable", "Remove", Transactions)]
    public static void RemoveTimeout(object transaction)
    {
    }

    // ---- threads and blocking, on which SemaphoreSlim, ManualResetEventSlim, Task.Wait and Monitor are built

    [Hook(Threading + "Thread", "StartCore")]
    public static void StartThread(Thread thread)
    {
        const BindingFlags Private = BindingFlags.NonPublic | BindingFlags.Instance;
        using Outside outside = new();
        object helper = typeof(Thread).GetField("_startHelper", Private)!.GetValue(thread)!;
        FieldInfo field = helper.GetType().GetField("_start", Private)!;
        object start = field.GetValue(helper)!;
        field.SetValue(helper,
            Scheduler.Adopt(thread, start is ThreadStart plain ? _ => plain() : ((ParameterizedThreadStart)start).Invoke));
        RuntimeInternals.StartCore(thread);
    }

    [Hook(Threading + "Thread", "Join")]
    public static bool Join(Thread thread, int milliseconds) => Scheduler.Join(thread, TimeSpan.FromMilliseconds(milliseconds));

    [Hook(Threading + "Thread", "Sleep")]
    public static void Sleep(int milliseconds) => Scheduler.Sleep(milliseconds == 0 ? s_yield : TimeSpan.FromMilliseconds(milliseconds));

    [Hook(Threading + "Thread", "Yield")]
    public static bool Yield()
    {
        Scheduler.Sleep(s_yield);
        return true;
    }

    [Hook(Threading + "Lock", "Wait")]
    public static bool WaitForPulse(object gate, int milliseconds, object owner)
    {
        (Lock held, int depth) = ((Lock)gate, 0);
        for (; held.IsHeldByCurrentThread; depth++)
            held.Exit();
        bool wasPulsed = Scheduler.Wait(gate, TimeSpan.FromMilliseconds(milliseconds));
        for (; depth > 0; depth--)
            held.Enter();
        return wasPulsed;
    }

    [Hook(Threading + "Lock", "Pulse")]
    public static void Pulse(object gate) => Scheduler.Wake(gate, wakesAll: false);

    [Hook(Threading + "Lock", "PulseAll")]
    public static void PulseAll(object gate) => Scheduler.Wake(gate, wakesAll: true);

    // The real handle keeps the state, and is only ever polled.
    [Hook(Threading + "WaitHandle", "WaitOneCore")]
    public static int WaitForHandle(nint handle, int milliseconds, bool isTrivial)
    {
        using Outside outside = new();
        TimeSpan end = Process.Host.Time + TimeSpan.FromMilliseconds(milliseconds);
        while (true)
        {
            int result = RuntimeInternals.WaitOneCore(null, handle, 0, isTrivial);
            if (result != WaitHandle.WaitTimeout || (milliseconds >= 0 && Process.Host.Time >= end))
                return result;
            Scheduler.Wait(WaitersOf(handle), milliseconds < 0 ? Timeout.InfiniteTimeSpan : end - Process.Host.Time + s_yield);
        }
    }

    [Hook(Threading + "EventWaitHandle", "Set")]
    public static bool SetEvent(EventWaitHandle handle)
    {
        using Outside outside = new();
        Scheduler.Wake(WaitersOf(handle.SafeWaitHandle.DangerousGetHandle()), wakesAll: true);
        return handle.Set();
    }

    // ---- chance and identities

    [Hook("Interop", "GetRandomBytes")]
    public static void RandomBytes(byte* buffer, int length)
    {
        for (int i = 0; i < length; i++)
            buffer[i] = (byte)Scheduler.Randomness.Next();
    }

    [Hook("Interop", "GetCryptographicallySecureRandomBytes")]
    public static void GuidBytes(byte* buffer, int length) => RandomBytes(buffer, length);

    [Hook("System.Security.Cryptography.RandomNumberGeneratorImplementation", "GetBytes", "System.Security.Cryptography")]
    public static void SecretBytes(byte* buffer, int length) => RandomBytes(buffer, length);

    // This writes a seeded hash code into the object's header, unless a lock is using the header.
    [Hook("System.Runtime.CompilerServices.RuntimeHelpers", "GetHashCode")]
    public static int ObjectHash(object? of)
    {
        const int HasHash = 0x0C000000, HashMask = 0x03FFFFFF;
        if (of is not null && RuntimeInternals.TryGetHashCode(null, of) == 0)
        {
            Dice series = CollectionsMarshal.GetValueRefOrAddDefault(s_objectHashes, of.GetType().TypeHandle.Value, out _) ??= new(1);
            fixed (byte* fields = &Unsafe.As<StrongBox<byte>>(of).Value)
            {
                int* header = (int*)(fields - sizeof(nint)) - 1;
                if ((*header & (HasHash | HashMask)) == 0)
                    *header |= HasHash | series.Between(1, HashMask);
            }
        }

        using Outside outside = new();
        return RuntimeHelpers.GetHashCode(of);
    }

    [Hook("System.Environment", "get_CurrentManagedThreadId")]
    public static int ThreadId() => Scheduler.Current.Id;

    [Hook(Threading + "Thread", "GetCurrentProcessorId")]
    public static int CpuId() => 0;

    // ---- facts of the real machine, which the nodes would report to each other

    [Hook("System.Environment", "get_ProcessId")]
    public static int ProcessId() => 100 + Process.Host.Index;

    [Hook("System.Environment", "get_CpuUsage")]
    public static Environment.ProcessCpuUsage CpuUsage() =>
        Unsafe.BitCast<Int128, Environment.ProcessCpuUsage>(Process.Cpu is { } cpu ? (cpu.Used + cpu.Pretended).Ticks : 0);

    [Hook("System.Environment", "get_WorkingSet")]
    public static long WorkingSet() => 100 * 1024 * 1024;

    [Hook("System.GC", "GetTotalMemory")]
    public static long HeapBytes(bool collects) => 50 * 1024 * 1024;

    [Hook("System.Runtime.JitInfo", "GetCompilationTime")]
    public static TimeSpan CompilationTime(bool ofThread) => TimeSpan.Zero;

    [Hook(typeof(Socket), ".ctor", Kind = HookKind.Observes)]
    public static void OpenSocket(object socket, AddressFamily family, SocketType type, ProtocolType protocol)
    {
        if (!SuiteRun.IsRunning)
            Report.Fail($"A real socket was opened.\n{Environment.StackTrace}");
    }

    private static object WaitersOf(nint handle) => CollectionsMarshal.GetValueRefOrAddDefault(s_waitHandles, handle, out _) ??= new();
}
