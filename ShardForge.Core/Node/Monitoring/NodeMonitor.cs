using System.Reflection;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node.Services;
using ShardForge.Replication;
using ShardForge.Routing;
using ShardForge.Sql.Session;
using ShardForge.Storage;
using ShardForge.Transactions.History;

namespace ShardForge.Node.Monitoring;

/// <summary>Wires the parts that watch a node's health, runs their rounds, and builds the node's reports for the other nodes.</summary>
/// <remarks><code>
/// DiskHealth, ReplicaLag, BackgroundTasks ─► NodeProblems ─► NodeHealthReport ─► PeerHealth on every other node
/// NodeProblems, PeerHealth, the metadata  ─► ClusterProblems ─► StatusReport ─► health checks, overview, command, console
/// DiskHealth, PeerHealth                  ─► LeadershipEvacuation
/// </code></remarks>
internal sealed class NodeMonitor
{
    public const string TaskName = "health monitoring";

    private const int RoundsPerLoadSample = 5, RoundsPerCertificateLoad = 60;
    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1);

    private readonly NodeCore _core;
    private readonly OpenReplicas _replicas;
    private readonly DiskHealth _disk;
    private readonly ReplicaLag _lag;
    private readonly LoadSampler _load;
    private readonly LinkHealth _links;
    private readonly MajorityWatch _majority;
    private readonly ServiceReporter _services;
    private readonly long _startedAt;
    private volatile bool _lacksRoomToSplit;

    public NodeMonitor(NodeCore core, OpenReplicas replicas, ReplicaFaults faults, Router router, SnapshotWatch snapshots)
    {
        (_core, _replicas, _startedAt) = (core, replicas, core.Config.TimeProvider.GetTimestamp());
        _disk = new DiskHealth(core, replicas, faults);
        _lag = new ReplicaLag(core, replicas);
        _load = new LoadSampler(replicas);
        _services = new ServiceReporter(core);
        Own = new NodeProblems(core, faults, _disk, _lag, snapshots);
        Peers = new PeerHealth(core, replicas, router);
        core.IsSound = node => core.Network.IsSound(node) && Peers.Of(node)?.Problems.Any(static problem =>
            problem.Kind is HealthProblemKinds.DiskFull or HealthProblemKinds.DiskFailing or HealthProblemKinds.DiskMissing) != true;
        Upgrade = new UpgradeWatch(core, Peers);
        CatchUp = new CatchUp(core, replicas, Peers);
        Own.Add(CatchUp.FindProblems);
        _links = new LinkHealth(core, replicas, router, Peers);
        Own.Add(_links.FindProblems);
        Problems = new ClusterProblems(core, Own, Peers, Upgrade, _links);
        Evacuation = new LeadershipEvacuation(core, replicas, _disk, Peers, _links);
        router.Majority = _majority = new MajorityWatch(
            () => core.Metadata.Current is not { } state || _links.ReachesMajority(state),
            () => core.Live.OperationTimeout, core.Stopping);
        core.Network.PeerStateChanged += (_, _) => _majority.Review();
        core.Network.PeerStateChanged += Peers.OnLink;
    }

    /// <summary>The library's version, without the commit.</summary>
    public static string Version { get; } =
        (typeof(NodeMonitor).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()?.InformationalVersion ?? "")
            .Split('+')[0];

    public NodeProblems Own { get; }

    public PeerHealth Peers { get; }

    public UpgradeWatch Upgrade { get; }

    public CatchUp CatchUp { get; }

    public ClusterProblems Problems { get; }

    public LeadershipEvacuation Evacuation { get; }

    /// <summary>Whether the disk of this node is full, or that of a connected node as of its last report.</summary>
    public bool IsAnyDiskFull => _disk.IsFull || _core.Metadata.State.Nodes.Any(node =>
        Peers.Of(node.NodeId)?.Problems.Any(static problem => problem.Kind == HealthProblemKinds.DiskFull) == true);

    /// <summary>Gives a node that has just started a moment to catch up and to hear the others, so that its first status is calm.</summary>
    public async Task SettleAsync(CancellationToken cancellationToken)
    {
        await CatchUp.SettleAsync(cancellationToken).ConfigureAwait(false);
        await Peers.AwaitFirstReportsAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Runs a round every second of real time, until the node stops.</summary>
    public Task RunAsync()
    {
        long round = 0;
        return _core.Tasks.RepeatAsync(TaskName, s_round, () => RunRoundAsync(round++), _core.Stopping);
    }

    private async Task RunRoundAsync(long round)
    {
        _disk.Review();
        _lag.Review();
        WarmUp.OfProcess.Sample();
        _majority.Review();
        if (round % RoundsPerLoadSample == 0)
        {
            _load.Sample();
            _lacksRoomToSplit = _replicas.Shards.Any(LacksRoomToSplit);
        }

        if (round % RoundsPerCertificateLoad == 0)
        {
            await ThreadPoolYield.OffLoop();        // the application's functions may provide the certificates
            Own.LoadCertificates();
        }

        await Task.WhenAll(_services.TellAsync(_core.Metadata.State), Peers.PollAsync(_core.Metadata.State)).ConfigureAwait(false);
        Upgrade.Review(_core.Metadata.State);
        await _links.ProbeAsync(_core.Metadata.State).ConfigureAwait(false);
    }

    // A volume without hard links copies the whole engine for a split, and then both halves rewrite their data.
    private bool LacksRoomToSplit(ShardReplica replica) =>
        _core.Disks.Find(replica.Replica)?.Reserve is { Space: { } space, MarginBytes: var margin }
        && 2 * replica.SizeEstimate > space.FreeBytes - margin;

    /// <summary>Reports this node's health from memory.</summary>
    public NodeHealthReport GetHealth()
    {
        IReadOnlyList<HealthProblem> problems = _core.Metadata.Current is { } state ? Own.Find(state) :
        [
            HealthProblem.Degraded(HealthProblemKinds.NotMember, _core.NodeId, $"Node {_core.NodeId} is starting, and does not serve yet.",
                "If this lasts, its own status says what it waits for."),
        ];
        bool isDiskLow = problems.Any(static problem => problem.Kind is HealthProblemKinds.DiskLow or HealthProblemKinds.DiskFull);
        int[] leads = [.. _replicas.Groups.Where(static open => open.Value.Status.IsLeader).Select(static open => open.Key.Value)];
        return new(Version, _disk.CannotLead, leads, problems)
        {
            Gateways = _core.Gateways.GetOwnAddresses(),
            BadLinks = _links.BadLinks,
            Advice = Own.Advice,
            OwnedSince = _core.Ownership.Since,
            IsCold = !WarmUp.OfProcess.IsWarm,
            Work = new NodeWork(_load.CpuUsage ?? 0, isDiskLow, _load.Shards) { LacksRoomToSplit = _lacksRoomToSplit },
        };
    }

    /// <summary>Lists the tasks of this node, with the compactions that its engines are running.</summary>
    public IReadOnlyList<BackgroundTaskStatus> GetTasks() =>
    [
        .. from replica in _replicas.Shards
           let engine = replica.EngineStatistics
           where engine is { CompactionsRunning: > 0 }
           select new BackgroundTaskStatus
           {
               Name = NodeCore.CompactionTaskName,
               Node = _core.NodeId,
               Shard = replica.Shard.Value,
               Detail = $"{ProblemText.Size(engine.CompactionDebtBytes)} of backlog",
           },
        .. _core.Tasks.All,
    ];

    /// <summary>Builds the full report, for which it measures the disk and loads the certificate.</summary>
    public NodeReport GetReport(SqlEngine sql, DateTimeOffset? scrubbedAt)
    {
        VolumeSpace? space = _disk.Measure();
        _disk.Review();
        Own.LoadCertificates();
        List<ReplicaReport> replicas = [];
        List<StorageStatistics> engines = [];
        foreach (ShardReplica replica in _replicas.Shards)
        {
            StorageStatistics? statistics = replica.EngineStatistics;
            StorageStatistics engine = statistics ?? new StorageStatistics();
            (double Reads, double Writes)? load = _load.Of(replica.Replica);
            engines.Add(engine);
            replicas.Add(new ReplicaReport
            {
                Shard = replica.Shard.Value,
                IsLeader = replica.IsServing,
                CommitIndex = _replicas.FindGroup(replica.Shard)?.CommitIndex.Value ?? 0,
                AppliedIndex = replica.AppliedIndex.Value,
                Bytes = replica.EstimateSize(statistics),
                Reads = engine.Reads,
                Writes = engine.Writes,
                ReadsPerSecond = load?.Reads,
                WritesPerSecond = load?.Writes,
                Fault = replica.Fault?.Message,
            });
        }

        NodeInfo[] others = [.. _core.Metadata.Current?.NodesExcept(_core.NodeId) ?? []];
        return new NodeReport
        {
            Version = Version,
            Health = GetHealth(),
            SettingsRevision =
                _core.Metadata.Current?.ChangedSettings.Changes.Select(static change => (long)change.Revision).LastOrDefault(),
            Replicas = replicas,
            BackupStores = [.. _core.Config.BackupStores.Keys],
            RoundTrips = MeasureRoundTrips(others),
            Statistics = new NodeStatistics
            {
                At = _core.Config.TimeProvider.GetUtcNow(),
                UptimeSeconds = Math.Round(_core.Config.TimeProvider.GetElapsedTime(_startedAt).TotalSeconds, 3),
                CpuCount = Environment.ProcessorCount,
                CpuSeconds = Math.Round(Environment.CpuUsage.TotalTime.TotalSeconds, 3),
                CpuUsage = _load.CpuUsage,
                MemoryBytes = Environment.WorkingSet,
                MemoryLimitBytes = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes,
                MemoryBudgetBytes = _core.Memory.Bytes,
                Memory = MeasureMemory(engines, sql, others),
                DiskBytes = space?.TotalBytes,
                DiskFreeBytes = space?.FreeBytes,
                StorageEngine = _core.Config.StorageEngine.Name,
                Disks = _core.Disks.Describe(),
                ScrubbedAt = scrubbedAt,
                DataBytes = engines.Sum(static engine => engine.DiskBytes + engine.MemtableBytes),
                LogBytes = _core.Directory.Log.RetainedBytes,
                ColdBytes = _core.Resources.Cold is null ? null : engines.Sum(static engine => engine.ColdBytes),
                ColdCacheBytes = _core.Resources.Cold?.CacheBytes,
                ReadQueue = _core.Config.DataDirectory is null || _core.Config.StorageEngine is not LsmEngineFactory ? null
                    : IoUringReader.IsRefused ? "threads" : "io_uring",
                DirectReads = _core.Resources.Options.DirectReads && !_core.Resources.Reads.IsDirectRefused,
                Reads = engines.Sum(static engine => engine.Reads),
                Writes = engines.Sum(static engine => engine.Writes),
                DiskBytesWritten = engines.Sum(static engine => engine.DiskBytesWritten),
                StallMilliseconds = Math.Round(engines.Sum(static engine => engine.WriteStallTime.TotalMilliseconds), 3),
            },
        };
    }

    private Dictionary<string, double> MeasureRoundTrips(NodeInfo[] others)
    {
        Dictionary<string, double> trips = new(StringComparer.Ordinal);
        foreach (NodeInfo node in others)
        {
            if (_core.Network.IsConnected(node.NodeId) && _core.Network.GetStatistics(node.NodeId) is { RoundTrip.Ticks: > 0 } link)
                trips[node.NodeId] = Math.Round(link.RoundTrip.TotalMilliseconds, 3);
        }

        return trips;
    }

    private MemoryPart[] MeasureMemory(List<StorageStatistics> engines, SqlEngine sql, NodeInfo[] others)
    {
        StorageResourceOptions limits = _core.Resources.Options;
        long cached = engines.Select(static engine => engine.BlockCacheBytes).DefaultIfEmpty().Max();
        return
        [
            Part("block cache", cached + (_core.Resources.PageCaches?.MeasureBytes() ?? 0), limits.BlockCacheBytes),
            Part("write buffers", engines.Sum(static engine => engine.MemtableBytes), limits.WriteBufferBytes),
            Part("statements", sql.WorkSpace!.Bytes, sql.WorkSpace.BytesMax),
            Part("transactions and locks", sql.Client.Context.Memory.Bytes, _core.Memory.TransactionBytes),
            Part("index builds", sql.Client.Context.IndexBuildMemory.Bytes, _core.Memory.IndexBuildBytes),
            Part("plans", sql.Statements.Bytes, sql.Statements.BytesMax),
            Part("write queues", _replicas.Shards.Sum(static replica => replica.ProposalBytes), limit: null),
            Part("log cache", _core.Directory.Log.CachedBytes, limit: null),
            Part("link queues", others.Sum(node => _core.Network.GetStatistics(node.NodeId)?.QueuedBytes ?? 0), limit: null),
        ];

        static MemoryPart Part(string name, long bytes, long? limit) =>
            new() { Name = name, Bytes = bytes, LimitBytes = limit == long.MaxValue ? null : limit };
    }
}
