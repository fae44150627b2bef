using System.Diagnostics.CodeAnalysis;
using System.Net;
using Microsoft.Extensions.Logging;
using ShardForge.Admin.Encryption;
using ShardForge.Backup;
using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Metadata.Settings;
using ShardForge.Network;
using ShardForge.Node.Clients;
using ShardForge.Node.Cold;
using ShardForge.Node.Disks;
using ShardForge.Node.Membership;
using ShardForge.Node.Services;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Sqlite;

namespace ShardForge.Node;

/// <summary>
/// The services that all parts of a node share: settings, data directory, peer network, Raft and metadata. They start in that order, and
/// each is null until it has started.
/// </summary>
/// <remarks><see cref="NodeRuntime"/> stops them in reverse order. The properties do not change once the node is open.</remarks>
[SuppressMessage(
    "Design", "CA1001", Justification = "The source has no timer and no wait handle; late callers may still look at its token.")]
internal sealed class NodeCore
{
    /// <summary>The name of the recurring task that stands for the flushes and compactions of all storage engines.</summary>
    public const string CompactionTaskName = "compaction";

    /// <summary>
    /// The log bytes per replica that justify a flush. With hundreds of shards, flushing all of them too often would write hundreds of tiny
    /// SSTables.
    /// </summary>
    private const long RetainedLogBytesPerReplica = 1024 * 1024;

    /// <summary>The cache of cold data grows only while the disk has room for this much more.</summary>
    private const long ColdCacheRoomBytes = 256 * 1024 * 1024;

    private static readonly TimeSpan s_endPatience = TimeSpan.FromSeconds(10);

    private readonly NodeEnvironment _environment;
    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _linksStarted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly int _faultsBefore = LastResort.Count;
    private PeerMetadataLink? _metadataLink;

    public NodeCore(ShardForgeConfig config, NodeEnvironment environment)
    {
        Random = new SeededRandom(environment.Seed);
        if (config.Role.IsClient)
            (config, environment) = (ClientEntry.Reduce(config, Random), environment with { FileSystem = null });
        Memory = MemoryBudget.Of(config, environment.ProcessMemoryBytes ?? GC.GetGCMemoryInfo().TotalAvailableMemoryBytes);
        Config = Memory.Config;
        Live = new LiveSettings(config);
        _environment = environment;
        Ownership = new StoreOwnership(this);
        Loggers = GuardedLoggers.Of(config.LoggerFactory);
        Logger = Loggers.CreateLogger("ShardForge.Node");
        Audit = new AuditLog(Loggers, config.NodeId, environment.Timers);
        Gateways = environment.Gateways ?? new();
        Services = environment.Services ?? new(environment.Timers);
        Instruments = NodeInstruments.Create(environment.Meters, config.NodeId, config.ClusterName);
        Admission = new AdmissionGate(Instruments.WaitedForAdmission);
        Tasks = new BackgroundTasks(config.TimeProvider, config.NodeId);
        Check = new ClusterCheck(this, environment.NamedNodes ?? (IsClient ? NamedNodes.None : ClusterCheck.NamedBy(Config)));
    }

    /// <summary>The settings, with the limits that follow from <see cref="Memory"/>.</summary>
    public ShardForgeConfig Config { get; }

    public MemoryBudget Memory { get; }

    /// <summary>The settings that can change at run time.</summary>
    public LiveSettings Live { get; }

    public string NodeId => Config.NodeId;

    /// <summary>Whether this is a client node. Its directory is in memory and stays empty, and it opens no Raft group.</summary>
    public bool IsClient => Config.Role.IsClient;

    public ILoggerFactory Loggers { get; }

    public AuditLog Audit { get; }

    public ILogger Logger { get; }

    public SeededRandom Random { get; }

    /// <summary>The metrics that all parts of the node record.</summary>
    public NodeInstruments Instruments { get; }

    public AdmissionGate Admission { get; }

    public NodeGateways Gateways { get; }

    /// <summary>The leader services and consumers of the application.</summary>
    public ServiceBoard Services { get; }

    /// <summary>The registry of the node's background loops, for monitoring.</summary>
    public BackgroundTasks Tasks { get; }

    /// <summary>The exception that has reached the top of a stack since the node was opened, so that it stops itself, or null.</summary>
    public Exception? Fault => LastResort.Count == _faultsBefore ? null : field ??= LastResort.Last;

    /// <summary>Cancelled when the node stops.</summary>
    public CancellationToken Stopping => _stopping.Token;

