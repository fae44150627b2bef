using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Tests.Simulation;

/// <summary>Keeps the trace of a run, and prints its verdict. The first problem ends the run.</summary>
/// <remarks>Lines of the output that begin with <c>#</c> are figures for <see cref="RunResult"/>.</remarks>
internal static class Report
{
    public const string Endless = "The run has not ended after";

    private const int StepsShown = 25, DetailsShown = 12, HistoryShown = 30, LineLengthMax = 400;

    /// <summary>An ordinary run has a few hundred thousand events.</summary>
    private const long EventsMax = 20_000_000;

    private static readonly TimeSpan s_batonLimit = TimeSpan.FromMinutes(5), s_eventCpuLimit = TimeSpan.FromSeconds(30);

    // A bug can make each event dearer than the last. No seed or test needs this long without one.
    private static readonly TimeSpan s_bugCpuLimit = TimeSpan.FromSeconds(60), s_testCpuLimit = TimeSpan.FromSeconds(30);
    private static readonly TextWriter s_output = Console.Out;
    private static readonly List<Line> s_trace = [];
    private static readonly SortedDictionary<string, long> s_counts = new(StringComparer.Ordinal);
    private static readonly Dictionary<string, string> s_figures = new(StringComparer.Ordinal);
    private static (TimeSpan Now, TimeSpan Cpu) s_phase;
    private static RunOptions s_options = null!;
    private static string s_plan = "";
    private static string? s_problem;
    private static TimeSpan s_cpu;

    /// <summary>Ends the real process, with what is known, if a thread crashes or keeps the baton.</summary>
    public static void WatchProcess()
    {
        AppDomain.CurrentDomain.UnhandledException += static (_, crash) => Abort($"The process has crashed: {crash.ExceptionObject}");

        // The library catches most errors of its background work and goes on, but only a bug throws these.
        AppDomain.CurrentDomain.FirstChanceException += static (_, thrown) =>
        {
            if (thrown.Exception is NullReferenceException or IndexOutOfRangeException && RuntimeInternals.IsSimulated && Invariants.Apply
                && !ErrorJudge.Since(TimeSpan.Zero).HasFlag(Effects.Corruption))
            {
                Invariants.Fail($"throws {thrown.Exception.GetType().Name}\n{Environment.StackTrace}");
            }
        };
        new Thread(WatchBaton) { IsBackground = true }.Start();
    }

    public static void Begin(RunOptions options, string plan)
    {
        (s_options, s_plan, s_problem) = (options, plan, null);
        s_trace.Clear();
        s_counts.Clear();
        s_figures.Clear();
        s_phase = (default, Environment.CpuUsage.TotalTime);
        Scheduler.EventLog = options.EventFile.Length == 0 ? null : new StreamWriter(options.EventFile);
    }

    /// <summary>Notes a fault, a repair or another step of the story.</summary>
    public static void Step(string text) => s_trace.Add(new(Scheduler.Now, "", text));

    /// <summary>Notes what the running process does or sees.</summary>
    public static void Detail(string text, string? who = null) =>
        s_trace.Add(new(Scheduler.Now, who ?? Scheduler.Current.Process.Name, text));

    public static void Count(string what) => s_counts[what] = s_counts.GetValueOrDefault(what) + 1;

    public static void Figure(string name, string value) => s_figures[name] = value;

    /// <summary>Notes the simulated time and the real CPU time that a part of the run has taken.</summary>
    public static void Phase(string ended)
    {
        using Outside outside = new();
        (TimeSpan now, TimeSpan cpu) = (Scheduler.Now, Environment.CpuUsage.TotalTime);
        Step($"The phase \"{ended}\" ends.");
        Figure("phases",
            $"{s_figures.GetValueOrDefault("phases")} {ended} {(now - s_phase.Now).TotalSeconds:0}/{(cpu - s_phase.Cpu).TotalSeconds:0}");
        if (s_options is { Benchmark: not null, KeepsTrace: true })
            Console.Error.WriteLine(s_figures["phases"]);
        s_phase = (now, cpu);
    }

    /// <summary>Fails the run if a task that nobody awaits fails.</summary>
    public static void Watch(Task task) => _ = task.ContinueWith(static failed => Fail($"{failed.Exception!.InnerException}"),
        CancellationToken.None, TaskContinuationOptions.OnlyOnFaulted | TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default);

    [DoesNotReturn]
    public static void Fail(string problem)
    {
        s_problem = problem;
        Scheduler.End();
    }

