using System.Diagnostics.CodeAnalysis;
using System.Net;
using ShardForge.Admin;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Schedule;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Settings;
using ShardForge.Network;
using ShardForge.Node.Clients;
using ShardForge.Node.Cold;
using ShardForge.Node.Disks;
using ShardForge.Node.Membership;
using ShardForge.Node.Monitoring;
using ShardForge.Node.Purge;
using ShardForge.Node.Repair;
using ShardForge.Node.Services;
using ShardForge.Replication;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Transactions;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Reads;

namespace ShardForge.Node;

/// <summary>
/// A running node: wires, starts and stops the library's components. <see cref="ShardForgeCluster"/> is its public facade.
/// </summary>
/// <remarks>
/// <code>
/// start  NodeCore: data directory → links (bound) → consensus → metadata
///        → router → StoreClient → links open → the node is a member → BringUp: replicas open → loops
/// stop   new calls refused → leadership transferred → loops → metadata → groups → replicas → links → directory
/// </code>
/// <para>Shared services are in <see cref="NodeCore"/>. Local replicas are tracked by <see cref="ShardMaps"/>, <see cref="OpenReplicas"/>,
/// <see cref="SplitChildren"/>, <see cref="ReplicaFaults"/>, <see cref="ReplicaFolders"/>. The background loops are
/// <see cref="ReplicaHosting"/>, <see cref="LogRelease"/>, <see cref="IdleShardMaintenance"/>, <see cref="AutoSplitter"/>,
/// <see cref="NodeRepair"/>. Requested operations are <see cref="ShardSplits"/>, <see cref="NodeRemoval"/>,
/// <see cref="LeadershipTransferOnStop"/>. Status comes from <see cref="Readiness"/>, <see cref="StatusReport"/>,
/// <see cref="NodeMonitor"/>. Administrators enter through <see cref="NodeAdministration"/>.</para>
/// <para>Whatever was started is stopped in reverse order, also when a later step of the opening fails.</para>
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "Closed in order by StopAsync, with all that it wires.")]
internal sealed class NodeRuntime
{
    private readonly bool _colocates;

    private static readonly TimeSpan s_drainLimit = TimeSpan.FromSeconds(1);

    private readonly NodeCore _core;
    private readonly HostingSignal _signal = new();
    private readonly ReplicaSettings _settings;
    private readonly ReplicaFolders _folders;
    private readonly ShardMaps _maps;
    private readonly SplitChildren _children;
    private readonly OpenReplicas _replicas;
    private readonly ReplicaFaults _faults;
    private readonly LogRelease _release;
    private readonly IdleShardMaintenance _quiet;
    private readonly AutoSplitter _splitter;
    private readonly ReplicaHosting _hosting;
    private readonly BringUp _bringUp;
    private readonly StorageListWatch _list;
    private readonly OpenSnapshots _snapshots;
    private readonly SnapshotWatch _snapshotWatch;
    private volatile bool _hasStarted;
    private readonly ThreadPoolMonitor _pool;
    private readonly IDisposable? _loop;
    private readonly Lock _stopGate = new();

    private ClientMembership _clients = null!;
    private SpillFolder? _spills;
    private NodePurge _ownPurge = null!;
    private ShardSplits _splits = null!;
    private Readiness _readiness = null!;
    private StatusReport _status = null!;
    private NodeAdministration _administration = null!;
    private RepairedDirectory _repaired = null!;
    private Task _keyPublished = Task.CompletedTask;
    private Task _saying = Task.CompletedTask;
    private Task? _stop;

    private NodeRuntime(ShardForgeConfig config, NodeEnvironment environment)
    {
        _colocates = environment.Colocates!.Value;
        _core = new NodeCore(config, environment);
        config = _core.Config;
        _pool = ThreadPoolMonitor.Start(threads => _core.Logger.LogPoolStarved(config.NodeId, threads));
        _loop = EventLoop.TryHold();
        _snapshots = new OpenSnapshots(config.TimeProvider);
        _snapshotWatch = new SnapshotWatch(_snapshots, config.NodeId, _core.Loggers.CreateLogger("ShardForge.Transactions"));

        _settings = new ReplicaSettings(_core, _signal);
        _folders = new ReplicaFolders(_core);
        _maps = new ShardMaps(_core);
        _children = new SplitChildren(_core, _settings, _folders, _signal);
        _replicas = new OpenReplicas(_core, _maps, _settings, _children);
        _faults = new ReplicaFaults(_core, _replicas);
        _release = new LogRelease(_core, _replicas);
        _quiet = new IdleShardMaintenance(_core, _replicas, _release);
        _splitter = new AutoSplitter(_core, _replicas);
        _hosting = new ReplicaHosting(_core, _replicas, _children, _faults, _folders, _release, _signal);
        _bringUp = new BringUp(_core, _maps, _replicas, _folders, _faults, StartLoops);
        _list = new StorageListWatch(_core);
        Departure = new Departure(_core);
        CommonStop = new CommonStop(_core);
        _pool.OnFault = StopItself;
    }

