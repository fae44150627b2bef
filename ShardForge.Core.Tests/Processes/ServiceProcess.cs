using System.Diagnostics;
using System.Threading.Channels;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Processes;

/// <summary>A child process that runs NodeHost's <c>ServiceSession</c>. Disposing this object kills the process.</summary>
internal sealed class ServiceProcess : IAsyncDisposable
{
    private readonly Process _process;
    private readonly Channel<string> _answers = Channel.CreateUnbounded<string>();
    private int _acknowledged;
    private bool _isDisposed;

    public ServiceProcess(string[] arguments, Action<string> acknowledged, Action<string> failed, TestLog log)
    {
        string host = Path.Combine(AppContext.BaseDirectory, "ShardForge.NodeHost.dll");
        _process = Process.Start(new ProcessStartInfo(NodeProcess.DotnetPath(), ["exec", host, "service", .. arguments])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        _process.ErrorDataReceived += (_, line) => log.Write(line.Data ?? $"run {arguments[0]} has ended");
        _process.OutputDataReceived += (_, line) =>
        {
            // A line without its dot was cut off by a kill.
            switch (line.Data is [.. string whole, ' ', '.'] ? whole.Split(' ', 2) : [])
            {
                case ["ack", string order]:
                    acknowledged(order);
                    Interlocked.Increment(ref _acknowledged);
                    break;
                case ["failed", string why]:
                    failed(why);
                    break;
                case ["answer", string answer]:
                    _answers.Writer.TryWrite(answer);
                    break;
            }
        };
        _process.BeginErrorReadLine();
        _process.BeginOutputReadLine();
    }

    /// <summary>Waits until an order that began after this call is acknowledged.</summary>
    public async Task UntilServingAsync() => Assert.That(await ServesAsync(), "a copy has crashed");

    /// <summary>Like <see cref="UntilServingAsync"/>, but returns false if the process ends first.</summary>
    public async Task<bool> ServesAsync()
    {
        int goal = Volatile.Read(ref _acknowledged) + 2;
        await TestData.UntilAsync(() => Volatile.Read(ref _acknowledged) >= goal || _process.HasExited, HealthWaits.Patience, "an order");
        return !_process.HasExited;
    }

    /// <summary>Waits until the process has acknowledged some orders or has ended, or the time is over.</summary>
    public async Task WatchAsync(TimeSpan time)
    {
        for (Stopwatch clock = Stopwatch.StartNew(); clock.Elapsed < time && Volatile.Read(ref _acknowledged) < 5 && !_process.HasExited;)
            await Task.Delay(100);
    }

    public async Task<bool> IsReadyAsync() => bool.Parse(await AskAsync("ready"));

    public async Task<string> AskAsync(string command)
    {
        await _process.StandardInput.WriteLineAsync(command);
        return await _answers.Reader.ReadAsync().AsTask().WaitAsync(HealthWaits.Patience);
    }

    public async Task SignalAsync(string signal)
    {
        using Process kill = Process.Start("/bin/sh", ["-c", $"kill -{signal} {_process.Id}"]);
        await kill.WaitForExitAsync();
    }

    public async Task StopAsync()
    {
        await SignalAsync("TERM");
        await _process.WaitForExitAsync().WaitAsync(HealthWaits.Patience);
        Assert.That(_process.ExitCode, Is.Zero);
    }

    public async ValueTask DisposeAsync()
    {
        if (_isDisposed)
            return;
        _isDisposed = true;
        _process.Kill();
        await _process.WaitForExitAsync();
        _process.Dispose();
    }
}
