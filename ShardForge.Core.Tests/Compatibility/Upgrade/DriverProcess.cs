using System.Diagnostics;
using System.Globalization;
using System.Text.Json;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A node in a child process, controlled by commands on its standard input. Disposing this object kills the process.</summary>
internal sealed class DriverProcess : IAsyncDisposable
{
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(2);
    private readonly Process _process;
    private readonly Task<string> _errors;
    private readonly string _name;

    private DriverProcess(string name, Process process)
    {
        _name = name;
        _process = process;
        _errors = process.StandardError.ReadToEndAsync();
    }

    /// <summary>Starts the process without waiting for it. See <see cref="WaitUntilReadyAsync"/>.</summary>
    /// <param name="build">The version of the library.</param>
    /// <param name="directory">The data directory.</param>
    /// <param name="nodeId">The id of the node.</param>
    /// <param name="port">The loopback port to listen on.</param>
    /// <param name="members">Each is <c>{id}={port}</c>, the port of a node to join, or <c>list:{storage nodes}</c>.</param>
    /// <param name="clockLag">How far the node's clock is behind.</param>
    public static DriverProcess Start(Build build, string directory, string nodeId, int port, string[] members, TimeSpan clockLag)
    {
        ProcessStartInfo start = new(
            "dotnet", ["exec", build.DriverFile, "node", directory, nodeId, port.ToString(CultureInfo.InvariantCulture), .. members])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
            Environment = { ["SHARDFORGE_CLOCK_LAG"] = clockLag.ToString() },
        };
        return new DriverProcess(
            $"{nodeId} ({build})", Process.Start(start) ?? throw new InvalidOperationException("The process was not started."));
    }

    public Task WaitUntilReadyAsync() => AnswerAsync<bool>("its start");

    /// <returns>Null if the node is ready, or its error output if the process has exited.</returns>
    public async Task<string?> TryWaitUntilReadyAsync()
    {
        if (await _process.StandardOutput.ReadLineAsync().WaitAsync(s_patience) is not null)
            return null;
        await _process.WaitForExitAsync().WaitAsync(s_patience);
        return await _errors;
    }

    public async Task<T> AskAsync<T>(string command)
    {
        await _process.StandardInput.WriteLineAsync(command);
        await _process.StandardInput.FlushAsync();
        return await AnswerAsync<T>(command);
    }

    /// <summary>Closes the node.</summary>
    public async Task ExitAsync()
    {
        await _process.StandardInput.WriteLineAsync("exit");
        await _process.StandardInput.FlushAsync();
        await _process.WaitForExitAsync().WaitAsync(s_patience);
        if (_process.ExitCode != 0)
            Assert.Fail($"{_name} ended with {_process.ExitCode}: {await _errors}");
    }

    public async Task KillAsync()
    {
        _process.Kill();
        await _process.WaitForExitAsync().WaitAsync(s_patience);
    }

    public async ValueTask DisposeAsync()
    {
        if (!_process.HasExited)
            await KillAsync();
        _process.Dispose();
    }

    private async Task<T> AnswerAsync<T>(string question)
    {
        string? answer;
        try
        {
            answer = await _process.StandardOutput.ReadLineAsync().WaitAsync(s_patience);
        }
        catch (TimeoutException error)
        {
            throw new TimeoutException($"{_name} did not answer to '{question}' within {s_patience}.", error);
        }

        if (answer is null)
            throw new InvalidOperationException($"{_name} ended at '{question}': {await _errors}");
        return JsonSerializer.Deserialize<T>(answer)!;
    }
}