    /// <inheritdoc cref="LocalMembership.BroughtUp"/>
    public Task BroughtUp => Metadata.Membership.BroughtUp;

    public DataLocation Location { get; private set; } = null!;

    /// <summary>The data keys, or null if the node's files are not encrypted.</summary>
    public NodeKeys? Keys => _environment.Keys;

    /// <summary>The advertised address at which other nodes reach this one.</summary>
    public AdvertisedAddress? Own { get; private set; }

    public PeerNetwork Network { get; private set; } = null!;

    public MembershipPolicy Policy { get; private set; } = null!;

    public SoleFounder Founder { get; private set; } = null!;

    public LogEndExchange LogEnds { get; private set; } = null!;

    public ClusterCheck Check { get; }

    public UnsupportedNodes Unsupported { get; } = new();

    /// <summary>The data directory, which has the node log.</summary>
    public DataDirectory Directory { get; private set; } = null!;

    /// <summary>The data directory and the node's other directories.</summary>
    public NodeDisks Disks { get; private set; } = null!;

    /// <summary>Memory and threads that the storage engines of all replicas share.</summary>
    public StorageResources Resources { get; private set; } = null!;

    /// <summary>The store for cold SSTables, or null if the node has no cold storage.</summary>
    public IObjectStore? ColdStore { get; private set; }

    public StoreOwnership Ownership { get; }

    /// <summary>Equal for two runs only if they have the same directory, and its volume has stayed attached in between.</summary>
    public string Mount =>
        $"{Location.Place}-{(Location.Files.IsPhysical() ? DirectoryPlace.MountOf(Location.Path) : $"{_environment.Mount}")}";

    /// <inheritdoc cref="NodeEnvironment.ColdRound"/>
    public TimeSpan ColdRound => _environment.ColdRound;

    public RaftNode Raft { get; private set; } = null!;

    /// <inheritdoc cref="RaftNodeOptions.CanReadSnapshot"/>
    public Func<ShardId, bool> CanReadSnapshot { get; set; } = static _ => true;

    /// <inheritdoc cref="RaftNodeOptions.IsSound"/>
    public Func<string, bool> IsSound { get; set; } = static _ => true;

    public MetadataService Metadata { get; private set; } = null!;

    /// <summary>Starts everything except the peer connections, which <see cref="StartLinks"/> starts.</summary>
    /// <param name="oldestOpenSnapshot">Reported to the timestamp oracle, so that no node garbage-collects versions that a snapshot on this
    /// node can read (R28).</param>
    /// <param name="cancellationToken">Cancels the start.</param>
    public async Task StartAsync(Func<Timestamp?> oldestOpenSnapshot, CancellationToken cancellationToken)
    {
        List<string> newColdFolders = ColdStart.FindMissingFolders(Config);
        try
        {
            await StartPartsAsync(oldestOpenSnapshot, cancellationToken).ConfigureAwait(false);
        }
        catch (ConfigurationException)
        {
            ColdStart.RemoveIfEmpty(newColdFolders);
            throw;
        }
    }

