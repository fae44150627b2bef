using System.Runtime.CompilerServices;

namespace ShardForge.Tests.Simulation;

/// <summary>Holds up the work for which nobody waits, so that whatever only expects it to be quick goes wrong.</summary>
/// <remarks>
/// Work is known by its outermost async method. The first few of each kind are held up, and later ones ever more rarely, so the handlers of
/// common requests make progress.
/// </remarks>
internal static class Neglect
{
    private const int StallsPerTask = 3, FirstTasks = 4, OneInMax = 500;

    private static readonly Dictionary<Type, int> s_counts = [];
    private static readonly Dictionary<Task, int> s_stallsLeft = [];
    private static (Dice Dice, double Longest)? s_inForce;

    public static void Reset()
    {
        s_counts.Clear();
        s_stallsLeft.Clear();
        s_inForce = null;
    }

    public static async Task StrikeAsync(Nemesis nemesis)
    {
        double longest = nemesis.Dice.Pick(10, 60, 300);
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.Delay, $"Work that nobody awaits stalls for up to {longest} ms");
        using IDisposable stalls = Begin(nemesis.Dice.Split(), longest);
        await nemesis.Ended;
    }

    /// <summary>Holds up such work for up to so many milliseconds at a time, until the result is disposed.</summary>
    public static IDisposable Begin(Dice dice, double longest)
    {
        s_inForce = (dice, longest);
        return new Undo(Reset);
    }

    [Hook(typeof(ExecutionContext), "RunFromThreadPoolDispatchLoop", Kind = HookKind.Observes)]
    public static void ResumeFromQueue(object thread, object? context, object callback, object? state) => Resume(context, callback, state);

    [Hook(typeof(ExecutionContext), "RunInternal", Kind = HookKind.Observes)]
    public static void Resume(object? context, object callback, object? state)
    {
        if (s_inForce is not var (dice, longest) || state is not Task task || Probes.IsInitializing)
            return;
        while (ContinuationOf(task) is Task outer)
            task = outer;
        if (ContinuationOf(task) is not null || task.GetType().GenericTypeArguments is not [_, { } method]
            || method.Namespace?.StartsWith("ShardForge.Tests", StringComparison.Ordinal) != false)
        {
            return;
        }

        if (!s_stallsLeft.TryGetValue(task, out int left))
        {
            int count = s_counts[method] = s_counts.GetValueOrDefault(method) + 1;
            left = count <= FirstTasks || dice.OneIn(Math.Min(count, OneInMax)) ? StallsPerTask : 0;
        }

        s_stallsLeft[task] = left - 1;
        if (left > 0 && Scheduler.MayPreempt())
            Scheduler.Sleep(dice.Milliseconds(0, longest));
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "m_continuationObject")]
    private static extern ref object? ContinuationOf(Task task);
}