    private enum Ending
    {
        Graceful,

        /// <summary>The open has failed or the node has stopped itself, so it hands nothing over.</summary>
        Abrupt,
        Killed,
    }

    public ShardForgeConfig Config => _core.Config;

    public EndPoint? ListenEndPoint => _core.Network.ListenEndPoint;

    /// <summary>The client through which all reads and writes go.</summary>
    public StoreClient Client { get; private set; } = null!;

    /// <summary>The node's administration API.</summary>
    public IClusterAdmin Admin => _administration.Admin;

    public NodeArchives Archives => _administration.Archives;

    /// <summary>SQL on this node, for programs in this process and for administrators.</summary>
    public SqlEngine Sql { get; private set; } = null!;

    public TransactionContext Transactions { get; private set; } = null!;

    /// <summary>The cluster's settings that can change while it runs.</summary>
    public SettingRequests Settings { get; private set; } = null!;

    /// <summary>The scheduled backups and their archive.</summary>
    public BackupScheduler Scheduler { get; private set; } = null!;

    public Router Router { get; private set; } = null!;

    /// <summary>The node's metrics and statistics.</summary>
    public NodeTelemetry Telemetry { get; private set; } = null!;

    /// <summary>The health of this node and, through their reports, of the others.</summary>
    public NodeMonitor Monitor { get; private set; } = null!;

    public NodeGateways Gateways => _core.Gateways;

    public ServiceBoard Services => _core.Services;

    /// <summary>Scrubbing, and the rebuilding, moving and comparison of replicas.</summary>
    public NodeRepair Repair { get; private set; } = null!;

    /// <summary>Starts, coordinates and reports purges.</summary>
    public ClusterPurge Purge { get; private set; } = null!;

    public NodeDisks Disks => _core.Disks;

    public ReplicaFolders Folders => _folders;

    public Departure Departure { get; }

    public CommonStop CommonStop { get; }

    public MetadataService Metadata => _core.Metadata;

    public PeerNetwork Network => _core.Network;

    public MembershipPolicy Policy => _core.Policy;

    public IKeyLeaseHolders LeaseHolders => _replicas.CatalogLeases!;

    public ITimestampSource Timestamps => _core.Metadata.Timestamps;

    /// <summary>The shard replicas on this node.</summary>
    public ICollection<ShardReplica> Replicas => _replicas.Shards;

    /// <summary>The Raft group of a shard or of the metadata, or null if this node is not a member of it.</summary>
    public IRaftGroup? FindGroup(ShardId shard) => _replicas.FindGroup(shard);

    /// <summary>This node's view of the cluster metadata.</summary>
    public ClusterState ClusterState => _core.Metadata.State;

    /// <summary>The failure that stopped the node's write-ahead log, or null if the log works.</summary>
    public Exception? LogFailure => _core.Directory.Log.Failure;

    /// <summary>Why the node has stopped itself, or null if it has not.</summary>
    public string? Fault => _core.DescribeFault();

    /// <summary>The refusal or the failure to open its replicas with which the node has given up for this run, or null.</summary>
    public Exception? FinalFailure => _core.Metadata.Membership.Failure;

    public IdleShardMaintenance IdleShardMaintenance => _quiet;

    public StoreOwnership Ownership => _core.Ownership;

    /// <summary>The loops of cold storage, or null if the node has none.</summary>
    public ColdUpkeep? Cold { get; private set; }

    /// <summary>Counters for benchmarks: the fsyncs of the log, and the entries applied by the shard leaders on this node.</summary>
    public (long Flushes, long Entries) Work
    {
        get
        {
            long entries = 0;
            foreach (IRaftGroup group in _core.Raft.Groups)
                entries += group.Status.IsLeader && group.Shard != ShardId.Metadata ? group.AppliedIndex.Value : 0;
            return (_core.Directory.Log.FlushCount, entries);
        }
    }

    public DataLocation Location => _core.Location;

    // ---- start

