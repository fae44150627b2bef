using System.Diagnostics;
using System.Globalization;
using System.Reflection;
using System.Runtime.Loader;
using Microsoft.Extensions.Configuration;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Hosting;

namespace ShardForge.Benchmarks.Replication.CatchUp;

/// <summary>One of the three processes of <see cref="CatchUpBenchmark"/>, which runs this build's library or that of a release.</summary>
internal sealed class CatchUpNode(int number, string folder, int[] ports, long moveBytesPerSecond) : IDisposable
{
    public const string Argument = "catch-up-node";

    private Process? _process;

    public string Name => $"n{number}";

    public int Port => ports[number];

    /// <summary>The bytes that the process has written to files and sockets.</summary>
    public long WrittenBytes => long.Parse(File.ReadLines($"/proc/{_process!.Id}/io")
        .First(static line => line.StartsWith("wchar:", StringComparison.Ordinal)).Split(' ')[1], CultureInfo.InvariantCulture);

    /// <summary>The snapshots of the shard that the node has begun to receive. Each takes the next generation's directory.</summary>
    public int Snapshots => Directory.GetDirectories(Path.Combine(folder, Name, "shards")).Select(Directory.GetDirectories)
        .Where(static generations => generations.Any(static each => File.Exists(Path.Combine(each, "ENGINE"))))
        .Sum(static generations => generations.Max(static each => int.Parse(Path.GetFileName(each), CultureInfo.InvariantCulture)) - 1);

    /// <summary>Runs in the child process. With a folder, it runs itself again on the library that the folder has.</summary>
    public static Task<int> RunAsync(string? release) => release is null ? ServeAsync()
        : (Task<int>)new ReleaseContext(release).LoadFromAssemblyPath(typeof(CatchUpNode).Assembly.Location)
            .GetType(typeof(CatchUpNode).FullName!, throwOnError: true)!.GetMethod(nameof(ServeAsync))!.Invoke(null, null)!;

    /// <summary>Answers each line of the standard input with the node's readiness and the shard's leader, until the input ends.</summary>
    public static async Task<int> ServeAsync()
    {
        await using ShardForgeCluster node =
            ShardForgeCluster.Open(new ConfigurationBuilder().AddEnvironmentVariables().Build().GetShardForgeConfig());
        while (await Task.Factory.StartNew(Console.ReadLine, default, TaskCreationOptions.LongRunning, TaskScheduler.Default) is not null)
        {
            ClusterStatus status = node.GetStatus();
            Console.WriteLine($"{status.IsReady} {(status.Shards is [var shard, ..] ? shard.LeaderNodeId : null)}");
        }

        return 0;
    }

    public void Start(string? release = null)
    {
        ProcessStartInfo start = OwnProgram.With(release is null ? [Argument] : [Argument, Path.GetFullPath(release)]);
        start.RedirectStandardInput = start.RedirectStandardOutput = true;
        (string Name, string Value)[] settings =
        [
            ("NodeId", Name), ("DataDirectory", Path.Combine(folder, Name)), ("ShardCount", "1"), ("ClusterSecret", NodeProcesses.Secret),
            ("StorageNodes", string.Join(',', ports[3..].Select(static (port, i) => $"n{i}=127.0.0.1:{port}"))),
            ("Postgres__EndPoint", $"127.0.0.1:{Port}"), ("Postgres__TrustLocal", "true"), ("MoveBytesPerSecond", $"{moveBytesPerSecond}"),
        ];
        foreach ((string name, string value) in settings)
            start.Environment[$"ShardForge__{name}"] = value;
        _process?.Dispose();
        _process = Process.Start(start);
    }

    /// <summary>Stops the node gracefully.</summary>
    public Task StopAsync()
    {
        _process!.StandardInput.Close();
        return _process.WaitForExitAsync();
    }

    public async Task PauseAsync(TimeSpan length)
    {
        await SignalAsync("-STOP");
        await Task.Delay(length);
        await SignalAsync("-CONT");
    }

    public async Task<(bool IsReady, string Leader)> AskAsync()
    {
        await _process!.StandardInput.WriteLineAsync();
        string[] answer = (await _process.StandardOutput.ReadLineAsync() ?? throw new IOException($"Node {Name} has ended.")).Split(' ');
        return (bool.Parse(answer[0]), answer[1]);
    }

    public void Dispose()
    {
        _process?.Kill();
        _process?.WaitForExit();
        _process?.Dispose();
    }

    private async Task SignalAsync(string signal)
    {
        using Process kill = Process.Start("sh", ["-c", $"kill {signal} {_process!.Id}"]);
        await kill.WaitForExitAsync();
    }

    private sealed class ReleaseContext(string folder) : AssemblyLoadContext
    {
        protected override Assembly? Load(AssemblyName assemblyName) =>
            assemblyName.Name!.StartsWith("ShardForge.Core", StringComparison.Ordinal)
                ? LoadFromAssemblyPath(Path.Combine(folder, assemblyName.Name + ".dll")) : null;
    }
}
