using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>A real thread that runs only while it holds the baton.</summary>
internal sealed unsafe partial class SimulatedThread
{
    private const int SemaphoreBytes = 64;

    // A native semaphore, because the runtime's own waits are simulated.
    private readonly void* _baton = NativeMemory.AllocZeroed(SemaphoreBytes);
    private volatile int _nativeId;
    private volatile bool _isOver, _stays;

    public SimulatedThread(SimulatedProcess process, int id, Thread? real)
    {
        (Process, Id, Real) = (process, id, real);
        _ = Initialize(_baton, isShared: 0, value: 0);
    }

    public int Id { get; }

    /// <summary>The process for which the thread runs. A pool thread gets that of each event.</summary>
    public SimulatedProcess Process { get; set; }

    /// <summary>The thread that the program has started, or null for one of the pool.</summary>
    public Thread? Real { get; }

    /// <summary>The event that a pool thread runs, or null if it is idle.</summary>
    public ScheduledEvent? Work { get; set; }

    public object? WaitsFor { get; set; }

    public bool WasWoken { get; set; }

    /// <summary>Counts the waits, so that the timeout of an earlier one is ignored.</summary>
    public long Version { get; set; }

    /// <summary>The address of the thread's read epoch, or 0 if it had none when it last began to wait.</summary>
    public nint Epoch { get; set; }

    public void GiveBaton() => _ = Post(_baton);

    public void TakeBaton()
    {
        _nativeId = _nativeId == 0 ? NativeId() : _nativeId;
        while (Wait(_baton) != 0)
        {
            // A signal has interrupted the wait.
        }

        if (!_isOver)
            return;

        // The runtime would later read the record of an exception from the stack that is gone.
        if (Marshal.GetExceptionPointers() == 0)
            Exit(result: 0);
        _stays = true;
        while (true)
            _ = Wait(_baton);
    }

    /// <summary>Ends threads that wait for the baton, without running their <c>finally</c> blocks.</summary>
    /// <remarks>
    /// Their stacks would keep all nodes of a run alive, and every garbage collection would walk them. The runtime notices only at the very
    /// end that a thread has left its managed frames, so nothing may allocate until all are gone. One that is handling an
    /// exception stays.
    /// </remarks>
    public static void EndAll(List<SimulatedThread> threads)
    {
        int process = Environment.ProcessId;
        foreach (SimulatedThread thread in threads)
        {
            while (thread._nativeId == 0)
                Thread.Yield();
            thread._isOver = true;
            thread.GiveBaton();
        }

        foreach (SimulatedThread thread in threads)
        {
            while (!thread._stays && Signal(process, thread._nativeId, signal: 0) == 0)
                Thread.Sleep(1);
        }
    }

    [LibraryImport("libc", EntryPoint = "gettid")]
    private static partial int NativeId();

    [LibraryImport("libc", EntryPoint = "tgkill")]
    private static partial int Signal(int process, int thread, int signal);

    [LibraryImport("libc", EntryPoint = "pthread_exit")]
    private static partial void Exit(nint result);

    [LibraryImport("libc", EntryPoint = "sem_init")]
    private static partial int Initialize(void* semaphore, int isShared, uint value);

    [LibraryImport("libc", EntryPoint = "sem_post")]
    private static partial int Post(void* semaphore);

    [LibraryImport("libc", EntryPoint = "sem_wait")]
    private static partial int Wait(void* semaphore);
}