    /// <summary>Recovers the local data and starts the node; does not wait for other nodes.</summary>
    public static Task<NodeRuntime> OpenAsync(ShardForgeConfig config, NodeEnvironment environment, CancellationToken cancellationToken)
    {
        config.Validate();

        // This is asked before the first await, after which the caller's execution context is gone.
        environment = environment with { Colocates = Homes.ColocatesByDefault() };

        // Timers, threads and loops live as long as the node. If they captured the caller's ExecutionContext, they would keep its
        // AsyncLocals and activity alive for that long.
        using (ExecutionContext.SuppressFlow())
            return OpenCoreAsync(config with { PeerTls = config.PeerTls?.WithFilesAsFunctions() }, environment, cancellationToken);
    }

    /// <inheritdoc cref="LocalPipe.WhileInPlace"/>
    public Func<System.IO.Pipes.PipeStream, Task> WhileInPlace(Func<System.IO.Pipes.PipeStream, Task> serve) =>
        LocalPipe.WhileInPlace(Location.Files, Location.Path, _core.Directory.Identity.InstanceId, serve);

    private static async Task<NodeRuntime> OpenCoreAsync(ShardForgeConfig config, NodeEnvironment environment,
        CancellationToken cancellationToken)
    {
        while (true)
        {
            environment = await NodeEncryption.UnlockAsync(config, environment, cancellationToken).ConfigureAwait(false);
            RemovedDirectory.Empty(config, environment);
            ShardForgeConfig own = LocalHost.WithRole(config, environment);
            own.ValidateDurability();
            DataLocation.RefuseDoubtfulPath(own, environment);
            NodeRuntime node = new(own, await NodeEncryption.PrepareAsync(own, environment, cancellationToken).ConfigureAwait(false));
            try
            {
                await node.StartAsync(cancellationToken).ConfigureAwait(false);
                if (node.Metadata.Membership.State != ServingState.Obsolete)
                    return node;
                environment = environment with { FormerMembers = [.. node.ClusterState.AddressesExcept(node.Config.NodeId)] };
            }
            catch
            {
                await node.EndAsync(Ending.Abrupt).ConfigureAwait(false);
                throw;
            }

            await node.EndAsync(Ending.Abrupt).ConfigureAwait(false);
        }
    }

    private async Task StartAsync(CancellationToken cancellationToken)
    {
        await _core.StartAsync(_snapshots.Oldest, cancellationToken).ConfigureAwait(false);
        _core.Founder.ThrowIfStopped();
        MetadataService metadata = _core.Metadata;
        metadata.StateChanged += _maps.OnState;
        metadata.Rejected += rejection => _core.Raft.FailAll(rejection);
        _core.Network.PeerRefused += metadata.OnPeerRefused;
        _core.Network.PeerStateChanged += metadata.OnPeerStateChanged;
        _hosting.ListenToLog();

        PeerShardLink shardLink = new(_core.Network, () => metadata.Timestamps.LastKnown);
        StartClient(shardLink);
        _readiness = new Readiness(_core, _maps, _faults, Router);
        Monitor = new NodeMonitor(_core, _replicas, _faults, Router, _snapshotWatch);
        if (!_core.IsClient)
            Monitor.Own.Add(Scheduler.FindProblems);
        if (_core.Resources.Cold is { Objects: { } objects } tier)
        {
            Cold = new ColdUpkeep(_core, _replicas, _core.ColdStore!, objects);
            Monitor.Own.Add(Cold.FindProblems);
            _core.CanReadSnapshot = shard => !tier.IsDown || _replicas.FindShard(shard)?.EngineStatistics is not { ColdBytes: > 0 };
        }

        _replicas.IsLeadershipMoving = Monitor.Evacuation.IsImminent;
        _core.Disks.Shards = () => _replicas.Shards;
        _core.Disks.BecameFull += _release.WantAll;
        _core.Disks.BecameShort += _release.WantAll;
        _core.Disks.BecameFull += Monitor.Evacuation.Wake;
        StartRepair();

        _status = new StatusReport(
            _core, _maps, _replicas, _faults, Router, _readiness, _snapshotWatch, _quiet.Written, Monitor.Problems, Monitor.Upgrade);
        _splits = new ShardSplits(_core, _maps, _replicas, Router, Transactions);
        _core.Network.Register(PeerService.StopPhases, CommonStop);
        _core.Network.Register(PeerService.Shard,
            new ShardService(Config.NodeId, _replicas, shardLink, metadata.Learn, Config.TimeProvider)
            {
                DecodeProgram = SearchProgram.TryDecode,
                DecodeRowLookup = RowLookup.TryDecode,
            });
        _ownPurge = new NodePurge(_core, _replicas, Client, Cold);
        Purge = new ClusterPurge(_core, Client, Sql, _ownPurge);
        _administration = new NodeAdministration(this, hasFolder: _core.Location.Files.IsPhysical());
        _core.StartLinks();
        _saying = _status.RunAsync();
        Telemetry = new NodeTelemetry(_core, _replicas, _status, Transactions.Feeds, Repair) { Cold = Cold };
        await _core.Instruments.Ready.ConfigureAwait(false);
        _core.Instruments.Show(Telemetry.Read);
        await _core.Founder.ListenAsync(cancellationToken).ConfigureAwait(false);
        await _core.Check.TryResumeAsync(cancellationToken).ConfigureAwait(false);
        await RemovedDirectory.MarkIfObsoleteAsync(_core, cancellationToken).ConfigureAwait(false);
        if (metadata.Membership.State == ServingState.Obsolete)
            return;
        await _bringUp.StartAsync(cancellationToken).ConfigureAwait(false);
        _core.Logger.LogOpened(Config.NodeId, Config.ClusterName, _core.Directory.Identity.OpenCount, (object?)ListenEndPoint ?? "no port");
    }

