using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Routing;
using ShardForge.Sql.PgWire;
using ShardForge.Testing.Network;

namespace ShardForge.Testing;

/// <summary>
/// An in-process cluster for tests, with fault injection. It owns its ports and directories, and disposing it removes them. Thread-safe.
/// </summary>
/// <remarks>
/// <para>A node serves when it is up and reaches a leader of every shard that has a majority of its replicas up, if the metadata group
/// has one too. Kill, PowerCut and Stop of a dead node do nothing.</para>
/// <para>The nodes are set up with <see cref="ShardForgeConfig.StorageNodes"/>. At each start, a node gets a list with itself and all
/// storage nodes that have not been removed.</para>
/// <para>A kill simulates a process crash: data passed to the operating system survives, and data in the process is lost. A power cut also
/// loses data that was not fsynced, as the seed decides. By default an fsync does not reach the disk, which makes a test cluster faster
/// than a real one (<see cref="ShardForgeTestClusterOptions.FlushesReachDisk"/>).</para>
/// </remarks>
/// <example>
/// <code>
/// await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
/// await cluster[0].PutAsync("k", "v");
/// await cluster.KillAsync(0);
/// string? value = await cluster[1].GetStringAsync("k");
/// </code>
/// </example>
public sealed class ShardForgeTestCluster : IAsyncDisposable
{
    private const int NodesMax = 16, StartAttemptsMax = 5, DiskReserveBytes = 1024 * 1024, ProblemsShownMax = 8;

    private readonly ShardForgeTestClusterOptions _options;
    private readonly Lock _gate = new();
    private volatile TestNode[] _nodes;     // copy-on-write: adding a node replaces the array
    private readonly NetworkFaults _faults;
    private readonly ITransport _transport;
    private readonly string _secret = RandomNumberGenerator.GetHexString(64);
    private readonly string? _folder;
    private readonly PrivateSocketDirectory _sockets;
    private int _disposed;

    private ShardForgeTestCluster(ShardForgeTestClusterOptions options, int seed)
    {
        _options = options;
        Seed = seed;
        _sockets = options.SocketParent is { } parent ? new(parent) { IsForHostList = true } : new() { IsForHostList = true };
        _faults = new NetworkFaults(seed);
        _transport = options.Transport == TestTransport.Tcp ? new TcpTransport() : new InMemoryTransport(new InMemoryNetwork());
        bool needsFiles = options.Durable || !options.StorageEngine.UsesFileSystem;
        _folder = needsFiles ? Directory.CreateTempSubdirectory("shardforge-cluster-").FullName : null;
        int[] ports = options.Transport == TestTransport.Tcp ? FreePorts(options.Nodes) : [.. Enumerable.Range(1, options.Nodes)];
        _nodes = [.. ports.Select((port, index) => NewNode(index, new IPEndPoint(IPAddress.Loopback, port)))];
    }

    /// <summary>Number of nodes, up or down.</summary>
    public int Count => _nodes.Length;

    /// <summary>The seed of the cluster's randomness. Print it when a test fails.</summary>
    public int Seed { get; }

    /// <summary>A node that is up.</summary>
    /// <param name="node">0 to <see cref="Count"/> - 1.</param>
    /// <exception cref="InvalidOperationException">The node is down.</exception>
    public ShardForgeCluster this[int node] => At(node).Cluster
        ?? throw new InvalidOperationException($"Node {node} is down. Restart it first.");

    /// <summary>
    /// An Npgsql connection string that lists all present nodes. A new connection goes to the first one that is up, so the code under test
    /// continues after a kill. Use a node's <see cref="ShardForgeCluster.ConnectionString"/> to stay with that node, also over a restart.
    /// </summary>
    /// <exception cref="IOException">No temporary directory is writable and has a path that is short enough for a socket.</exception>
    public string ConnectionString
    {
        get
        {
            // Npgsql splits the port from a socket's directory only in a list of hosts.
            string[] hosts = [.. _nodes.Select(static node => node.OpenSocket())];
            return PrivateListener.ConnectionStringOf(
                hosts.Length == 1 ? _sockets.GetOrCreate() : string.Join(',', hosts), PrivateListener.DefaultPort, _nodes[0].DatabaseName);
        }
    }

