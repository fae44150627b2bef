using System.Collections.Concurrent;
using System.Text.Json;

namespace ShardForge.Tests.Simulation;

/// <summary>Keeps the results of runs, so that a long command which is given again goes on where it was stopped.</summary>
/// <remarks>The file lies beside the patched library, and is deleted when that changes.</remarks>
internal sealed class Journal
{
    public const string FileName = "journal";

    private readonly string _file = Path.Combine(PrivateRuntime.App, FileName);
    private readonly ConcurrentDictionary<RunOptions, RunResult> _results = [];
    private readonly Lock _writing = new();

    // A line that was being written at the stop has no end, and is left out.
    public Journal()
    {
        foreach (string line in File.Exists(_file) ? File.ReadLines(_file).Where(static line => line.EndsWith('$')) : [])
        {
            RunResult result = JsonSerializer.Deserialize<RunResult>(line[..^1])!;
            _results[result.Options] = result;
        }
    }

    public RunResult Run(RunOptions options, Func<RunResult> run) => _results.GetOrAdd(options, _ =>
    {
        RunResult result = run();
        lock (_writing)
            File.AppendAllText(_file, $"\n{JsonSerializer.Serialize(result)}$");
        return result;
    });
}