    private void StartRepair()
    {
        ReplicaReadService reads = new(_core, _replicas);
        ReplicaCopier copier = new(_core, _replicas, _hosting, _folders, reads, log => _settings.Of(log.Replica, generation: 1,
            ReplicaDescriptor.Decode(_core.Directory.Log.GetDescriptor(log.Replica).Span), ClusterState.Settings, _children));
        DiskWatch watch = new(_core, _replicas, _faults, _signal);
        ReplicaComparison comparison = new(_core, _replicas, reads);
        Repair = new NodeRepair(_core, _replicas, _faults, _signal, watch, reads,
            new ReplicaMover(_core, _replicas, _faults, _folders, copier, Router), comparison,
            new Scrubber(_core, _replicas, watch, comparison));
        Monitor.Own.Add(Repair.FindProblems);
        _repaired = new RepairedDirectory(_core, _replicas, _readiness, comparison, Sql);
        Monitor.Own.Add(_repaired.FindProblems);
        Monitor.Own.Add(_splitter.FindProblems);
        if (!Config.Role.IsClient)
            Monitor.Own.Add(_list.FindProblems);
        Monitor.Own.Add(_core.Check.FindProblems);
        Monitor.Own.Add(Sql.IcuIndexes.FindProblems);
        _core.Network.Register(PeerService.ReplicaReads, reads);
    }