    private async Task StartPartsAsync(Func<Timestamp?> oldestOpenSnapshot, CancellationToken cancellationToken)
    {
        // Validate the directory, bind the port, and only then lock the directory, so that a refused start leaves nothing behind.
        Location = DataLocation.Inspect(Config, _environment, Random);
        if (!Location.IsFormed && _environment.FormerMembers.Count == 0)
            Config.ValidateForming();
        ColdStore = await ColdStart.CheckAsync(Config, Location, cancellationToken).ConfigureAwait(false);
        MembershipPolicy policy = Policy = new(Config.NodeId, Config.ClusterName, [.. Config.Members.Keys], () => Metadata?.LastKnown)
        {
            Unsupported = Unsupported,
            IsRefused = () => Metadata?.Rejection is not null || LogEnds?.EarlierRefusal is not null,
            IsClient = IsClient,
        };
        Founder = new SoleFounder(this, policy)
        {
            Waits = !Location.IsFormed && _environment is { IsNewAddress: false, FormerMembers.Count: 0 } && SoleFounder.Is(Config),
        };
        ITransport transport = _environment.Transport ?? new TcpTransport { PollsDialled = IsClient };
        PeerNetworkOptions defaults = new() { Transport = transport, LocalHello = Hello, Policy = Founder };
        Network = PeerNetwork.Open(defaults with
        {
            ListenEndPoint = Config.ListenEndPoint,
            IsClient = IsClient,
            HeartbeatInterval = defaults.HeartbeatInterval * (IsClient && _environment.SilenceAlarm is null ? 2 : 1),
            Security = Config.PeerTls is { } tls
                ? new TlsConnectionSecurity(tls, Config.TimeProvider) { IsOptional = Config.AllowPeersWithoutTls } : null,
            HasSecretTls = PrepareSecretTls(),
            Secret = Config.ClusterSecret is { } secret
                ? new ClusterSecret([secret, .. Config.AdditionalClusterSecrets], Config.AllowPeersWithoutSecret) : null,
            TimeProvider = _environment.Timers,
            Seed = Random.NextSeed(),
            Logger = Loggers.CreateLogger("ShardForge.Network"),
            Audit = Audit,
            Instruments = Instruments,
            Limits = Config.Limits,
            SilenceAlarm = _environment.SilenceAlarm ?? defaults.SilenceAlarm,
            BusySlack = () => (Raft?.BusySlack ?? TimeSpan.Zero) + _environment.Faults.Patience,
            NoteLateness = late => Raft?.NoteLateness(late),
        });
        Own = new AdvertisedAddress(Config.Members.GetValueOrDefault(Config.NodeId) ?? Config.AdvertisedEndPoint ?? Network.ListenEndPoint);
        await OpenDirectoriesAsync().ConfigureAwait(false);
        LogEnds = new LogEndExchange(this, policy);
        LogEnds.Begin(Location.IsFormed ? StoredNode.Read(Config, _environment)?.State : null);
        Network.Register(PeerService.LogEnds, LogEnds);
        Resources = new StorageResources(Config.StorageResources)
        {
            DiskIsFull = Disks.ReportFull,
            DiskMarginBytes = Directory.Reserve?.MarginBytes ?? 0,
            NeedsSpace = () => Disks.NeedsSpace,
            LogNeeds = () => Directory.Log.NeededBytes,
            JobEnded = OnStorageJobEnded,
            Cpus = LongWork.OfProcess,
            SpareBytesMax = Memory.SpareBufferBytes,
            PageCaches = Memory.Bytes is null ? null : new SqlitePageCaches(Config.StorageResources.BlockCacheBytes),
            Cold = CreateColdTier(),
        };
        Tasks.NoteSuccess(CompactionTaskName);
        Raft = new RaftNode(new PeerRaftLink(Network), new RaftNodeOptions
        {
            ElectionTimeoutLower = _environment.ElectionTimeout,
            ElectionTimeoutUpper = _environment.ElectionTimeout * 2,
            Faults = _environment.Faults,
            Timers = _environment.Timers,
            Seed = Random.NextSeed(),
            TemporaryDirectory = Directory.TemporaryDirectory,
            HasRoom = () => Directory.HasRoom,
            HasRoomFor = bytes => Directory.HasRoomFor(bytes),
            Run = Directory.Run,
            LogEnd = () => Directory.Log.DurablePosition,
            PeerLogEndReported = policy.NoteLogEnd,
            SnapshotBytesPerSecond = Config.MoveBytesPerSecond,
            FileSystem = Resources.Cold?.Objects is { } cold ? new ColdFileSystem(Location.Files, cold) : Location.Files,
            CanReadSnapshot = shard => CanReadSnapshot(shard),
            IsSound = node => IsSound(node),
            Logger = Loggers.CreateLogger("ShardForge.Consensus"),
            Tasks = Tasks,
        });
        Live.Changed += () => Raft.SnapshotRate.SetRate(Live.MoveBytesPerSecond);
        ReloadElectionSlack();
        _metadataLink = new PeerMetadataLink(Network);
        Metadata = await MetadataService.StartAsync(new MetadataOptions
        {
            NodeId = Config.NodeId,
            ClusterName = Config.ClusterName,
            InstanceId = Directory.Identity.InstanceId,
            OpenCounter = (ulong)Directory.Identity.OpenCount,
            Run = Directory.Run,
            LogEnd = () => (ulong)Directory.Log.DurablePosition,
            KnownClusterId = Directory.Identity.ClusterId,
            Members = Config.Members,
            Role = Config.Role,
            FormerPeers = Founder.FormerPeers,
            FormerMembers = _environment.FormerMembers,
            IsEncrypted = Keys is not null,
            RunsPlacement = true,
            IsInDoubt = Check.IsInDoubt,
            EarlierRefusal = LogEnds.EarlierRefusal,
            RememberRefusal = LogEnds.RememberRefusal,
            IsBeingDialled = node => !Network.IsConnected(node.NodeId) && !Network.IsDown(node.NodeId),
            WaitForHandshakes = Network.WaitForHandshakesAsync,
            Join = Location.IsFormed ? [] : Config.Join,
            Seeds = Config.Role.List.Count > 0 ? Config.Role.Others : Location.IsFormed ? Config.Join : [],
            Own = Own,
            IsBusy = () => Raft.BusySlack > TimeSpan.Zero,
            ShardCount = Config.ShardCount,
            ReplicationFactor = Config.ReplicationFactor,
            PartitionRule = Config.PartitionRule,
            HistoryWindow = Config.HistoryWindow,
            InitialFeatureLevel = Config.InitialFeatureLevel,
            SupportedFeatureLevel = Config.SupportedFeatureLevel,
            NewClusterId = Random.NextGuid(),
            Directory = Directory.Path,
            FileSystem = Location.Files,
            Link = Config.ListenEndPoint is null && !IsClient ? null : _metadataLink,
            InquiryLink = _metadataLink,
            EnterAsClient = IsClient ? EnterAsClientAsync : null,
            OldestOpenSnapshot = oldestOpenSnapshot,
            TimeProvider = Config.TimeProvider,
            Logger = Loggers.CreateLogger("ShardForge.Metadata"),
            Tasks = Tasks,
        }, cancellationToken).ConfigureAwait(false);
        Metadata.StateChanged += Live.Apply;
        if (Metadata.Current is { } known)
            Live.Apply(known);
    }