    /// <summary>Ends the run of a test that assumes something which this host lacks.</summary>
    [DoesNotReturn]
    public static void Skip(string why)
    {
        Count("skipped");
        s_plan += $" is skipped. {why.ReplaceLineEndings(" ")}";
        Scheduler.End();
    }

    public static void Print()
    {
        string? problem = s_problem;
        string[] history = problem is null ? [] : Chronicle.Explain(problem);
        Scheduler.EventLog?.Dispose();
        if (problem is not null || s_options.KeepsTrace)
            File.WriteAllLines(s_options.TraceFile,
                [s_plan, LimitKnobs.Drawn, .. s_trace.Select(static line => line.ToString()), problem ?? "Passed.", .. history]);
        if (problem is not null)
        {
            Console.WriteLine($"{problem}\n\nThat was at {Scheduler.Now.TotalSeconds:F6} s, with {s_plan}.\nThe last faults and calls:");
            IEnumerable<Line> shown =
                s_trace.Where(static line => line.Who.Length == 0).TakeLast(StepsShown).Union(s_trace.TakeLast(DetailsShown));
            foreach (string line in shown.OrderBy(static line => line.Time).Select(static line => line.ToString())
                .Concat(history.Take(1)).Concat(history.Skip(1).TakeLast(HistoryShown)))
                Console.WriteLine(line[..Math.Min(line.Length, LineLengthMax)]);
        }

        (s_counts["events"], s_counts["simulated seconds"]) = (Scheduler.EventCount, (long)Scheduler.RunningTime.TotalSeconds);
        (s_counts["steps"], s_counts["milliseconds"]) = (Probes.Passes, (long)Scheduler.RunningTime.TotalMilliseconds);
        foreach ((string what, long count) in s_counts)
            Console.WriteLine($"#{what}={count}");
        foreach ((string name, string value) in s_figures)
            Console.WriteLine($"#{name}={value}");
        Console.WriteLine($"#plan={s_plan}\n#hash={Scheduler.Hash:x16}");
        if (s_options.Bug.Length == 0)
        {
            Console.WriteLine($"#reached={string.Join(' ', Probes.Reached)}\n#branches={Branches.Encode()}");
            Console.WriteLine($"#acts={string.Join(' ', Probes.Acts.Select(static each => $"{each.Site}:{each.Count}"))}");
        }

        TimeSpan cpu = Environment.CpuUsage.TotalTime;
        Console.WriteLine($"#cpu={(cpu - s_cpu).TotalSeconds}\n#bytes={Environment.WorkingSet}");
        s_cpu = cpu;
    }

    private static void Abort(string problem)
    {
        (RuntimeInternals.IsSimulated, s_problem) = (false, problem);
        Console.SetOut(s_output);
        Print();
        Environment.Exit(1);
    }

    // This real thread is outside the simulation. It ends a run that spins, or that waits for something which no hook covers.
    private static void WatchBaton()
    {
        (RunOptions? Run, long Events, long At, TimeSpan Cpu) seen = (null, -1, 0, default);
        while (true)
        {
            Thread.Sleep(TimeSpan.FromSeconds(1));
            if (s_options is null || !ReferenceEquals(seen.Run, s_options) || seen.Events != Scheduler.EventCount)
                seen = (s_options, Scheduler.EventCount, Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
            TimeSpan limit = s_options is { IsTest: true } ? s_testCpuLimit : s_bugCpuLimit;
            if (s_options is { Bug.Length: > 0 } or { IsTest: true } && Environment.CpuUsage.TotalTime - s_cpu > limit)
                Abort($"{Endless} {limit.TotalSeconds} CPU seconds.");
            if (seen.Events > EventsMax && s_options is { Benchmark: null })
                Abort($"{Endless} {EventsMax:N0} events.");
            if (Stopwatch.GetElapsedTime(seen.At) > s_batonLimit || Environment.CpuUsage.TotalTime - seen.Cpu > s_eventCpuLimit)
            {
                Abort($"The thread {Scheduler.Current.Real?.Name ?? "of the pool"} of {Scheduler.Current.Process.Name} has kept the baton "
                    + $"for {Stopwatch.GetElapsedTime(seen.At).TotalSeconds:0} real seconds.");
            }
        }
    }

    private sealed record Line(TimeSpan Time, string Who, string Text)
    {
        public override string ToString() => $"{Time.TotalSeconds,12:F6}  {(Who.Length == 0 ? "==" : Who)} {Text}";
    }
}