    private void StartClient(PeerShardLink shardLink)
    {
        Router = new Router(new RouterOptions
        {
            NodeId = Config.NodeId,
            Maps = _maps,
            Replicas = _replicas,
            Link = shardLink,
            // The router's backoff waits for leaders and shard maps, which do not follow a test's fake clock.
            TimeProvider = TimeProvider.System,
            NextRandom = _core.Random.NextDouble,
            DescribeProblems = () => _status.DescribeProblems(),
            DescribeProblemsOf = shard => _status.DescribeProblemsOf(shard),
        });
        MetadataService metadata = _core.Metadata;
        Transactions = new TransactionContext
        {
            Router = Router,
            Instruments = _core.Instruments,
            Tasks = _core.Tasks,
            Audit = _core.Audit,
            Limits = Config.Limits,
            Memory = new MemoryAccount(_core.Memory.TransactionBytes),
            IndexBuildMemory = new MemoryAccount(_core.Memory.IndexBuildBytes),
            TimeProvider = Config.TimeProvider,
            Timestamps = metadata.Timestamps,
            StartBackground = () => StartDeadline(CancellationToken.None),
            IsLocal = _replicas.IsLedHere,
            FindPosition = _replicas.FindPosition,
            Local = new LocalReads(Router.Maps, _replicas.FindShard),
            FindLocalReplica = _replicas.FindShard,
            Features = new ClusterFeatures(() => metadata.KnownFeatureLevel, () => metadata.State.FeatureLevel,
                _core.RaiseFeatureLevelAsync),
            Holds = new HoldList(Config.NodeId, () => metadata.State, metadata.ProposeAsync, metadata.WaitForAsync),
            OldestSnapshotInCluster = metadata.OldestSnapshotInCluster,
            IsAnyDiskFull = () => Monitor.IsAnyDiskFull,
            NextId = _core.Random.NextOperationId,
            NextRandom = _core.Random.NextDouble,
            Snapshots = _snapshots,
            ThrowIfDisposed = ThrowIfDisposed,
            ThrowIfRejected = _core.ThrowIfRejected,
            Stopping = _core.Stopping,
            Gate = _core.Admission,
            StartCall = StartCall,
        };
        Router.Locks = Transactions.Resolver;
        Transactions.LockLease = new NodeLockLease(Transactions, Config.NodeId, metadata.ProposeAsync);
        Transactions.RollCall = new RollCall(Transactions.LockLease, _core.Network, () => metadata.State, _core.Stopping);
        _core.Network.Register(PeerService.RollCall, Transactions.RollCall);
        Settings = new SettingRequests(_core, token => Monitor.Peers.CollectReportsAsync(withClientNodes: false, token));
        BoundedStalenessReads nearest = new(Router, new NearestReadSettings
        {
            Replicas = _replicas,
            Timestamps = metadata.Timestamps,
            StartBackground = Transactions.StartBackground,
            Track = Transactions.Background.Track,
        });
        Client = new StoreClient(Transactions, _replicas, nearest, Config.NodeId);
        Scheduler = new BackupScheduler(Client, Config.NodeId,
            Config.BackupStores.ToDictionary(
                static store => store.Key, store => NamedStore.Of(store.Value, Config.DataDirectoryMode), StringComparer.Ordinal),
            () => BackupSchedule.Of(metadata.Current?.ChangedSettings ?? SettingTable.Empty), DescribeForBackup,
            () => metadata.ClusterTime, _core.Loggers.CreateLogger("ShardForge.Backup"))
        {
            OwnedSince = () => _core.Ownership.Since ?? ulong.MaxValue,
            Directory = !_core.Location.Files.IsPhysical() ? null : new ScheduleClaim($"{_core.Directory.Identity.InstanceId:N}",
                DirectoryPlace.Describe(_core.Location.Path), earlier => DirectoryPlace.HasComeFrom(_core.Location.Path, earlier)),
        };
        _core.Live.Changed += Scheduler.Wake;
        SqlPeers peers = new(this);
        PeerBroadcast broadcast = new(_core.Network, Config.NodeId, () => metadata.State, _core.Stopping)
        {
            FindClientNodes = () => metadata.ClientNodes.Nodes,
        };
        _spills = _core.IsClient ? new SpillFolder() : null;
        Sql = new SqlEngine(Client, Config.ClusterName, peers, broadcast)
        {
            Homes = new Homes(Client.Context, _colocates),
            ListTasks = token => Admin.GetTasksAsync(token),
            Statements = new StatementCache(_core.Memory.PlanBytes),
            WorkSpace = _spills?.CreateWorkSpace(Config.Limits.AllStatementsBytesMax)
                ?? new(_core.Directory.Files, _core.Directory.TemporaryDirectory, Config.Limits.AllStatementsBytesMax)
                {
                    IsInMemory = Config.DataDirectory is null,
                    HasRoomFor = bytes => _core.Directory.HasRoom && _core.Directory.HasRoomFor(bytes),
                },
        };
        _replicas.Sequences = Sql.Sequences.Server;
        _clients = new ClientMembership(_core, Transactions, broadcast);
        Sql.Monitor.Logger = _core.Loggers.CreateLogger("ShardForge.Sql");
        EventWatch events = new(Client.Events, Config.NodeId);
        Action<ClusterState> follow = Sql.Monitor.Apply;
        follow += StartLocalReads(broadcast);
        follow += events.OnState;
        metadata.StateChanged += follow;
        if (metadata.Current is { } known)
            follow(known);
        _core.Network.PeerStateChanged += events.OnLink;
        _core.Network.Register(PeerService.SqlClients, peers);
        _core.Network.Register(PeerService.IcuVersion, Sql.IcuIndexes);
        _core.Network.Register(PeerService.RowLocks, _replicas.RowLockRecovery = new RowLockRecovery(Transactions, broadcast));
    }

    /// <summary>Wires the read barriers and the leases, and returns the handler for changes of the cluster's state.</summary>
    private Action<ClusterState> StartLocalReads(PeerBroadcast broadcast)
    {
        MetadataService metadata = _core.Metadata;
        Router.Barriers = new ReadBarriers(Router, _core.Network, _replicas.FindShard, metadata);
        _core.Network.Register(PeerService.ReadBarrier, Router.Barriers);
        _replicas.FindOutcome = transaction => Transactions.Known.Find(transaction)?.Commit;

        KeyLease lease = Sql.Catalogs.Version.Lease = new KeyLease(Transactions, Sql.Catalogs.VersionKey, Config.NodeId);
        TableLeaseService tables = new(Transactions, broadcast, _replicas.FindShard);
        Sql.TableLeases = tables.Leases;
        _core.Network.Register(PeerService.TableLeases, tables);
        _replicas.CatalogLeases = new CatalogLeaseRevocation(lease, tables, broadcast, _clients);
        _core.Network.Register(PeerService.CatalogLease, _replicas.CatalogLeases);
        if (_core.IsClient)
        {
            // A storage node that restarts forgets that this one may have a lease (R132).
            _core.Network.PeerStateChanged += (_, _) => lease.Revoke();
            return _ => lease.Enable(isEnabled: true);
        }

        return state =>
        {
            bool mayLease = state.Nodes.Count > 1;
            lease.Enable(mayLease);
            tables.Leases.Enable(mayLease && state.HistoryWindow >= TableLeases.HistoryWindowMin);
        };
    }

