using System.Diagnostics;
using System.Globalization;

namespace ShardForge.Tests.WebConsole;

/// <summary>The <c>shardforge</c> command in a process of its own. Disposing it kills a process that is still running.</summary>
internal sealed class ToolProcess : IAsyncDisposable
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(4);

    private readonly Process _process;
    private readonly List<string> _lines = [];

    /// <param name="folder">The working directory, which is also the process's temporary directory.</param>
    /// <param name="arguments">The arguments, separated by spaces.</param>
    public ToolProcess(string folder, string arguments)
    {
        _process = Process.Start(new ProcessStartInfo(Environment.GetEnvironmentVariable("DOTNET_HOST_PATH") ?? "dotnet",
            [Path.Combine(AppContext.BaseDirectory, "ShardForge.Cli.dll"), .. arguments.Split(' ')])
        {
            WorkingDirectory = folder,
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment =
            {
                ["TMPDIR"] = folder,
                ["ShardForge__OperationTimeout"] = "00:02:00",
                ["ShardForge__ClusterSecret"] =
                    arguments.Contains("--listen", StringComparison.Ordinal) ? "only the nodes of this test know it" : null,
            },
        })!;
        Error = _process.StandardError.ReadToEndAsync();
    }

    /// <summary>Completes with the standard error when the process has ended.</summary>
    public Task<string> Error { get; }

    public Uri Console => AddressOf("Console:");

    public string ConnectionString => $"Host=127.0.0.1;Port={AddressOf("SQL:").Port};"
        + "Username=shardforge;Database=postgres;Pooling=false;Timeout=240;Command Timeout=240;GSS Encryption Mode=Disable";

    public async Task WaitUntilReadyAsync()
    {
        while (await _process.StandardOutput.ReadLineAsync().WaitAsync(s_limit) is { } line)
        {
            _lines.Add(line);
            if (line.StartsWith("Ready.", StringComparison.Ordinal))
                return;
        }

        Assert.Fail($"The command ended before it was ready: {await Error}");
    }

    /// <summary>Sends SIGTERM, and returns the exit code.</summary>
    public async Task<int> TerminateAsync()
    {
        await SignalAsync("TERM");
        return await WaitForExitAsync();
    }

    public async Task SignalAsync(string signal)
    {
        using Process kill = Process.Start("/bin/sh", ["-c", $"kill -{signal} {_process.Id.ToString(CultureInfo.InvariantCulture)}"]);
        await kill.WaitForExitAsync();
    }

    public async Task<int> WaitForExitAsync()
    {
        await _process.WaitForExitAsync().WaitAsync(s_limit);
        return _process.ExitCode;
    }

    public async ValueTask DisposeAsync()
    {
        _process.Kill();
        await _process.WaitForExitAsync();
        _process.Dispose();
    }

    private Uri AddressOf(string label) => new(_lines.Single(line => line.StartsWith(label, StringComparison.Ordinal)).Split(' ')[^1]);
}
