using System.Diagnostics;
using System.Globalization;
using System.Runtime;
using Microsoft.Extensions.Configuration;
using ShardForge.Benchmarks.Sql.Growth;
using ShardForge.Benchmarks.Sql.Oltp;
using ShardForge.Hosting;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>A ShardForge cluster with default settings, in which each node is a process of its own.</summary>
internal sealed class NodeProcesses : SqlServers
{
    public const string Argument = "serve", AskForElections = "elections", AskForJit = "jit";

    private const string Ready = "Ready.";

    private readonly string _folder;
    private readonly bool _keepsData;
    private readonly List<Process> _nodes = [];
    private readonly int[] _ports, _memberPorts;
    private readonly int _count;
    private readonly string? _command;
    private (string Name, string Value)[] _settings = [];
    private int _ownCount;

    private NodeProcesses(int count, string? command, string? folder = null, DelayedLinks? links = null)
    {
        (_ports, _count, _command, _keepsData) = (FreePorts.Find(2 * count), count, command, folder is not null);
        _folder = (folder is null ? Directory.CreateTempSubdirectory("shardforge-nodes-") : Directory.CreateDirectory(folder)).FullName;

        // A cluster remembers the addresses of its members.
        string ports = Path.Combine(_folder, "ports");
        if (File.Exists(ports))
            _ports = Array.ConvertAll(File.ReadAllLines(ports), static port => int.Parse(port, CultureInfo.InvariantCulture));
        else
            File.WriteAllLines(ports, _ports.Select(static port => $"{port}"));
        _memberPorts = Array.ConvertAll(_ports[count..], port => links?.To(port) ?? port);
    }

    /// <summary>The cluster secret of all nodes that this process starts.</summary>
    public static string Secret { get; } = Guid.NewGuid().ToString();

    public override string Name => "ShardForge";

    public override string User => "shardforge";

    public override IReadOnlyList<int> Ports => _ports[.._count];

    public IReadOnlyList<Process> Processes => _nodes;

    /// <summary>The last node, if it runs in this process.</summary>
    public ShardForgeCluster? Own { get; private set; }

    /// <summary>The list that all nodes have, or null if they have <c>Members</c>.</summary>
    public string? StorageNodes { get; private set; }

    /// <summary>The most memory that any node has had resident.</summary>
    public long PeakBytes => _nodes.Max(static node => node.PeakWorkingSet64);

    /// <summary>The memory that all nodes have resident now.</summary>
    public long ResidentBytes => _nodes.Sum(static node =>
    {
        node.Refresh();
        return node.WorkingSet64;
    });

    /// <summary>The folder with the directories of all nodes.</summary>
    public string Folder => _folder;

    protected override IEnumerable<string> Folders => Enumerable.Range(0, _count).Select(DirectoryOf);

    protected override IEnumerable<int> ProcessIds => _nodes.Select(static node => node.Id);

    /// <param name="count">The number of nodes.</param>
    /// <param name="command">The path of the command <c>shardforge</c>, or null to run the nodes in copies of this program.</param>
    /// <param name="links">The links between the nodes, or null for direct ones. Clients always connect directly.</param>
    /// <param name="settings">Further settings, named as variables are.</param>
    public static Task<NodeProcesses> StartAsync(
        int count, string? command = null, DelayedLinks? links = null, params (string Name, string Value)[] settings) =>
        StartAsync(new NodeProcesses(count, command, links: links) { _settings = settings });

    /// <summary>Starts nodes whose data stays in a folder, or is deleted if that is null. Settings are named as variables are.</summary>
    public static Task<NodeProcesses> StartInAsync(string? folder, int count, params (string Name, string Value)[] settings) =>
        StartAsync(new NodeProcesses(count, command: null, folder) { _settings = settings });

    /// <summary>Starts storage nodes, and client nodes with the next numbers.</summary>
    public static Task<NodeProcesses> StartListedAsync(int listed, int clients)
    {
        NodeProcesses cluster = new(listed + clients, command: null);
        cluster.StorageNodes =
            string.Join(',', cluster._ports[cluster._count..^clients].Select(static (port, i) => $"n{i}=127.0.0.1:{port}"));
        return StartAsync(cluster);
    }

    /// <summary>Starts a cluster whose last node is in this process.</summary>
    public static async Task<NodeProcesses> StartWithOwnAsync(int count)
    {
        NodeProcesses cluster = new(count, command: null) { _ownCount = 1 };
        Task<ShardForgeCluster> own = ShardForgeCluster.OpenAsync(new ConfigurationBuilder()
            .AddInMemoryCollection(cluster.Describe(count - 1).Environment.ToDictionary(
                static each => each.Key.Replace("__", ":", StringComparison.Ordinal), static each => each.Value, StringComparer.Ordinal)
                .Where(static each => each.Key.StartsWith("ShardForge:", StringComparison.Ordinal)))
            .Build().GetShardForgeConfig());
        await StartAsync(cluster);
        cluster.Own = await own;
        return cluster;
    }