    /// <summary>The files of a node, up or down.</summary>
    internal FaultyFileSystem FilesOf(int node) => At(node).Files;

    /// <summary>Adds an empty node that joins the cluster, and waits until it serves. It receives replicas a little later.</summary>
    /// <param name="cancellationToken">Cancels the wait; the node stays.</param>
    /// <returns>The new node's index, which is the former <see cref="Count"/>.</returns>
    /// <exception cref="InvalidOperationException">The cluster already has the maximum of 16 nodes.</exception>
    /// <exception cref="TimeoutException">The node did not serve within <see cref="ShardForgeTestClusterOptions.ReadyTimeout"/>; it is
    /// up.</exception>
    public Task<int> AddNodeAsync(CancellationToken cancellationToken = default) => AddAsync(isClient: false, cancellationToken);

    /// <summary>
    /// Adds a client node, which has the whole API and holds no data, and waits until it serves. It can be killed, paused, cut off and
    /// restarted like any node, and has a new id after each start.
    /// </summary>
    /// <inheritdoc cref="AddNodeAsync"/>
    public Task<int> AddClientNodeAsync(CancellationToken cancellationToken = default) => AddAsync(isClient: true, cancellationToken);

    private async Task<int> AddAsync(bool isClient, CancellationToken cancellationToken)
    {
        ObjectDisposedException.ThrowIf(_disposed != 0, this);
        TestNode added;
        lock (_gate)
        {
            int index = _nodes.Length;
            if (index >= NodesMax)
                throw new InvalidOperationException($"There are {index} nodes already; more are not possible.");
            int port = _options.Transport == TestTransport.Tcp ? FreePorts(1)[0] : index + 1;
            added = NewNode(index, isClient ? null : new IPEndPoint(IPAddress.Loopback, port));
            _nodes = [.. _nodes, added];
        }

        await added.OpenAsync(cancellationToken).ConfigureAwait(false);
        await added.WaitUntilReadyAsync(cancellationToken).ConfigureAwait(false);
        return added.Index;
    }

    /// <summary>Simulates the loss of a node's disk. After a restart, the node rejoins empty under the same id.</summary>
    /// <exception cref="InvalidOperationException">The node is running.</exception>
    public Task WipeAsync(int node) => At(node).WipeAsync();

    /// <summary>Starts a cluster and waits until it serves.</summary>
    /// <param name="options">The options, or null for three nodes, four shards, an in-memory network and real files.</param>
    /// <param name="cancellationToken">Cancels the start; nothing stays behind.</param>
    /// <exception cref="ArgumentOutOfRangeException">A number is out of its range.</exception>
    /// <exception cref="ConfigurationException">A setting cannot be used.</exception>
    /// <exception cref="TimeoutException">The cluster did not serve within
    /// <see cref="ShardForgeTestClusterOptions.ReadyTimeout"/>.</exception>
    public static async Task<ShardForgeTestCluster> StartAsync(
        ShardForgeTestClusterOptions? options = null, CancellationToken cancellationToken = default)
    {
        ShardForgeTestClusterOptions checkedOptions = options ?? new ShardForgeTestClusterOptions();
        if (checkedOptions.Nodes is < 1 or > NodesMax)
            throw new ArgumentOutOfRangeException(
                nameof(options), checkedOptions.Nodes, $"ShardForgeTestClusterOptions.Nodes must be 1 to {NodesMax}.");
        int seed = checkedOptions.Seed ?? System.Security.Cryptography.RandomNumberGenerator.GetInt32(int.MaxValue);
        for (int attempt = 1; ; attempt++)
        {
            ShardForgeTestCluster cluster = new(checkedOptions, seed);
            try
            {
                await Task.WhenAll(cluster._nodes.Select(node => node.OpenAsync(cancellationToken))).ConfigureAwait(false);
                await Task.WhenAll(cluster._nodes.Select(node => node.WaitUntilReadyAsync(cancellationToken))).ConfigureAwait(false);
                return cluster;
            }
            catch (ConfigurationException error) when (error.Setting == nameof(ShardForgeConfig.ListenEndPoint)
                && attempt < StartAttemptsMax)
            {
                // Another process took a free port before the node bound it; retry with new ports.
                await cluster.DisposeAsync().ConfigureAwait(false);
            }
            catch
            {
                await cluster.DisposeAsync().ConfigureAwait(false);
                throw;
            }
        }
    }

