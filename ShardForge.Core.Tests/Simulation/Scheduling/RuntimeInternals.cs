using System.Runtime.CompilerServices;

namespace ShardForge.Tests.Simulation;

/// <summary>The private members of the runtime that the simulator uses. The first parameter of a static one only names its type.</summary>
internal static class RuntimeInternals
{
    private const string InCoreLib = ", " + HookAttribute.CoreLib, Timer = "System.Threading.TimerQueueTimer" + InCoreLib;

    /// <summary>Whether the hooks of the runtime apply to the calling thread.</summary>
    public static ref bool IsSimulated => ref IsOn(null);

    /// <summary>A field of a timer that only the real timer queue would use. It counts how often the timer was set.</summary>
    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_startTicks")]
    public static extern ref long Version([UnsafeAccessorType(Timer)] object timer);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_dueTime")]
    public static extern ref uint DueTime([UnsafeAccessorType(Timer)] object timer);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_period")]
    public static extern ref uint Period([UnsafeAccessorType(Timer)] object timer);

    [UnsafeAccessor(UnsafeAccessorKind.StaticMethod)]
    public static extern void DispatchWorkItem(
        [UnsafeAccessorType("System.Threading.ThreadPoolWorkQueue" + InCoreLib)] object? type, object work, Thread thread);

    [UnsafeAccessor(UnsafeAccessorKind.StaticMethod)]
    public static extern void ResetThreadPoolThread(ExecutionContext? type, Thread thread);

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "set_IsThreadPoolThread")]
    public static extern void SetIsThreadPoolThread(Thread thread, bool value);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    public static extern void StartCore(Thread thread);

    [UnsafeAccessor(UnsafeAccessorKind.StaticMethod)]
    public static extern int WaitOneCore(WaitHandle? type, nint handle, int milliseconds, bool isTrivial);

    [UnsafeAccessor(UnsafeAccessorKind.StaticMethod)]
    public static extern int TryGetHashCode(
        [UnsafeAccessorType("System.Runtime.CompilerServices.RuntimeHelpers" + InCoreLib)] object? type, object? of);

    [UnsafeAccessor(UnsafeAccessorKind.StaticField)]
    private static extern ref bool IsOn([UnsafeAccessorType(HookAttribute.Table + InCoreLib)] object? type);
}

/// <summary>A scope in which the calling thread sees the real runtime. Whatever only observes the run, such as printing, uses it.</summary>
internal readonly ref struct Outside : IDisposable
{
    private readonly bool _wasSimulated;

    public Outside() => (_wasSimulated, RuntimeInternals.IsSimulated) = (RuntimeInternals.IsSimulated, false);

    public void Dispose() => RuntimeInternals.IsSimulated = _wasSimulated;
}