    /// <summary>Starts accepting and dialling peers.</summary>
    public void StartLinks()
    {
        _metadataLink!.Serve(Metadata);
        Network.Start();
        _linksStarted.SetResult();
    }

    // Requests arrive over a client node's own links, so it dials only when its handlers are registered.
    private async Task<ClusterState> EnterAsClientAsync(Action<EndPoint, string> note, CancellationToken cancellationToken)
    {
        await _linksStarted.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
        ClusterState state = await ClientEntry.RunAsync(Network, Config.Role.Others, note, cancellationToken).ConfigureAwait(false);
        if (Check.IsInDoubt(state, state))
            await Check.ConfirmAsync(state, cancellationToken).ConfigureAwait(false);
        return state;
    }

    private bool PrepareSecretTls()
    {
        bool isUsed = Config.ClusterSecret is not null && (Config.PeerTls is null ? _environment.EncryptsLinks : Config.AllowPeersWithoutTls);
        if (isUsed && Config.ListenEndPoint is not null)
            SecretTls.Prepare();
        return isUsed;
    }

    private ColdTier? CreateColdTier() => ColdStore is null ? null : new(
        new ColdObjects(new ColdStore(ColdStore), Stopping) { ReadTimeout = _environment.ColdReadTimeout ?? ColdObjects.Timeout },
        new ColdCache(Location.Files.Beneath(), Path.Combine(Directory.TemporaryDirectory, "cold-cache"), Config.ColdStorage!.CacheBytes,
            () => Directory.HasRoom && Directory.HasRoomFor(ColdCacheRoomBytes)),
        Config.TimeProvider);

    private async Task OpenDirectoriesAsync()
    {
        NodeLogOptions defaults = Config.DataDirectory is null ? NodeLogOptions.InMemory : new();
        int segmentBytes = IsClient ? NodeLogOptions.SegmentBytesMin : _environment.LogSegmentBytes ?? defaults.SegmentBytes;
        NodeLogOptions options = defaults with
        {
            SegmentBytes = segmentBytes,
            CacheBytesMax = Math.Min(defaults.CacheBytesMax, Memory.LogCacheBytes),
            FirstSegmentBytes = Math.Min(defaults.FirstSegmentBytes, segmentBytes),
            RetainedBytesPerReplica = Config.DataDirectory is null ? 0 : RetainedLogBytesPerReplica,
            DiskReserveBytes = Config.DataDirectory is null ? 0 : _environment.DiskReserveBytes,
            Logger = Loggers.CreateLogger("ShardForge.Log"),
            Instruments = Instruments,
        };
        Keys?.Store();
        Disks = new NodeDisks(this, await DiskSetup.RunAsync(Config, Location, options, Random, Logger).ConfigureAwait(false),
            options.DiskReserveBytes);
        LogPlace? place = Disks.LogDisk is { IsHome: false } disk ? new(disk.LogDirectory, () => disk.Reserve) : null;
        Directory = await DataDirectory.OpenAsync(
            Location.Files, Location.Path, Config.NodeId, Config.ClusterName, Config.StorageEngine.Name, options, place,
            Config.DataDirectory is null ? InMemoryInstance.From(Guid.NewGuid()) : Keys is null ? null : EncryptedNodes.NewInstance())
            .ConfigureAwait(false);
        Disks.Start();
    }

