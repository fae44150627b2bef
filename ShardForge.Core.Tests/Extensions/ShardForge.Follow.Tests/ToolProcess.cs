using System.Collections.Concurrent;
using System.Diagnostics;

namespace ShardForge.Tests.Follow;

/// <summary>A program in a process of its own. Disposing it kills a process that is still running.</summary>
internal sealed class ToolProcess : IAsyncDisposable
{
    private readonly Process _process;
    private readonly ConcurrentQueue<string> _lines = new();

    public ToolProcess(string program, string[] arguments, Dictionary<string, string> variables)
    {
        ProcessStartInfo start = new(program, arguments)
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach ((string name, string value) in variables)
            start.Environment[name] = value;
        _process = Process.Start(start)!;
        _process.OutputDataReceived += (_, line) => _lines.Enqueue(line.Data ?? "");
        _process.ErrorDataReceived += (_, line) => _lines.Enqueue(line.Data ?? "");
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    /// <summary>The standard output and error so far.</summary>
    public string Output => string.Join('\n', _lines);

    public bool HasExited => _process.HasExited;

    public static ToolProcess Start(string[] arguments, Dictionary<string, string> variables) => new(
        Environment.GetEnvironmentVariable("DOTNET_HOST_PATH") ?? "dotnet",
        [Path.Combine(AppContext.BaseDirectory, "ShardForge.Cli.dll"), .. arguments], variables);

    public static ToolProcess Follow(Database from, Database to, params string[] arguments) => Start(
        ["follow", .. arguments, "--pg-dump", Servers.PgDump],
        new() { ["SHARDFORGE_FROM"] = from.Address, ["SHARDFORGE_TO"] = to.Address });

    public async Task SignalAsync(string signal)
    {
        using Process kill = Process.Start("sh", ["-c", $"kill -{signal} {_process.Id}"]);
        await kill.WaitForExitAsync();
    }

    public Task PressEnterAsync() => _process.StandardInput.WriteLineAsync();

    public async Task WaitForAsync(string text)
    {
        await Database.UntilAsync(() => Task.FromResult(HasExited || Output.Contains(text, StringComparison.Ordinal)))
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (HasExited)
            await WaitForExitAsync();
        Assert.That(Output, Does.Contain(text), Output);
    }

    public async Task<int> WaitForExitAsync()
    {
        await _process.WaitForExitAsync().WaitAsync(TimeSpan.FromMinutes(3)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.That(HasExited, Output);
        return _process.ExitCode;
    }

    public async ValueTask DisposeAsync()
    {
        _process.Kill();
        await _process.WaitForExitAsync();
        _process.Dispose();
    }
}
