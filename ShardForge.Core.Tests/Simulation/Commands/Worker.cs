using System.Diagnostics;

namespace ShardForge.Tests.Simulation;

/// <summary>A process on the <see cref="PrivateRuntime"/> that runs one seed after another.</summary>
/// <remarks>
/// Compiling the library costs as much as several seeds, and precompiling it as much as dozens. So a process is used again, and
/// <see cref="Run.ServeAll"/> resets what a seed leaves in statics. The test of determinism shows that the order of seeds changes nothing.
/// </remarks>
/// <param name="variesRuntime">Whether other methods are optimized and garbage is collected often, which must change nothing
/// either.</param>
internal sealed class Worker(bool variesRuntime = false) : IDisposable
{
    public const string Command = "--worker", EndOfRun = "#end";

    /// <summary>The native memory of nodes that do not stop is never freed, so a process is replaced at this size.</summary>
    private static readonly long s_bytesMax =
        Math.Max(2_500L * 1024 * 1024, GC.GetGCMemoryInfo().TotalAvailableMemoryBytes / (2 * Environment.ProcessorCount));

    private DirectoryInfo? _temporary;
    private Process? _process;
    private RunResult? _last;

    /// <summary>Whether the runs have dozens of nodes, which need a larger heap, and are faster with fewer collections.</summary>
    public bool IsLarge { get; init; }

    /// <summary>Whether a result is the last one of the present process, and not one that has ended a process or was resumed.</summary>
    public bool HasJustRun(RunResult result) => _process is not null && ReferenceEquals(result, _last);

    public RunResult Run(RunOptions options)
    {
        _process ??= Start();
        _process.StandardInput.WriteLine(options.ToLine());
        List<string> lines = [];
        string? line;
        while ((line = _process.StandardOutput.ReadLine()) is not (null or EndOfRun))
            lines.Add(line);
        RunResult result = RunResult.Parse(options, line is null ? [.. lines, "The process of the simulation has ended."] : lines);
        if (line is null || result.Number("bytes") > s_bytesMax)
            Dispose();
        return _last = result;
    }

    public void Dispose()
    {
        _process?.Kill();
        _process?.WaitForExit();
        _process?.Dispose();
        _temporary?.Delete(recursive: true);
        (_process, _temporary) = (null, null);
    }

    private Process Start()
    {
        string program = Path.Combine(PrivateRuntime.App, Path.GetFileName(typeof(Worker).Assembly.Location));
        ProcessStartInfo start = new(PrivateRuntime.Host, [program, Command])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            WorkingDirectory = RunOptions.Folder,
        };

        // The library reads the number of CPUs, the size of the memory and some variables, so they must be the same on every machine.
        start.Environment.Clear();
        start.Environment["TMPDIR"] = (_temporary = Directory.CreateTempSubdirectory("sf-")).FullName;
        start.Environment["DOTNET_PROCESSOR_COUNT"] = "1";
        start.Environment["DOTNET_GCHeapHardLimit"] = IsLarge ? "0x280000000" : "0x100000000";
        start.Environment["DOTNET_GCgen0size"] = variesRuntime ? "0x1000000" : IsLarge ? "0x20000000" : "0x6000000";
        start.Environment["DOTNET_TC_CallCountThreshold"] = variesRuntime ? "0x4000" : "0x800";
        start.Environment["DOTNET_TC_CallCountingDelayMs"] = "0";
        start.Environment["DOTNET_EnableDiagnostics"] = "0";
        start.Environment["DOTNET_EnableWriteXorExecute"] = "0";
        return Process.Start(start)!;
    }
}