    private Deadline StartCall(TimeSpan limit, CancellationToken cancellationToken) =>
        new(limit < _core.Live.OperationTimeout ? limit : _core.Live.OperationTimeout, Config.TimeProvider, cancellationToken,
            _core.Stopping);

    private Task StartLoops(ClusterState record)
    {
        // The horizon for transaction records is fixed at formation, because the nodes that remove records and those that rely on them must
        // agree on it (R18).
        ClusterSettings settings = record.Settings;
        Func<TimeSpan> historyWindow = () => _core.Metadata.State.HistoryWindow;
        TransactionUpkeep transactions = new(
            Transactions, () => _replicas.Shards, _core.Metadata.HistoryNeededFrom, historyWindow, settings.Horizon,
            _core.Loggers.CreateLogger("ShardForge.Transactions"))
        {
            Lease = Sql.Catalogs.Version.Lease,
            PassesDeletes = () => Monitor.IsAnyDiskFull,
            MaySleep = () => _core.Metadata is { State: { HasSeveralNodes: false } state, ClientNodes.Nodes.Count: 0 }
                && !state.Holds.Any(static hold => hold.Kind == HoldKind.History) && _snapshots.Oldest() is null && !Monitor.IsAnyDiskFull
                && PurgeOrder.Of(state) is not { IsRunning: true },
        };
        Task ofEveryNode = Task.WhenAll(
            transactions.RunAsync(_core.Stopping),
            Transactions.LockLease!.BeginAsync(),
            NativeHeap.TrimAsync(_core.Tasks, _core.Stopping),
            Sql.SweepLeasesAsync(),
            Sql.RunUpkeepAsync(_core.Loggers.CreateLogger("ShardForge.Sql")),
            Monitor.RunAsync(),
            _core.Check.RunAsync(),
            _clients.RunAsync(Monitor.Peers),
            _snapshotWatch.RunAsync(_core.Tasks, _core.Stopping));
        if (_core.IsClient)
            return ofEveryNode;
        HomeBalancer homes = new(_core, _replicas, Monitor, Sql);
        Task loops = Task.WhenAll(
            _release.RunAsync(),
            _quiet.RunAsync(historyWindow),
            new ErasedRangePurge(_core, _replicas, _release).RunAsync(),
            _core.Ownership.RunAsync(Client, !_core.Location.IsFormed && record.Version == ClusterState.FormationVersion),
            Cold?.RunAsync(record.ClusterId) ?? Task.CompletedTask,
            _hosting.RunAsync(record),
            Repair.RunAsync(),
            Purge.RunAsync(),
            _ownPurge.RunAsync(),
            new NodeLabelPublisher(_core).RunAsync(),
            new AutomaticFinish(_core, _replicas).RunAsync(),
            _keyPublished = new NodeKeyPublisher(_core).RunAsync(),
            _repaired.RunAsync(),
            _list.RunAsync(),
            _core.LogEnds.RunAsync(),
            Monitor.CatchUp.RunAsync(),
            Scheduler.RunAsync(),
            Monitor.Evacuation.RunAsync(),
            homes.RunAsync(),
            _splitter.RunAsync(Sql),
            ofEveryNode);
        _core.Metadata.StartPlacement(_replicas.FindGroup, _splits.CarryOutAsync, Monitor.Evacuation.MayLead, () => homes.Load);
        return loops;
    }

    // ---- while it runs

    /// <summary>
    /// Starts the deadline of one call, which combines the operation timeout, the caller's token and the node's shutdown.
    /// </summary>
    public Deadline StartDeadline(CancellationToken cancellationToken) => _core.StartDeadline(cancellationToken);

    public void ThrowIfDisposed() => _core.ThrowIfDisposed();

    public ClusterStatus GetStatus() => _status.Get();

    public BackupSource DescribeForBackup() => BackupSource.Of(Client, GetStatus()) with
    {
        IsEncrypted = Config.Encryption is not null || (Metadata.Current is { } state && EncryptedNodes.AreAll(state)),
    };