    /// <summary>
    /// Kills a node as kill -9 would: peers are not notified, and data passed to the operating system survives. Does nothing if the node is
    /// down.
    /// </summary>
    public Task KillAsync(int node) => At(node).EndAsync(EndOfNode.Kill);

    /// <summary>
    /// Simulates a power cut: data that was not fsynced may be lost or torn, as the seed decides. For SQLite's own files it acts like a
    /// kill. Does nothing if the node is down.
    /// </summary>
    public Task PowerCutAsync(int node) => At(node).EndAsync(EndOfNode.PowerCut);

    /// <summary>Stops a node gracefully, after a leadership transfer. Does nothing if the node is down.</summary>
    public Task StopAsync(int node) => At(node).EndAsync(EndOfNode.Stop);

    /// <summary>
    /// Pauses a node, as SIGSTOP, a breakpoint or a long garbage collection would. Its connections stay open, but it sends, receives and
    /// logs nothing, so it renews no lease. Does nothing if the node is paused already.
    /// </summary>
    /// <remarks>
    /// Calls on the paused node share the test's process, so they still start and time out. Stopping or killing the node ends the pause.
    /// </remarks>
    /// <exception cref="InvalidOperationException">The node is down.</exception>
    public Task PauseAsync(int node) => At(node).PauseAsync();

    /// <summary>Resumes a paused node, which then receives what was sent to it meanwhile. Does nothing if it is not paused.</summary>
    public Task ResumeAsync(int node)
    {
        At(node).Pause.End();
        return Task.CompletedTask;
    }

    /// <summary>Restarts a node on its existing data and waits until it serves.</summary>
    /// <param name="node">A node that is down.</param>
    /// <param name="cancellationToken">Cancels the wait; the node is down again then.</param>
    /// <exception cref="InvalidOperationException">The node is running.</exception>
    /// <exception cref="TimeoutException">The node did not serve within <see cref="ShardForgeTestClusterOptions.ReadyTimeout"/>; it is
    /// up.</exception>
    public async Task RestartAsync(int node, CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_disposed != 0, this);
        await At(node).OpenAsync(cancellationToken).ConfigureAwait(false);
        await At(node).WaitUntilReadyAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Partitions the network: nodes in different groups cannot communicate. Unlisted nodes form one more group. Replaces an earlier
    /// partition.
    /// </summary>
    public void Partition(params int[][] groups)
    {
        ArgumentNullException.ThrowIfNull(groups);
        foreach (int[] group in groups)
        {
            foreach (int node in group)
                At(node);
        }

        _faults.Partition(groups);
    }

    /// <summary>Blocks traffic from one node to another, but not in the opposite direction (an asymmetric partition).</summary>
    public void BlockLink(int from, int to) => _faults.BlockLink(At(from).Index, At(to).Index);

    /// <summary>Blocks traffic between two nodes in both directions. Each still reaches the other nodes.</summary>
    public void CutLink(int first, int second)
    {
        BlockLink(first, second);
        BlockLink(second, first);
    }

