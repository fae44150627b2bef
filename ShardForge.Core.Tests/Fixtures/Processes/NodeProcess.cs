using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using System.Threading.Channels;

namespace ShardForge.Tests.Processes;

/// <summary>
/// A node in a child process (the NodeHost project), with a record of what its writers reported. Disposing this object kills the process.
/// </summary>
/// <remarks>
/// Output that the child printed before it was killed is still in the pipe. <see cref="KillAsync"/> reads it to the end before it returns.
/// </remarks>
internal sealed class NodeProcess : IAsyncDisposable
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(120);
    private readonly Process _process;
    private readonly Task _reading, _readingErrors;
    private readonly StringBuilder _errors = new();
    private readonly ConcurrentQueue<string> _failures = new();
    private readonly Channel<string[]> _answers = Channel.CreateUnbounded<string[]>();
    private readonly WriteRecord _record;

    private NodeProcess(Process process, WriteRecord record)
    {
        _process = process;
        _record = record;
        _reading = ReadAsync();
        _readingErrors = ReadErrorsAsync();
    }

    /// <summary>Starts the process and waits until the node is ready.</summary>
    public static async Task<NodeProcess> StartAsync(
        WriteRecord record, string directory, string nodeId, int shardCount, IReadOnlyDictionary<string, int> ports,
        AddOnEngine? engine = null)
    {
        NodeProcess node = Start(record, directory, nodeId, shardCount, ports, engine);
        try
        {
            await node.WaitUntilReadyAsync();
            return node;
        }
        catch
        {
            await node.DisposeAsync();
            throw;
        }
    }

    /// <summary>Starts the process without waiting. All members of a cluster must be started before the first can become ready.</summary>
    public static NodeProcess Start(
        WriteRecord record, string directory, string nodeId, int shardCount, IReadOnlyDictionary<string, int> ports,
        AddOnEngine? engine = null, int? postgresPort = null, bool sharesDirectory = false, bool allowsPartitions = false,
        long? heapBytes = null)
    {
        ProcessStartInfo start = new(DotnetPath())
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
        };
        if (heapBytes is not null)
            LimitLikeASmallContainer(start, heapBytes.Value);
        start.ArgumentList.Add("exec");
        engine?.AddTo(start);
        if (sharesDirectory)
            start.Environment["NODEHOST_SHARE_DIRECTORY"] = "1";
        if (postgresPort is not null)
            start.Environment["NODEHOST_POSTGRES_PORT"] = $"{postgresPort}";
        if (allowsPartitions)
            start.Environment["NODEHOST_PARTITIONS"] = "1";
        start.ArgumentList.Add(Path.Combine(AppContext.BaseDirectory, "ShardForge.NodeHost.dll"));
        start.ArgumentList.Add(directory);
        start.ArgumentList.Add(nodeId);
        start.ArgumentList.Add(shardCount.ToString(CultureInfo.InvariantCulture));
        foreach ((string member, int port) in ports)
            start.ArgumentList.Add($"{member}={port}");
        return new NodeProcess(Process.Start(start) ?? throw new InvalidOperationException("The process was not started."), record);
    }

    public async Task WaitUntilReadyAsync() => await AnswerAsync("ready");

    public async Task StartWritersAsync(int writerCount, long first) => await CommandAsync($"write {writerCount} {first}");

    /// <summary>Runs a command such as <c>partition 500</c> or <c>split 0</c> to its end.</summary>
    public async Task RunAsync(string command)
    {
        await CommandAsync(command);
        await AnswerAsync("done");
    }

    /// <summary>Returns the status and the description of the liveness check.</summary>
    public async Task<string> CheckLivenessAsync()
    {
        await CommandAsync("live");
        return string.Join(' ', await NextAnswerAsync());
    }

    /// <summary>Closes the node, and waits until the process has ended by itself.</summary>
    public async Task ExitAsync()
    {
        await CommandAsync("exit");
        await _process.WaitForExitAsync().WaitAsync(s_patience);
        Assert.That(_process.ExitCode, Is.Zero, Errors());
    }

    /// <summary>Waits until a process that has crashed is gone, and returns its standard error.</summary>
    public async Task<string> ReadLastWordsAsync()
    {
        await _process.WaitForExitAsync().WaitAsync(s_patience);
        await _readingErrors.WaitAsync(s_patience);
        return Errors();
    }

    public async Task StopWritersAsync()
    {
        await CommandAsync("stop");
        await AnswerAsync("stopped");
    }

    /// <summary>
    /// Reads every key by scan and by get, and returns its number, or -1 if the value is corrupt or the two reads differ.
    /// </summary>
    public async Task<Dictionary<string, long>> DumpAsync()
    {
        await CommandAsync("dump");
        Dictionary<string, long> numberByKey = [];
        while (true)
        {
            string[] words = await NextAnswerAsync();
            if (words[0] == "end")
                return numberByKey.Count == Number(words[1])
                    ? numberByKey
                    : throw new InvalidOperationException($"{numberByKey.Count} of {words[1]} keys were printed.");
            if (words[0] != "has" || !numberByKey.TryAdd(words[1], Number(words[2])))
                throw new InvalidOperationException($"'{string.Join(' ', words)}' in a dump, after {numberByKey.Count} keys.");
        }
    }

    /// <summary>Sends SIGKILL, and returns when the process has exited and its output has been processed.</summary>
    public async Task KillAsync()
    {
        _process.Kill();
        await _process.WaitForExitAsync().WaitAsync(s_patience);
        await Task.WhenAll(_reading, _readingErrors).WaitAsync(s_patience);
    }

    /// <summary>Sends a signal such as <c>STOP</c> or <c>CONT</c>. It needs a Unix shell.</summary>
    public async Task SignalAsync(string signal)
    {
        using Process kill = Process.Start("/bin/sh", ["-c", $"kill -{signal} {_process.Id}"]);
        await kill.WaitForExitAsync().WaitAsync(s_patience);
        Assert.That(kill.ExitCode, Is.Zero, $"SIG{signal}");
    }

    public async ValueTask DisposeAsync()
    {
        if (!_process.HasExited)
            await KillAsync();
        _process.Dispose();
    }

    /// <summary>The types of the call errors that the child reported.</summary>
    public IReadOnlyCollection<string> Failures => _failures;

    private async Task CommandAsync(string command)
    {
        await _process.StandardInput.WriteLineAsync(command);
        await _process.StandardInput.FlushAsync();
    }

    private async Task AnswerAsync(string expected)
    {
        string[] words = await NextAnswerAsync();
        if (words[0] != expected)
            throw new InvalidOperationException($"The child said '{string.Join(' ', words)}' where '{expected}' was due.");
    }

    private async Task<string[]> NextAnswerAsync()
    {
        using CancellationTokenSource limit = new(s_patience);
        try
        {
            return await _answers.Reader.ReadAsync(limit.Token);
        }
        catch (Exception error) when (error is ChannelClosedException or OperationCanceledException)
        {
            throw new InvalidOperationException(
                $"The child {(error is ChannelClosedException ? "ended" : $"said nothing for {s_patience.TotalSeconds:0} s")}. Its errors: "
                + $"{Errors()}", error);
        }
    }

    private string Errors()
    {
        lock (_errors)
            return _errors.ToString();
    }

    private async Task ReadAsync()
    {
        while (await _process.StandardOutput.ReadLineAsync() is { } line)
        {
            // A line without its dot was cut off by the kill.
            string[] words = line.Split(' ');
            if (words[^1] != ".")
                continue;
            switch (words[0])
            {
                case "try":
                    _record.Tried(int.Parse(words[1], CultureInfo.InvariantCulture), Number(words[2]));
                    break;
                case "ack":
                    _record.Acknowledged(int.Parse(words[1], CultureInfo.InvariantCulture), Number(words[2]));
                    break;
                case "failed":
                    _failures.Enqueue(words[1]);
                    break;
                default:
                    _answers.Writer.TryWrite(words);
                    break;
            }
        }

        _answers.Writer.Complete();
    }

    private async Task ReadErrorsAsync()
    {
        while (await _process.StandardError.ReadLineAsync() is { } line)
        {
            lock (_errors)
                _errors.AppendLine(line);
        }
    }

    private static void LimitLikeASmallContainer(ProcessStartInfo start, long heapBytes)
    {
        start.Environment["DOTNET_GCHeapHardLimit"] = $"{heapBytes:X}";
        if (OperatingSystem.IsWindows())
            return;
        foreach (string argument in new[] { "-c", "ulimit -n 1024; exec \"$0\" \"$@\"", start.FileName })
            start.ArgumentList.Add(argument);
        start.FileName = "/bin/sh";
    }

    private static long Number(string word) => long.Parse(word, CultureInfo.InvariantCulture);

    /// <summary>Returns the path of the dotnet host that runs this process.</summary>
    internal static string DotnetPath()
    {
        string name = OperatingSystem.IsWindows() ? "dotnet.exe" : "dotnet";
        string beside = Path.GetFullPath(Path.Combine(RuntimeEnvironment.GetRuntimeDirectory(), "..", "..", "..", name));
        return File.Exists(beside) ? beside : name;
    }
}