    /// <summary>Completes when this node reaches the oracle and the catalog, and has given the other shards time to answer.</summary>
    public Task WaitUntilReadyAsync(CancellationToken cancellationToken) => WaitUntilServingAsync(settles: true, cancellationToken);

    /// <summary>Completes when this node has reached the oracle and the catalog once, even if it does not now.</summary>
    public Task WaitUntilStartedAsync(CancellationToken cancellationToken) =>
        _hasStarted ? Task.CompletedTask : WaitUntilServingAsync(settles: false, cancellationToken);

    private async Task WaitUntilServingAsync(bool settles, CancellationToken cancellationToken)
    {
        ThrowIfDisposed();
        try
        {
            await WaitUntilBroughtUpAsync(cancellationToken).ConfigureAwait(false);
            await _readiness.WaitForOracleAndCatalogAsync(cancellationToken).ConfigureAwait(false);
            if (_core.IsClient)
                await Transactions.LockLease!.BeginAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
            await Task.WhenAll(_keyPublished, _repaired.Checked).WaitAsync(cancellationToken).ConfigureAwait(false);
            await Sql.IcuIndexes.WaitForFirstLookAsync(cancellationToken).ConfigureAwait(false);
            _hasStarted = true;
            if (!settles)
                return;
            await _readiness.WaitForOtherShardsAsync(cancellationToken).ConfigureAwait(false);
            await Monitor.SettleAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (cancellationToken.IsCancellationRequested)
        {
            string message = $"Node {Config.NodeId} was not ready yet when the wait for it was cancelled. {_status.DescribeProblems()}";
            throw new OperationCanceledException(message, error, cancellationToken);
        }
    }

    /// <summary>Completes when this node is a member and its replicas are open.</summary>
    public Task WaitUntilBroughtUpAsync(CancellationToken cancellationToken) => _readiness.WaitUntilBroughtUpAsync(cancellationToken);

    /// <summary>
    /// Completes when the leaders of the selected shards answer, and the timestamp oracle too if the metadata group is selected.
    /// </summary>
    public Task WaitForLeadersAsync(Func<ShardRoute, bool> isWanted, CancellationToken cancellationToken) =>
        _readiness.WaitForLeadersAsync(isWanted, cancellationToken);

    /// <summary>The term in which this node leads and serves the key's shard, or null if it does not.</summary>
    public Term? FindLeadership(ReadOnlyMemory<byte> key) => _replicas.FindLeadership(key);

    /// <summary>Splits a shard at a slot, or in the middle if the slot is null. Returns the new shard's id.</summary>
    public Task<int> SplitShardAsync(int shardId, int? firstSlot, CancellationToken cancellationToken) =>
        _splits.SplitAsync(shardId, firstSlot, cancellationToken);

    /// <summary>Splits the shard that holds a key in the middle. Returns the new shard's id.</summary>
    public Task<int> SplitShardAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken) =>
        _splits.SplitAsync(key, cancellationToken);

    /// <summary>Takes a node out of the cluster.</summary>
    public Task RemoveNodeAsync(string nodeId, CancellationToken cancellationToken) =>
        new NodeRemoval(_core).RunAsync(nodeId, cancellationToken);

    /// <summary>Reloads the extra election timeout that allows for slow links.</summary>
    public void ReloadElectionSlack() => _core.ReloadElectionSlack();

    /// <summary>Transfers every leadership that another node can take, within a time limit.</summary>
    public Task TransferLeadershipAsync() => new LeadershipTransferOnStop(_core).RunAsync();

    // ---- stop

    /// <summary>Prepares the stop of a node whose host has begun to stop. The node goes on serving the host's last requests.</summary>
    public void BeginStop()
    {
        CommonStop.Begin();
        Departure.Begin();
    }

    /// <summary>
    /// Stops the node gracefully: transfers leadership, then stops the components in reverse order. All callers await the same shutdown.
    /// </summary>
    public Task StopAsync()
    {
        lock (_stopGate)
            return _stop ??= EndAsync(_core.Fault is null ? Ending.Graceful : Ending.Abrupt);
    }

    /// <summary>
    /// Simulates kill -9 in this process: peers are not notified. The caller has already disabled the file system, so nothing more reaches
    /// the disk.
    /// </summary>
    public Task KillAsync()
    {
        lock (_stopGate)
        {
            if (_stop is null)
            {
                _core.Network.Kill();
                _stop = EndAsync(Ending.Killed);
            }

            return _stop;
        }
    }