    private HandshakeHello Hello() => DescribeRun() with { EarlierRuns = LogEnds?.EarlierRuns ?? [] };

    // Peers are dialled while the metadata service is still starting, so the first handshakes are built from the directory. The service
    // later reports the same values and more, since nothing is appended to the log before it starts.
    private HandshakeHello DescribeRun() => Metadata?.Hello((ulong)Directory.Log.DurablePosition) ?? new HandshakeHello
    {
        ClusterName = Config.ClusterName,
        NodeId = Config.NodeId,
        ClusterId = Directory?.Identity.ClusterId ?? default,
        InstanceId = Directory?.Identity.InstanceId ?? default,
        OpenCounter = (ulong)(Directory?.Identity.OpenCount ?? 0),
        Run = Directory?.Run ?? 0,
        LogEnd = (ulong)(Directory?.Log.DurablePosition ?? 0),
        LogEndAtStart = (ulong)(Directory?.Log.DurablePosition ?? 0),
        FeatureLevel = (uint)Config.SupportedFeatureLevel,
        AdvertisedEndPoint = Own?.Value,
    };

    /// <summary>Reloads the extra election timeout that allows for slow links.</summary>
    public void ReloadElectionSlack() => Raft.Slack = _environment.ElectionSlack?.Invoke() ?? TimeSpan.Zero;

    private void OnStorageJobEnded(Exception? error)
    {
        if (error is null)
            Tasks.NoteSuccess(CompactionTaskName);
        else
            Tasks.NoteFailure(CompactionTaskName, error);
    }

    /// <summary>
    /// Starts the deadline of one call, which combines the operation timeout, the caller's token and the node's shutdown.
    /// </summary>
    public Deadline StartDeadline(CancellationToken cancellationToken) =>
        new(Live.OperationTimeout, Config.TimeProvider, cancellationToken, Stopping);

    public void ThrowIfDisposed()
    {
        if (Stopping.IsCancellationRequested)
            throw new ObjectDisposedException(nameof(ShardForgeCluster), DescribeFault() ?? $"Node {Config.NodeId} was stopped.");
    }

    public string? DescribeFault() => Fault is not { } fault ? null
        : $"Node {NodeId} has stopped itself after an unexpected {fault.GetType().Name}. Restart the process. {fault.Message}";

    /// <summary>Throws if the cluster does not accept this node, or has removed it.</summary>
    public void ThrowIfRejected()
    {
        if (Metadata.Rejection is { } rejection)
            throw new ConfigurationException(rejection.Setting, rejection.Message, rejection);
    }

    public bool IsThisNode(string nodeId) => string.Equals(nodeId, NodeId, StringComparison.Ordinal);

    public bool IsReachable(string nodeId) => IsThisNode(nodeId) || Network.IsConnected(nodeId);

    /// <summary>Raises the cluster's feature level. Returns false if some node runs a build that does not support the level.</summary>
    public async ValueTask<bool> RaiseFeatureLevelAsync(int level, CancellationToken cancellationToken)
    {
        using Deadline deadline = StartDeadline(cancellationToken);
        try
        {
            return await Metadata.RaiseFeatureLevelAsync(level, deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"The metadata group did not agree on feature level {level} in time: {deadline.WhyEnded}. Nothing was written.", error);
        }
    }

    /// <summary>Cancels all waits and loops of the node.</summary>
    public Task CancelAsync() => _stopping.CancelAsync();

    /// <summary>Runs one shutdown step and logs its failure, so that later steps still release their resources.</summary>
    public async Task EndStepAsync(string what, Func<ValueTask> step)
    {
        try
        {
            Task ending = step().AsTask();
            while (!ending.IsCompleted)
            {
                await ending.WaitAsync(s_endPatience, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (!ending.IsCompleted)
                    Logger.LogStillEnding(NodeId, what);
            }

            await ending.ConfigureAwait(false);
        }
        catch (Exception error)
        {
            Logger.LogStepFailed(NodeId, what, error);
        }
    }
}