    /// <summary>Blocks all traffic to and from a node. Its packets are dropped silently, so only timeouts show the fault.</summary>
    public void Isolate(int node) => _faults.Isolate(At(node).Index);

    /// <summary>Isolates a node and reconnects it in turns, until <see cref="Heal"/>.</summary>
    /// <param name="node">The node, which is isolated first.</param>
    /// <param name="down">The length of each isolation.</param>
    /// <param name="up">The time between two isolations.</param>
    /// <exception cref="ArgumentOutOfRangeException">A time is not positive, or is more than an hour.</exception>
    public void FlapLinks(int node, TimeSpan down, TimeSpan up)
    {
        ArgumentOutOfRangeException.ThrowIfLessThanOrEqual(down, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfLessThanOrEqual(up, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(down, TimeSpan.FromHours(1));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(up, TimeSpan.FromHours(1));
        _faults.Flap(At(node).Index, down, up);
    }

    /// <summary>
    /// Loses a share of the packets to and from a node. As in TCP, a lost packet is sent again after 200 ms, twice as late after each
    /// further loss, and holds up the later data of its connection.
    /// </summary>
    /// <param name="node">The node.</param>
    /// <param name="share">The probability that a packet is lost, at least 0 and less than 1.</param>
    /// <exception cref="ArgumentOutOfRangeException">The share is out of its range.</exception>
    public void LosePackets(int node, double share)
    {
        if (share is not (>= 0 and < 1))
            throw new ArgumentOutOfRangeException(nameof(share), share, "The share of lost packets must be at least 0 and less than 1.");
        _faults.LosePackets(At(node).Index, share);
    }

    /// <summary>Silently drops the packets of a node's open connections, as a firewall that forgot them would. New ones work.</summary>
    public void DropConnections(int node) => _faults.DropConnections(At(node).Index);

    /// <summary>Undoes all network faults. A paused node stays paused.</summary>
    public void Heal()
    {
        _faults.Heal();
        TakeElectionSlack();
    }

    /// <summary>Adds latency to every link, in each direction.</summary>
    /// <param name="delay">The one-way delay, or zero for none. Election timeouts grow by a multiple of it, so a failover takes longer
    /// too.</param>
    /// <exception cref="ArgumentOutOfRangeException">The delay is negative, or more than a minute.</exception>
    public void DelayLinks(TimeSpan delay)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(delay, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(delay, TimeSpan.FromMinutes(1));
        _faults.DelayLinks(delay);
        TakeElectionSlack();
    }

    /// <summary>Returns the index of the node that leads the key's shard, or -1 if the shard has no leader now.</summary>
    public int LeaderOf(ReadOnlyMemory<byte> key)
    {
        int leader = -1;
        long term = -1;
        foreach (TestNode node in _nodes)
        {
            // A partitioned leader may still believe that it leads, so the highest term wins.
            if (node.Cluster?.Node.FindLeadership(key) is { } leading && leading.Value > term)
            {
                term = leading.Value;
                leader = node.Index;
            }
        }

        return leader;
    }

    /// <summary>Stops the nodes and removes what the cluster had on the disk. May be called twice.</summary>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) != 0)
            return;
        await Task.WhenAll(_nodes.Select(static node => node.EndAsync(EndOfNode.Dispose))).ConfigureAwait(false);
        _sockets.Dispose();
        if (_folder is not null && Directory.Exists(_folder))
            Directory.Delete(_folder, recursive: true);
    }

    // A heartbeat takes one trip, and an election takes two round trips.
    private TimeSpan ElectionSlack() => _faults.Delay * 4;

    private void TakeElectionSlack()
    {
        foreach (TestNode node in _nodes)
            node.Cluster?.Node.ReloadElectionSlack();
    }

    /// <summary>The list that an operator would give a node that starts now: its own entry, and all others that are not removed.</summary>
    private string StorageNodesFor(TestNode starting)
    {
        ClusterState? state = FindNewestState();
        return string.Join(',', _nodes
            .Where(node => !node.IsClient && (node == starting || state?.FindNode(NameOf(node.Index)) is not { IsRemoved: true }))
            .Select(static node => $"{NameOf(node.Index)}={node.Address}"));
    }

    private ClusterState? FindNewestState() => _nodes.Select(static node => node.LastKnown).MaxBy(static known => known?.Version);

    private TestNode NewNode(int index, IPEndPoint? address)
    {
        string home = _folder ?? Path.GetFullPath("/shardforge");
        IFileSystem inner = _folder is null ? new InMemoryFileSystem() : PhysicalFileSystem.Instance;
        FaultyFileSystem files = new(inner, Path.Combine(home, $"{NameOf(index)}.lost"), _options.FlushesReachDisk) { Pause = new() };
        return new TestNode(this, index, files, new ShardForgeConfig
        {
            ClusterName = "test",
            NodeId = NameOf(index),
            DataDirectory = Path.Combine(home, NameOf(index)),
            ListenEndPoint = address,
            ClusterSecret = _secret,
            ShardCount = _options.ShardCount,
            HistoryWindow = _options.HistoryWindow,
            ReplicationFactor = _options.ReplicationFactor,
            PartitionRule = _options.PartitionRule,
            OperationTimeout = _options.OperationTimeout,
            MaxShardBytes = _options.MaxShardBytes,
            StorageEngine = _options.StorageEngine,
            LoggerFactory = _options.LoggerFactory ?? NullLoggerFactory.Instance,
            TimeProvider = _options.TimeProviderOf?.Invoke(index) ?? _options.TimeProvider,
            Limits = _options.Limits,
            Postgres = _options.Postgres,
            Enlist = _options.Enlist,
            BackupStores = _options.BackupStores,
            ColdStorage = _options.ColdStorage,
            Encryption = _options.Encryption,
        });
    }

    private static string NameOf(int index) => string.Create(CultureInfo.InvariantCulture, $"node-{index + 1}");

    private static int[] FreePorts(int count)
    {
        // All sockets stay bound until every port is known, so that the ports are distinct.
        List<System.Net.Sockets.Socket> held = [];
        try
        {
            for (int i = 0; i < count; i++)
            {
                System.Net.Sockets.Socket socket = new(
                    System.Net.Sockets.AddressFamily.InterNetwork, System.Net.Sockets.SocketType.Stream,
                    System.Net.Sockets.ProtocolType.Tcp);
                held.Add(socket);
                socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
            }

            return [.. held.Select(static socket => ((IPEndPoint)socket.LocalEndPoint!).Port)];
        }
        finally
        {
            foreach (System.Net.Sockets.Socket socket in held)
                socket.Dispose();
        }
    }

    private TestNode At(int node)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(node);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(node, _nodes.Length);
        return _nodes[node];
    }