    private static async Task<NodeProcesses> StartAsync(NodeProcesses cluster)
    {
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
        await ConsumerBenchmark.HostAsync(node);
        using ElectionCounter elections = new();
        Console.WriteLine(Ready);
        while (await Task.Factory.StartNew(Console.ReadLine, default, TaskCreationOptions.LongRunning, TaskScheduler.Default) is { } line)
        {
            Console.WriteLine(line switch
            {
                AskForJit => $"{JitInfo.GetCompilationTime().Ticks}",
                AskForElections => $"{elections.Count}",
                _ when line.StartsWith(NodeCalls.Prefix, StringComparison.Ordinal) => $"{await NodeCalls.RunAsync(node, line)}",
                _ => $"{await Keys.CallAsync(node, line)}",
            });
        }

        return 0;
    }

    /// <summary>Has all nodes run <see cref="Keys.CallAsync"/> or <see cref="NodeCalls.RunAsync"/>, and returns their results.</summary>
    public Task<long[]> AskAllAsync(string line) => Task.WhenAll(_nodes.Select((_, node) => AskAsync(node, line)));

    public async Task<long> AskAsync(int node, string line)
    {
        await _nodes[node].StandardInput.WriteLineAsync(line);
        string answer = await _nodes[node].StandardOutput.ReadLineAsync() ?? throw new InvalidOperationException("The node has ended.");
        return long.Parse(answer, CultureInfo.InvariantCulture);
    }

    public string DirectoryOf(int node) => Path.Combine(_folder, $"n{node}");

    /// <summary>Adds a setting for the processes that are started from now on.</summary>
    public void Set(string name, string value) => _settings = [.. _settings, (name, value)];

    /// <summary>Stops the nodes that run, and starts new processes on the same data. Those of a command are killed.</summary>
    /// <returns>The time from the start of the new processes until all are ready.</returns>
    public async Task<TimeSpan> RestartAsync()
    {
        if (_command is null)
        {
            _nodes.ForEach(static node => node.StandardInput.Close());
            await Task.WhenAll(_nodes.Select(static node => node.WaitForExitAsync()));
        }

        Kill();
        long begun = Stopwatch.GetTimestamp();
        for (int node = 0; node < _count - _ownCount; node++)
            _nodes.Add(Process.Start(Describe(node)) ?? throw new InvalidOperationException("The node was not started."));
        foreach (Process node in _nodes)
            await UntilReadyAsync(node);
        return Stopwatch.GetElapsedTime(begun);
    }

    /// <summary>Stops one node gracefully, and returns when a new process on its data is ready.</summary>
    public async Task RestartAsync(int node)
    {
        _nodes[node].StandardInput.Close();
        await _nodes[node].WaitForExitAsync();
        await ReplaceAsync(node);
    }

    /// <summary>Starts a new process for a node that has ended.</summary>
    public async Task ReplaceAsync(int node)
    {
        // A measurement may look at the processes meanwhile, so the old one is disposed last.
        using Process ended = _nodes[node];
        await UntilReadyAsync(_nodes[node] = Process.Start(Describe(node))!);
    }

    private static async Task UntilReadyAsync(Process node)
    {
        string line = "";
        while (!line.StartsWith(Ready, StringComparison.Ordinal))
            line = await node.StandardOutput.ReadLineAsync() ?? throw new InvalidOperationException("The node has ended.");
    }

    protected override void Stop()
    {
        Own?.Dispose();
        Kill();
        if (!_keepsData)
            Directory.Delete(_folder, recursive: true);
    }

    private ProcessStartInfo Describe(int node)
    {
        ProcessStartInfo start = _command is null ? OwnProgram.With([Argument]) : new ProcessStartInfo(_command, Argument);
        start.RedirectStandardInput = start.RedirectStandardOutput = true;
        start.Environment["ShardForge__DataDirectory"] = DirectoryOf(node);
        start.Environment["ShardForge__Postgres__EndPoint"] = $"127.0.0.1:{_ports[node]}";
        start.Environment["ShardForge__Postgres__TrustLocal"] = "true";
        foreach ((string name, string value) in _settings)
            start.Environment[$"ShardForge__{name}"] = value;
        if (_count == 1)
            return start;
        start.Environment["ShardForge__NodeId"] = $"n{node}";
        start.Environment["ShardForge__ListenEndPoint"] = $"127.0.0.1:{_ports[_count + node]}";
        start.Environment["ShardForge__ClusterSecret"] = Secret;
        if (StorageNodes is not null)
            start.Environment["ShardForge__StorageNodes"] = StorageNodes;
        for (int member = 0; StorageNodes is null && member < _count; member++)
            start.Environment[$"ShardForge__Members__n{member}"] = $"127.0.0.1:{_memberPorts[member]}";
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
