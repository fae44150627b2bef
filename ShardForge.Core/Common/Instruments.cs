using System.Diagnostics.Metrics;

namespace ShardForge.Common;

/// <summary>
/// The library's metric instruments, on one meter that all nodes share. Their names and units are public API: see
/// docs/reference/monitoring.md.
/// </summary>
/// <remarks>
/// Events are recorded as they happen, through a node's <see cref="NodeInstruments"/>. Gauges are read at collection time from its
/// <see cref="NodeReadings"/>. A process has one meter, because a collector may confuse two meters of the same name and lose both when the
/// first is disposed. A host with a meter factory gets its own.
/// <para>Thread-safe.</para>
/// </remarks>
internal sealed class Instruments
{
    public const string MeterName = "ShardForge", NodeTag = "shardforge.node", FastPathTag = "shardforge.sql.fast_path";

    public const string OperationDuration = "db.client.operation.duration";
    public const string TransactionConflicts = "shardforge.transaction.conflicts", TransactionRetries = "shardforge.transaction.retries";
    public const string LockWait = "shardforge.locks.wait", FastPathUses = "shardforge.sql.fast_path.uses";
    public const string LogFlushDuration = "shardforge.log.flush.duration", ProposalDuration = "shardforge.proposal.duration";
    public const string ProposalsPending = "shardforge.proposals.pending", LeaderChanges = "shardforge.leader.changes";
    public const string ReplicasLag = "shardforge.replicas.lag", ReplicasMissing = "shardforge.replicas.missing";
    public const string ReplicasFaulted = "shardforge.replicas.faulted";
    public const string ShardsLed = "shardforge.shards.led", ShardsLeaderless = "shardforge.shards.leaderless";
    public const string StorageSize = "shardforge.storage.size", CompactionDebt = "shardforge.compaction.debt";
    public const string StallDuration = "shardforge.stall.duration", DiskFree = "shardforge.disk.free";
    public const string CacheHits = "shardforge.cache.hits", CacheMisses = "shardforge.cache.misses";
    public const string ClosedTimestampAge = "shardforge.closed_timestamp.age", HoldAge = "shardforge.history.hold_age";
    public const string FeedLag = "shardforge.feed.lag", BackupAge = "shardforge.backup.age";
    public const string RoundTrip = "shardforge.link.round_trip", LinkQueued = "shardforge.link.queued";
    public const string NodesDisconnected = "shardforge.nodes.disconnected", CertificateExpiresIn = "shardforge.certificate.expires_in";

    private const string Seconds = "s", Bytes = "By", Entries = "{entry}", Replicas = "{replica}", Shards = "{shard}";

    private static readonly Lazy<Instruments> s_ofProcess =
        new(static () => new Instruments(LoadContext.DisposeOnUnload(new Meter(MeterName))));

    private readonly Lock _gate = new();
    private readonly Meter _meter;
    private NodeInstruments[] _nodes = [];      // replaced, never changed
    private int _gaugeCount;