    /// <summary>Whether a group can get a leader that serves, for which it needs the timestamp oracle too.</summary>
    /// <remarks>A restarted node's own route may be older than the last move.</remarks>
    private bool CanLead(ShardRoute route) => FindNewestState() is { } state && state.FindGroup(route.Shard) is { } group
        && HasMajorityUp(group) && HasMajorityUp(state.MetadataGroup);

    // Raft may have made a change that the metadata group does not know of yet.
    private bool HasMajorityUp(GroupInfo group)
    {
        string[] nodes = [.. group.Replicas.Select(static replica => replica.NodeId)];
        return HasMajorityUp(nodes) && (group.Change is not { Replica.NodeId: string changed } change
            || HasMajorityUp([.. change.Kind == MemberChange.Add ? nodes.Union([changed]) : nodes.Except([changed])]));
    }

    private bool HasMajorityUp(IReadOnlyList<string> names) => names.Count / 2
        < _nodes.Count(node => node.Cluster is not null && node.Pause.Resumed is null && names.Contains(NameOf(node.Index)));

    private enum EndOfNode
    {
        Stop,
        Dispose,
        Kill,
        PowerCut,
    }

    /// <summary>Tells the nodes to wait for each other on a busy machine, unless the test has cut a link or paused a node.</summary>
    /// <remarks>A node that is killed or stopped needs no timeout, because its connections close and it leads nothing.</remarks>
    private sealed class InjectedFaults(ShardForgeTestCluster owner, string? nodeId) : FaultOracle
    {
        public override TimeSpan Patience => owner._faults.IsActive || owner._nodes.Any(static node => node.Pause.Resumed is not null)
            ? TimeSpan.Zero : owner._options.Patience;

