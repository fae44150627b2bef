using System.Diagnostics;
using Microsoft.Extensions.Configuration;
using ShardForge.Hosting;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>A ShardForge cluster with default settings, in which each node is a process of its own.</summary>
internal sealed class NodeProcesses : SqlServers
{
    public const string Argument = "serve";

    private const string Ready = "Ready.";

    private readonly string _folder = Directory.CreateTempSubdirectory("shardforge-nodes-").FullName;
    private readonly List<Process> _nodes = [];
    private readonly int[] _ports;
    private readonly int _count;
    private readonly string? _command;

    private NodeProcesses(int count, string? command) => (_ports, _count, _command) = (FindFreePorts(2 * count), count, command);

    public override string Name => "ShardForge";

    public override string User => "shardforge";

    public override IReadOnlyList<int> Ports => _ports[.._count];

    protected override IEnumerable<int> ProcessIds => _nodes.Select(static node => node.Id);

    /// <param name="count">The number of nodes.</param>
    /// <param name="command">The path of the command <c>shardforge</c>, or null to run the nodes in copies of this program.</param>
    public static async Task<NodeProcesses> StartAsync(int count, string? command = null)
    {
        NodeProcesses cluster = new(count, command);
        try
        {
            await cluster.RestartAsync();
            return cluster;
        }
        catch
        {
            cluster.Dispose();
            throw;
        }
    }

    /// <summary>Runs the node that the environment describes, as <c>shardforge serve</c> does, until the benchmark has gone.</summary>
    public static async Task<int> ServeAsync()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ConfigurationBuilder().AddEnvironmentVariables().Build().GetShardForgeConfig());
        await node.WaitUntilReadyAsync();
        Console.WriteLine(Ready);
        await Task.Factory.StartNew(Console.In.ReadToEnd, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        return 0;
    }

    /// <summary>Kills the nodes that run, and starts new processes on the same data.</summary>
    public async Task RestartAsync()
    {
        Kill();
        for (int node = 0; node < _count; node++)
            _nodes.Add(Process.Start(Describe(node)) ?? throw new InvalidOperationException("The node was not started."));
        foreach (Process node in _nodes)
        {
            string line = "";
            while (!line.StartsWith(Ready, StringComparison.Ordinal))
                line = await node.StandardOutput.ReadLineAsync() ?? throw new InvalidOperationException("The node has ended.");
        }
    }

    protected override void Stop()
    {
        Kill();
        Directory.Delete(_folder, recursive: true);
    }

    private ProcessStartInfo Describe(int node)
    {
        ProcessStartInfo start = _command is null ? OwnProgram.With([Argument]) : new ProcessStartInfo(_command, Argument);
        start.RedirectStandardInput = start.RedirectStandardOutput = true;
        start.Environment["ShardForge__DataDirectory"] = Path.Combine(_folder, $"n{node}");
        start.Environment["ShardForge__Postgres__EndPoint"] = $"127.0.0.1:{_ports[node]}";
        start.Environment["ShardForge__Postgres__TrustLocal"] = "true";
        if (_count == 1)
            return start;
        start.Environment["ShardForge__NodeId"] = $"n{node}";
        start.Environment["ShardForge__ListenEndPoint"] = $"127.0.0.1:{_ports[_count + node]}";
        for (int member = 0; member < _count; member++)
            start.Environment[$"ShardForge__Members__n{member}"] = $"127.0.0.1:{_ports[_count + member]}";
        return start;
    }

    private void Kill()
    {
        foreach (Process node in _nodes)
        {
            node.Kill();
            node.WaitForExit();
            node.Dispose();
        }

        _nodes.Clear();
    }
}
