using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>What a <see cref="Cpu"/> spends its time on.</summary>
internal enum Effort
{
    /// <summary>An instruction of the library's IL; see <see cref="WorkPatch"/>.</summary>
    Instruction,

    /// <summary>A work item or a timer.</summary>
    Event,

    /// <summary>A switch to a thread that was blocked, or the end of a time in which the CPU was idle.</summary>
    Switch,

    /// <summary>A write to a connection, with its TLS record.</summary>
    Send,

    /// <summary>A read of all that has arrived on a connection.</summary>
    Receive,

    /// <summary>A byte that is sent or received.</summary>
    Byte,

    /// <summary>An fsync, with the write before it.</summary>
    Fsync,
}

/// <summary>The one CPU of a node in a benchmark. It runs one event at a time, for as long as that event's work would take.</summary>
/// <remarks>
/// The time of the running event is ahead of the scheduler's by the work that it has done so far. So a packet leaves after the work that
/// has produced it, and a loop that reads the clock ends.
/// </remarks>
internal sealed unsafe class Cpu
{
    private static readonly Counters* s_counters = (Counters*)NativeMemory.AllocZeroed((nuint)sizeof(Counters));
    private static readonly long* s_unwatched = NewProfile();
    private static Cpu? s_running;
    private static double s_charged;

    private readonly long* _profile = NewProfile();
    private readonly long[] _efforts = new long[Enum.GetValues<Effort>().Length];
    private readonly Dictionary<string, long> _messages = new(StringComparer.Ordinal);
    private double _nanoseconds;

    /// <summary>The nanoseconds of each <see cref="Effort"/>, as calibrated against real processes.</summary>
    public static IReadOnlyList<double> UsualPrices { get; } = [3.5, 1_000, 10_000, 30_000, 15_000, 3, 300_000];

    /// <summary>The prices of the running benchmark, or null in any other run.</summary>
    public static double[]? Prices { get; set; }

    /// <summary>How long the running event has worked.</summary>
    public static TimeSpan Elapsed => s_running is null ? default : new((long)(RunningNanoseconds / TimeSpan.NanosecondsPerTick));

    /// <summary>The events that came due while the CPU was busy.</summary>
    public Queue<ScheduledEvent> Waiting { get; } = new();

    public TimeSpan FreeAt { get; private set; }

    /// <summary>The time that the process reports beside its work; see <see cref="ScalingRun"/>.</summary>
    public TimeSpan Pretended { get; set; }

    public TimeSpan Used => new((long)(_nanoseconds / TimeSpan.NanosecondsPerTick));

    private static double RunningNanoseconds => s_charged + (s_counters->Instructions * Prices![(int)Effort.Instruction]);

    /// <summary>Gives the assemblies their counters, if they are those of a benchmark.</summary>
    public static void Bind()
    {
        s_counters->Profile = s_unwatched;
        foreach (string assembly in WorkPatch.Assemblies.Where(static it => File.Exists(WorkPatch.ListOf(AppContext.BaseDirectory, it))))
            HookAttribute.Bind(assembly, WorkPatch.Field, (nint)s_counters);
    }

    public static void Charge(Effort effort, long count = 1)
    {
        if (s_running is null)
            return;
        s_running._efforts[(int)effort] += count;
        s_charged += count * Prices![(int)effort];
    }

    /// <summary>Counts a message that the running node has got.</summary>
    public static void Count(string message)
    {
        if (s_running is not null)
            CollectionsMarshal.GetValueRefOrAddDefault(s_running._messages, message, out _)++;
    }

    /// <summary>Ends the running event, if it is a node's.</summary>
    public static void EndEvent()
    {
        if (s_running is not { } cpu)
            return;
        cpu.FreeAt = Scheduler.Now;
        cpu._nanoseconds += RunningNanoseconds;
        cpu._efforts[(int)Effort.Instruction] += s_counters->Instructions;
        s_counters->Profile = s_unwatched;
        s_running = null;
    }

    public void BeginEvent(bool isOfThread)
    {
        bool wasIdle = Scheduler.Now > FreeAt;
        *s_counters = new() { Profile = _profile };
        (s_running, s_charged) = (this, 0);
        Charge(isOfThread || wasIdle ? Effort.Switch : Effort.Event);
    }

    /// <summary>Returns all that the CPU has done so far.</summary>
    public Usage Read() =>
        new(_nanoseconds, [.. _efforts], new(_messages, StringComparer.Ordinal), new Span<long>(_profile, WorkPatch.TypesMax).ToArray());

    private static long* NewProfile() => (long*)NativeMemory.AllocZeroed(WorkPatch.TypesMax, sizeof(long));

    [StructLayout(LayoutKind.Sequential)]
    private struct Counters
    {
        public long Instructions;
        public long* Profile;
    }
}

/// <summary>What a <see cref="Cpu"/> has done in some time.</summary>
/// <param name="Nanoseconds">The time for which it was busy.</param>
/// <param name="Efforts">The count of each <see cref="Effort"/>.</param>
/// <param name="Messages">The messages that its node has got, by kind.</param>
/// <param name="Profile">The instructions of each type of the library.</param>
internal sealed record Usage(double Nanoseconds, long[] Efforts, Dictionary<string, long> Messages, long[] Profile)
{
    public Usage Since(Usage earlier) => new(Nanoseconds - earlier.Nanoseconds, Minus(Efforts, earlier.Efforts),
        Messages.ToDictionary(static each => each.Key, each => each.Value - earlier.Messages.GetValueOrDefault(each.Key)),
        Minus(Profile, earlier.Profile));

    private static long[] Minus(long[] later, long[] earlier) => [.. later.Zip(earlier, static (one, other) => one - other)];
}