        // A leader sends nothing to a replica that it has removed, which learns that only from its election timeout.
        public override TimeSpan PatienceWithLeaderOf(ShardId shard) => owner._nodes.Any(node =>
            node.Cluster?.Node.FindGroup(shard)?.Status is { IsLeader: true } leader
            && leader.Members.Any(member => string.Equals(member.NodeId, nodeId, StringComparison.Ordinal))) ? Patience : TimeSpan.Zero;
    }

    /// <summary>A test node, up or down, with files that outlive its runs. Starts and stops are serialized.</summary>
    [System.Diagnostics.CodeAnalysis.SuppressMessage(
        "Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
    private sealed class TestNode(ShardForgeTestCluster owner, int index, FaultyFileSystem files, ShardForgeConfig config)
    {
        private readonly SemaphoreSlim _turn = new(1, 1);
        private volatile ShardForgeCluster? _cluster;
        private volatile ClusterState? _knownAtEnd;
        private int _run;

        public int Index => index;

        public bool IsClient => config.ListenEndPoint is null;

        public FaultyFileSystem Files => files;

        public ProcessPause Pause => files.Pause!;

        public EndPoint Address => config.ListenEndPoint!;

        public ShardForgeCluster? Cluster => _cluster;

        public ClusterState? LastKnown => _cluster?.Node.Metadata.LastKnown ?? _knownAtEnd;

        private int Port => PrivateListener.DefaultPort + index;

        public string DatabaseName { get; private set; } = config.ClusterName;

        /// <summary>Returns the address of the node's private socket. A node that is down opens the socket when it restarts.</summary>
        public string OpenSocket()
        {
            string directory = owner._sockets.GetOrCreate();
            try
            {
                _cluster?.Listeners.Private.Start();
            }
            catch (ObjectDisposedException)
            {
                // The node has just gone down.
            }

            return $"{directory}:{Port}";
        }

        public async Task OpenAsync(CancellationToken cancellationToken)
        {
            await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
            try
            {
                if (_cluster is not null)
                    throw new InvalidOperationException($"Node {index} is running.");
                ShardForgeConfig labelled = config with
                {
                    StorageNodes = owner.StorageNodesFor(this),
                    Labels = owner._options.LabelsOf?.Invoke(index) ?? config.Labels,
                    StorageEngine = owner._options.StorageEngineOf?.Invoke(index) ?? config.StorageEngine,
                };
                labelled = owner._options.Configure?.Invoke(index, labelled) ?? labelled;
                DatabaseName = labelled.ClusterName;
                _cluster = await ShardForgeCluster.OpenWithoutWaitAsync(labelled, new NodeEnvironment
                {
                    FileSystem = files,
                    HostName = config.NodeId,
                    Transport = new PausableTransport(new FaultyTransport(owner._transport, owner._faults, index), Pause),
                    EncryptsLinks = false,
                    Timers = Pause,
                    // Each run of each node gets its own seed, so that ids never repeat.
                    Seed = unchecked((((owner.Seed * 31) + index) * 1_000_003) + ++_run),
                    IsNewAddress = owner.Count == 1,
                    ElectionTimeout = owner._options.ElectionTimeout,
                    LogSegmentBytes = 8 * 1024 * 1024,
                    ElectionSlack = owner.ElectionSlack,
                    Faults = new InjectedFaults(owner, labelled.NodeId),
                    DiskReserveBytes = DiskReserveBytes,
                    SilenceAlarm = owner._options.ElectionTimeout * 5,
                    ColdRound = TimeSpan.FromMilliseconds(100),
                    PrivateSocket = (owner._sockets, Port),
                }, cancellationToken).ConfigureAwait(false);
                if (owner._sockets.IsCreated)
                    _cluster.Listeners.Private.Start();
                _cluster.Node.ReloadElectionSlack();      // the delay may have changed while the node was opening
            }
            finally
            {
                _turn.Release();
            }
        }

        public async Task WaitUntilReadyAsync(CancellationToken cancellationToken)
        {
            NodeRuntime node = (_cluster ?? throw new InvalidOperationException($"Node {index} went down again.")).Node;
            using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            limit.CancelAfter(owner._options.ReadyTimeout);
            try
            {
                await node.WaitUntilBroughtUpAsync(limit.Token).ConfigureAwait(false);
                await node.WaitForLeadersAsync(owner.CanLead, limit.Token).ConfigureAwait(false);
                if (IsClient)
                    await node.Transactions.LockLease!.BeginAsync().WaitAsync(limit.Token).ConfigureAwait(false);
                await node.Monitor.SettleAsync(limit.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
            {
                IReadOnlyList<string> problems = node.GetStatus().Problems;
                string rest = problems.Count > ProblemsShownMax ? $" And {problems.Count - ProblemsShownMax} more." : "";
                throw new TimeoutException(
                    $"Node {index} was not ready within {owner._options.ReadyTimeout.TotalSeconds:0.#} s (seed {owner.Seed}): "
                        + $"{string.Join(' ', problems.Take(ProblemsShownMax))}{rest}", error);
            }
        }

        public async Task PauseAsync()
        {
            await _turn.WaitAsync().ConfigureAwait(false);
            try
            {
                if (_cluster is null)
                    throw new InvalidOperationException($"Node {index} is down. Restart it first.");
                Pause.Begin();
            }
            finally
            {
                _turn.Release();
            }
        }

        public async Task WipeAsync()
        {
            await _turn.WaitAsync().ConfigureAwait(false);
            try
            {
                if (_cluster is not null)
                    throw new InvalidOperationException($"Node {index} is running. Kill or stop it first.");
                files.DeleteDirectory(config.DataDirectory!);
                _knownAtEnd = null;
            }
            finally
            {
                _turn.Release();
            }
        }

        public async Task EndAsync(EndOfNode how)
        {
            await _turn.WaitAsync().ConfigureAwait(false);
            try
            {
                if (_cluster is not { } cluster)
                    return;
                _knownAtEnd = LastKnown;
                _cluster = null;

                // A paused node that is killed must not get to send or log what it had held back.
                if (how != EndOfNode.Stop && Pause.Resumed is not null)
                {
                    files.PowerOff();
                    cluster.Node.Network.Kill();
                }

                Pause.End();
                await cluster.Listeners.StopAsync(isKill: how != EndOfNode.Stop).ConfigureAwait(false);
                switch (how)
                {
                    case EndOfNode.Stop:
                        await cluster.Node.StopAsync().ConfigureAwait(false);
                        break;
                    // A disposed cluster's files are deleted, so its nodes need no clean shutdown.
                    case EndOfNode.Dispose or EndOfNode.Kill:
                        files.PowerOff();
                        await cluster.Node.KillAsync().ConfigureAwait(false);
                        files.EndProcess();
                        break;
                    default:
                        files.PowerOff();
                        await cluster.Node.KillAsync().ConfigureAwait(false);
                        files.PowerOn(unchecked((owner.Seed * 17) + (index * 7_919) + _run));
                        break;
                }
            }
            finally
            {
                _turn.Release();
            }
        }
    }
}
