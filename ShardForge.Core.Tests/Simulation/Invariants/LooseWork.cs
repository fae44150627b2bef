using System.Runtime.CompilerServices;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that the library's work has an owner, who hears of its errors and waits for its end.</summary>
internal static class LooseWork
{
    private const string Holder = "System.Threading.Tasks.TaskExceptionHolder";

    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(5);
    private static readonly List<(object Holder, Task Task, SimulatedProcess Process, TimeSpan At)> s_failed = [];

    // No stop waits for these, which only unwind: a read that waits for its replica to catch up, a request for a vote, and a heartbeat.
    private static readonly string[] s_unwinding = [".AppliedWaiters.", "Vote", ".HearAsync", ".OnHeartbeatAsync"];

    // The application may still call a node that has stopped. That gets neither as far as Raft nor to the round of a periodic job.
    private static readonly int[] s_innerSites =
    [
        .. from site in Probes.Names
           where site.Value.EndsWith(site.Value.StartsWith("Consensus.", StringComparison.Ordinal) ? "Async" : ".RunRoundAsync",
               StringComparison.Ordinal) && !Array.Exists(s_unwinding, each => site.Value.Contains(each, StringComparison.Ordinal))
           select site.Key,
    ];

    public static void Reset() => s_failed.Clear();

    [Hook(Holder, ".ctor", Kind = HookKind.Observes)]
    public static void NoteFailedTask(object holder, Task task)
    {
        if (Invariants.Apply)
            s_failed.Add((holder, task, Scheduler.Current.Process, Scheduler.RunningTime));
    }

    /// <summary>Fails the run if an error of an async method was lost, for which the host would get an unobserved exception.</summary>
    public static void CheckErrors()
    {
        foreach ((object holder, Task task, SimulatedProcess process, TimeSpan at) in s_failed)
        {
            if (!process.IsDead && task.IsFaulted && !IsHandled(holder) && at + s_patience < Scheduler.RunningTime
                && task.GetType().GenericTypeArguments is [.., { } method] && Probes.Assemblies.Contains(method.Assembly.GetName().Name)
                && method.IsAssignableTo(typeof(IAsyncStateMachine)))
            {
                Report.Fail($"{process.Name} has never looked at an error of {method} at {at}: {task.Exception!.InnerException}");
            }
        }
    }

    /// <summary>Fails the run if a process whose node has stopped goes on with that node's work.</summary>
    public static void WatchStopped(SimulatedProcess process) => _ = Probes.Trap(s_innerSites, site =>
    {
        if (Scheduler.Current.Process == process)
            Report.Fail($"{process.Name} has stopped its node, but still runs {Probes.Names[site]}.\n{Environment.StackTrace}");
    });

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "m_isHandled")]
    private static extern ref bool IsHandled([UnsafeAccessorType($"{Holder}, {HookAttribute.CoreLib}")] object holder);
}
