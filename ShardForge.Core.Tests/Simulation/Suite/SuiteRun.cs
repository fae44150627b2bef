using System.Collections;
using System.Reflection;
using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;
using NUnit.Framework.Internal.Execution;

namespace ShardForge.Tests.Simulation;

/// <summary>Runs one of the <see cref="SuiteTests"/> in virtual time, in the order of threads that a seed picks.</summary>
/// <remarks>A test sets up a history that random faults hardly ever make, and the seed varies what its author has left to chance.</remarks>
internal static class SuiteRun
{
    /// <summary>The faults that no test may notice.</summary>
    public const string Faults = "neglect,rare-stall";

    private const int EventsMax = 1_000_000;
    private const BindingFlags Static = BindingFlags.NonPublic | BindingFlags.Static;

    private static readonly TimeSpan s_timeMax = TimeSpan.FromMinutes(10), s_slice = TimeSpan.FromMilliseconds(1);

    /// <summary>Whether the present run is that of a test.</summary>
    public static bool IsRunning { get; private set; }

    public static void Execute(RunOptions options, Dice dice)
    {
        Test test = SuiteTests.All[options.Test];
        TextWriter output = Console.Out;

        // A seed repeats the names of its sockets, and Npgsql's static pools would hand out the connections of an earlier run.
        ((IDictionary)Type.GetType("Npgsql.PoolManager, Npgsql")!.GetProperty("Pools", Static)!.GetValue(null)!).Clear();
        Console.SetOut(TextWriter.Null);
        (test.Seed, IsRunning) = (options.Seed, true);
        TaskField("s_asyncDebuggingEnabled").SetValue(null, options.Explains);
        using (SuiteTests.UseFolder(test))
        using (SuiteHooks.UseTemporaryFolder())
            Scheduler.Run(dice.Split(), () => Report.Watch(DirectAsync(test, options.Faults.Split(','), dice)));
        IsRunning = false;
        TaskField("s_asyncDebuggingEnabled").SetValue(null, false);
        TaskField("s_currentActiveTasks").SetValue(null, null);
        Console.SetOut(output);
    }

    /// <summary>Lets other threads run, because a test's thread may loop until one of them has done something.</summary>
    public static void EndTimeSlice()
    {
        if (IsRunning && !Probes.IsInitializing && Scheduler.MayPreempt())
            Scheduler.Sleep(s_slice);
    }

    /// <summary>Fails a test that cannot be simulated. If it were skipped, it would run nowhere.</summary>
    public static void Refuse(string why) =>
        Report.Fail($"The test cannot run in virtual time, so leave it out in Simulation/Suite/Tests.txt. {why.ReplaceLineEndings(" ")}");

    private static async Task DirectAsync(Test test, string[] faults, Dice dice)
    {
        // A test's nodes elect a leader after 100 ms.
        using IDisposable? neglect = faults.Contains("neglect") ? Neglect.Begin(dice.Split(), longest: dice.Pick(5, 20)) : null;
        using IDisposable? stalls = faults.Contains("rare-stall") ? RarePaths.Stall(dice.Split(), longest: 4, oneIn: 30) : null;
        using IDisposable? load = (faults.Contains("freeze"), faults.Contains("stall")) is var (freezes, holds) && (freezes || holds)
            ? BusyMachine.Begin(dice.Split(), Costs.StepsOf(test), freezes, holds) : null;
        Scheduler.Post(new("the test", new Host(0) { Uptime = TimeSpan.FromDays(1) }), TimeSpan.Zero,
            () => new Thread(() => RunAndJudge(test)) { IsBackground = true }.Start());
        while (Scheduler.RunningTime < s_timeMax && Scheduler.EventCount < EventsMax)
            await Task.Delay(100);
        Report.Fail($"The test has not ended after {Scheduler.EventCount:N0} events and {Scheduler.RunningTime.TotalSeconds:0} s.\n"
            + string.Join('\n', FindWaits().Order(StringComparer.Ordinal).Distinct()));
    }

    // With this switch, the runtime keeps the async methods that have not ended, for a debugger.
    private static FieldInfo TaskField(string name) => typeof(Task).GetField(name, Static)!;

    private static IEnumerable<string> FindWaits() =>
        from task in ((Dictionary<int, Task>?)TaskField("s_currentActiveTasks").GetValue(null))?.Values.ToArray() ?? []
        let machine = task.GetType().GetField("StateMachine")?.GetValue(task)
        where machine is not null
        select $"{machine.GetType()} waits at its await {machine.GetType().GetField("<>1__state")!.GetValue(machine)}.";

    private static void RunAndJudge(Test test)
    {
        List<ITest> path = [test];
        while (path[^1].Parent is { } parent)
            path.Add(parent);
        WorkItem work = WorkItemBuilder.CreateWorkItem(path[^1], new PathFilter(path), recursive: true)!;
        work.InitializeContext(new() { Dispatcher = new MainThreadWorkItemDispatcher() });
        work.Execute();
        ITestResult result = work.Result;
        while (result.Children.FirstOrDefault(child => child.ResultState.Status == result.ResultState.Status) is { } cause)
            result = cause;
        if (result.ResultState.Status == TestStatus.Failed)
            Report.Fail($"{result.Message.ReplaceLineEndings(" ").Trim()}\n{result.StackTrace}\n{result.Output}");

        // Only a test that has passed here before has a line of costs. Its assumption is then about the host, such as that it has ICU.
        if (result.ResultState.Status == TestStatus.Inconclusive && Costs.HasLine(test))
            Report.Skip(result.Message);
        if (result.ResultState.Status != TestStatus.Passed)
            Refuse(result.Message);
        Scheduler.End();
    }

    private sealed class PathFilter(List<ITest> path) : TestFilter
    {
        public override bool Pass(ITest test, bool negated) => Match(test);

        public override bool Match(ITest test) => path.Contains(test);

        public override TNode AddToXml(TNode parentNode, bool recursive) => parentNode;
    }
}