    // This is repeated if it runs out of memory. It needs neither the thread pool nor the event loop to end the node's part in the cluster.
    private void StopItself()
    {
        if (_core.Fault is not { } fault)
            return;
        _core.Network?.Kill();
        _ = _core.CancelAsync();
        _core.Raft?.FailAll(fault);
        _core.Logger.LogStoppedItself(Config.NodeId, fault);
    }

    /// <summary>Stops the components in order. After an open that has failed, those that it has not reached are null.</summary>
    private async Task EndAsync(Ending ending)
    {
        _pool.OnFault = null;
        _core.Instruments.Dispose();
        if (ending == Ending.Graceful)
            await LeaveAsync().ConfigureAwait(false);
        if (_administration is { } administration)
            await _core.EndStepAsync("administration", administration.DisposeAsync).ConfigureAwait(false);
        await _core.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _core.EndStepAsync("loops", () => new ValueTask(Task.WhenAll(_bringUp.WaitForEndAsync(), _saying))).ConfigureAwait(false);
        await ThreadPoolYield.OffLoop();
        Repair?.EndReads();
        _spills?.Dispose();
        if (_core.IsClient && _clients is { } clients)
            await clients.LeaveAsync().ConfigureAwait(false);
        if (ending != Ending.Killed && _core.Metadata is { } running)
            await _core.EndStepAsync("metadata", () => new ValueTask(running.StopAsync())).ConfigureAwait(false);
        if (ending == Ending.Graceful)
            await _core.EndStepAsync("logs", _release.RunForStopAsync).ConfigureAwait(false);
        if (_core.Raft is { } raft)
            await _core.EndStepAsync("groups", raft.DisposeAsync).ConfigureAwait(false);
        if (_core.Metadata is { } metadata)
            await _core.EndStepAsync("metadata", metadata.DisposeAsync).ConfigureAwait(false);
        await Task.WhenAll(_replicas.Shards.Select(EndAsync)).ConfigureAwait(false);
        await _core.EndStepAsync("children", _children.CloseAsync).ConfigureAwait(false);
        if (_core.Network is { } network)
            await _core.EndStepAsync("links", network.DisposeAsync).ConfigureAwait(false);
        _core.Resources?.Dispose();
        _core.Admission.Dispose();
        _core.Audit.Dispose();
        if (_core.Directory is { } home)
            await _core.EndStepAsync("directory", ending == Ending.Killed ? home.KillAsync : home.DisposeAsync).ConfigureAwait(false);
        if (_core.Disks is { } disks)
            await _core.EndStepAsync("disks", disks.DisposeAsync).ConfigureAwait(false);
        _pool.Dispose();
        _loop?.Dispose();
        await ThreadPoolYield.OffLoop();
        if (ending == Ending.Graceful)
            _core.Logger.LogStopped(Config.NodeId);
        Departure.LogOutage();
    }

    /// <summary>Hands the node's work over to the others, while it still runs.</summary>
    private async Task LeaveAsync()
    {
        await _core.EndStepAsync("replica moves", Departure.RunAsync).ConfigureAwait(false);
        await _core.EndStepAsync("other hosts", () => CommonStop.ReachAsync(StopPhase.Drained)).ConfigureAwait(false);

        // Acknowledged transactions are already decided; draining their cleanup only saves other nodes from resolving their locks.
        using CancellationTokenSource limit = new(s_drainLimit);
        await Transactions.Background.DrainAsync(limit.Token).ConfigureAwait(false);
        await _core.EndStepAsync("archive", () => new ValueTask(Scheduler.FlushArchiveAsync())).ConfigureAwait(false);
        await _core.EndStepAsync("backup chain", () => new ValueTask(Scheduler.ReleaseChainAsync())).ConfigureAwait(false);
        using CancellationTokenSource leaseLimit = new(s_drainLimit);
        await Sql.Leases.GiveUpAsync(leaseLimit.Token).ConfigureAwait(false);
        await TransferLeadershipAsync().ConfigureAwait(false);
        using CancellationTokenSource sequenceLimit = new(s_drainLimit);
        await Sql.Sequences.Server.GiveBackAsync(sequenceLimit.Token).ConfigureAwait(false);
        if (!_core.IsClient)
            await Transactions.LockLease!.GiveUpAsync().ConfigureAwait(false);
        _administration.SaveEvents();
        await _core.EndStepAsync("other nodes", () => CommonStop.ReachAsync(StopPhase.Done)).ConfigureAwait(false);
    }

    private Task EndAsync(ShardReplica shard) => _core.EndStepAsync($"shard {shard.Shard}", shard.DisposeAsync);
}