    /// <param name="meter">The meter, which the caller continues to own.</param>
    public Instruments(Meter meter)
    {
        _meter = meter;
        Operations = Duration(OperationDuration, "How long a call of the database took.");
        Conflicts = Counter(TransactionConflicts, "{conflict}", "Calls that ended because another had written what they read or write.");
        Retries = Counter(TransactionRetries, "{retry}", "Transactions that were run again after an error that passes.");
        FastPaths = Counter(FastPathUses, "{use}", "Times that a SQL statement took a fast path.");
        LockWaits = Duration(LockWait, "How long a request waited for locks of others at the shard's leader.");
        LogFlushes = Duration(LogFlushDuration, "How long a write and flush of the node log took.");
        Proposals = Duration(ProposalDuration, "From the proposal of an entry until it was applied by the leader.");
        NewLeaders = Counter(LeaderChanges, "{change}", "Leaderships of shards that began on the node.");
        Stalls = Duration(StallDuration, "How long a write waited for room in a storage engine.");
        RoundTrips = Duration(RoundTrip, "From a ping to its answer on a link to another node.");

        Gauge(ShardsLed, Shards, "Shards that this node leads.", static now => now.ShardsLed);
        Gauge(ShardsLeaderless, Shards, "Shards without a known leader.", static now => now.ShardsLeaderless);
        Gauge(ReplicasFaulted, Replicas, "Replicas that have stopped with a fault.", static now => now.ReplicasFaulted);
        Gauge(NodesDisconnected, "{node}", "Members without a link to this node.", static now => now.NodesDisconnected);
        Gauge(ReplicasMissing, Replicas, "Replicas of shards led here that are missing or not reached.", static now => now.ReplicasMissing);
        Gauge(ReplicasLag, Entries, "Committed entries that the node's slowest replica has not applied.", static now => now.ReplicasLag);
        Gauge(ProposalsPending, "{proposal}", "Writes under way in shards led by this node.", static now => now.ProposalsPending);
        Gauge(StorageSize, Bytes, "Files of the node's storage engines.", static now => now.StorageBytes);
        Gauge(CompactionDebt, Bytes, "What compactions have to read until none is due.", static now => now.CompactionDebtBytes);
        Gauge(DiskFree, Bytes, "Free space where the data directory is.", static now => now.DiskFreeBytes);
        Gauge(LinkQueued, Bytes, "What waits to be sent to other nodes.", static now => now.LinkQueuedBytes);
        Gauge(ClosedTimestampAge, Seconds, "Age of the reads that the slowest replica can answer.", static now => now.ClosedTimestampAge);
        Gauge(HoldAge, Seconds, "Age of the oldest snapshot or hold for which old versions are kept.", static now => now.HoldAge);
        Gauge(FeedLag, Seconds, "How far the slowest reader of changes on this node is behind.", static now => now.FeedLag);
        Gauge(BackupAge, Seconds, "Age of what the newest backup or archive made by this node has.", static now => now.BackupAge);
        Gauge(CertificateExpiresIn, Seconds, "Until the node's certificate for its peers ends.", static now => now.CertificateExpiresIn);
        Total(CacheHits, "{block}", "Blocks of tables that were in the cache.", static now => now.CacheHits);
        Total(CacheMisses, "{block}", "Blocks of tables that were read from the disk.", static now => now.CacheMisses);
    }

    /// <summary>The instruments on the process-wide meter.</summary>
    public static Instruments OfProcess => s_ofProcess.Value;

    public Histogram<double> Operations { get; }

    public Counter<long> Conflicts { get; }

    public Counter<long> Retries { get; }

    public Counter<long> FastPaths { get; }

    public Histogram<double> LockWaits { get; }

    public Histogram<double> LogFlushes { get; }

    public Histogram<double> Proposals { get; }

    public Counter<long> NewLeaders { get; }

    public Histogram<double> Stalls { get; }

    public Histogram<double> RoundTrips { get; }

    /// <summary>Includes a node in every collection of the gauges until it is removed.</summary>
    public void Add(NodeInstruments node)
    {
        lock (_gate)
            _nodes = [.. _nodes, node];
    }

    public void Remove(NodeInstruments node)
    {
        lock (_gate)
            _nodes = Array.FindAll(_nodes, other => other != node);
    }

    private Histogram<double> Duration(string name, string description) => _meter.CreateHistogram<double>(name, Seconds, description);

    private Counter<long> Counter(string name, string unit, string description) => _meter.CreateCounter<long>(name, unit, description);

    private void Gauge<T>(string name, string unit, string description, Func<NodeReadings, T?> read)
        where T : struct
    {
        int number = _gaugeCount++;
        _meter.CreateObservableGauge(name, () => Observe(number, read), unit, description);
    }

    private void Total(string name, string unit, string description, Func<NodeReadings, long?> read)
    {
        int number = _gaugeCount++;
        _meter.CreateObservableCounter(name, () => Observe(number, read), unit, description);
    }

    /// <summary>Returns one measurement for each node that has a value.</summary>
    private List<Measurement<T>> Observe<T>(int number, Func<NodeReadings, T?> read)
        where T : struct
    {
        List<Measurement<T>> measurements = [];
        foreach (NodeInstruments node in Volatile.Read(ref _nodes))
        {
            if (node.Read(number) is { } now && read(now) is { } value)
                measurements.Add(new(value, node.Tag));
        }

        return measurements;
    }
}
