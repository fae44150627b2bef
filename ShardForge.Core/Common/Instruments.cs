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
    public const string SqlErrors = "shardforge.sql.errors", SqlConnections = "shardforge.sql.connections";
    public const string LogFlushDuration = "shardforge.log.flush.duration", ProposalDuration = "shardforge.proposal.duration";
    public const string ProposalsPending = "shardforge.proposals.pending", LeaderChanges = "shardforge.leader.changes";
    public const string ReplicasLag = "shardforge.replicas.lag", ReplicasMissing = "shardforge.replicas.missing";
    public const string ReplicasFaulted = "shardforge.replicas.faulted";
    public const string ShardsLed = "shardforge.shards.led", ShardsLeaderless = "shardforge.shards.leaderless";
    public const string StorageSize = "shardforge.storage.size", CompactionDebt = "shardforge.compaction.debt";
    public const string StallDuration = "shardforge.stall.duration", DiskFree = "shardforge.disk.free";
    public const string CacheHits = "shardforge.cache.hits", CacheMisses = "shardforge.cache.misses";
    public const string QueuedReads = "shardforge.reads.queued", ColdErrors = "shardforge.cold.errors";
    public const string ColdSize = "shardforge.cold.size", ColdCacheSize = "shardforge.cold.cache.size";
    public const string ColdUploaded = "shardforge.cold.uploaded", ColdFetched = "shardforge.cold.fetched";
    public const string ClosedTimestampAge = "shardforge.closed_timestamp.age", HoldAge = "shardforge.history.hold_age";
    public const string FeedLag = "shardforge.feed.lag", BackupAge = "shardforge.backup.age";
    public const string RoundTrip = "shardforge.link.round_trip", LinkQueued = "shardforge.link.queued";
    public const string NodesDisconnected = "shardforge.nodes.disconnected", CertificateExpiresIn = "shardforge.certificate.expires_in";
    public const string AdmissionWaiting = "shardforge.admission.waiting", AdmissionWait = "shardforge.admission.wait";
    public const string AdmissionRefused = "shardforge.admission.refused";
    public const string HealthProblems = "shardforge.health.problems";
    public const string ServiceLeader = "shardforge.service.leader", ServiceFailures = "shardforge.service.failures";
    public const string ServiceTag = "shardforge.service";
    public const string DisksFailed = "shardforge.disks.failed", ScrubRead = "shardforge.scrub.read";
    public const string ReplicasCorrupt = "shardforge.replicas.corrupt", ReplicasRebuilt = "shardforge.replicas.rebuilt";

    private const string Seconds = "s", Bytes = "By", Entries = "{entry}", Replicas = "{replica}", Shards = "{shard}";

    private static readonly Lazy<Instruments> s_ofProcess =
        new(static () => new Instruments(LoadContext.DisposeOnUnload(new Meter(MeterName))));

    // OpenTelemetry's default buckets are meant for milliseconds, and would put nearly every duration in the first one.
    private static readonly InstrumentAdvice<double> s_buckets =
        new() { HistogramBucketBoundaries = [0.0001, 0.0005, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10] };

    private readonly Lock _gate = new();
    private readonly Meter _meter;
    private NodeInstruments[] _nodes = [];      // copy-on-write
    private int _gaugeCount;

    /// <param name="meter">The meter, which the caller continues to own.</param>
    public Instruments(Meter meter)
    {
        _meter = meter;
        Operations = Duration(OperationDuration, "Duration of a database operation.");
        Conflicts = Counter(TransactionConflicts, "{conflict}", "Operations that failed because of a conflict with another transaction.");
        Retries = Counter(TransactionRetries, "{retry}", "Transactions that were retried after a transient error.");
        FastPaths = Counter(FastPathUses, "{use}", "Times that a SQL statement took a fast path.");
        Errors = Counter(SqlErrors, "{error}", "Errors that SQL clients have received, by SQLSTATE.");
        LockWaits = Duration(LockWait, "Time that a request waited for other transactions' locks at a shard's leader.");
        AdmissionWaits = Duration(AdmissionWait, "Time in the admission queue of a statement or call that had to wait.");
        LogFlushes = Duration(LogFlushDuration, "Duration of one write and fsync of the node log (write-ahead log).");
        Proposals = Duration(ProposalDuration, "Time from proposing a Raft log entry until the leader applied it.");
        NewLeaders = Counter(LeaderChanges, "{change}", "Times that this node became the leader of a shard.");
        Stalls = Duration(StallDuration, "Duration of a write stall, in which a write waits for a storage engine.");
        RoundTrips = Duration(RoundTrip, "Round-trip time of a ping to another node.");

        Gauge(HealthProblems, "{problem}", "Health problems of the cluster that this node knows of.", static now => now.HealthProblems);
        ServiceGauge(ServiceLeader, "{leader}", "1 if this node leads the service, and 0 if it is a candidate.", static it => it.Leads);
        ServiceGauge(ServiceFailures, "{failure}", "Failures in a row of a service or consumer on this node.", static it => it.Failures);
        Gauge(ShardsLed, Shards, "Shards that this node leads.", static now => now.ShardsLed);
        Gauge(ShardsLeaderless, Shards, "Shards without a known leader.", static now => now.ShardsLeaderless);
        Gauge(ReplicasFaulted, Replicas, "Replicas on this node that an error has stopped.", static now => now.ReplicasFaulted);
        Gauge(NodesDisconnected, "{node}", "Cluster members that are not connected to this node.", static now => now.NodesDisconnected);
        Gauge(ReplicasMissing, Replicas, "Missing or unreachable replicas of the shards led here.", static now => now.ReplicasMissing);
        Gauge(ReplicasLag, Entries, "Committed entries that this node's slowest replica has not applied.", static now => now.ReplicasLag);
        Gauge(ProposalsPending, "{proposal}", "Writes in progress in the shards that this node leads.", static now => now.ProposalsPending);
        Gauge(SqlConnections, "{connection}", "PostgreSQL clients that are logged in to this node.", static now => now.SqlConnections);
        Gauge(AdmissionWaiting, "{request}", "Statements and calls that wait for admission.", static now => now.AdmissionWaiting);
        Total(AdmissionRefused, "{request}", "Statements and calls that were refused admission.", static now => now.AdmissionRefused);
        Gauge(StorageSize, Bytes, "Disk space used by this node's storage engines.", static now => now.StorageBytes);
        Gauge(CompactionDebt, Bytes, "Bytes that pending compactions have to read.", static now => now.CompactionDebtBytes);
        Gauge(DiskFree, Bytes, "Free space on the fullest volume of the node's directories.", static now => now.DiskFreeBytes);
        Gauge(DisksFailed, "{disk}", "Directories of this node that are missing or failing.", static now => now.DisksFailed);
        Gauge(ReplicasCorrupt, Replicas, "Running replicas here that are corrupt or differ.", static now => now.ReplicasCorrupt);
        Total(ReplicasRebuilt, Replicas, "Replicas that this node has rebuilt from other nodes.", static now => now.ReplicasRebuilt);
        Total(ScrubRead, Bytes, "Bytes that background scrubbing has verified.", static now => now.ScrubbedBytes);
        Gauge(LinkQueued, Bytes, "Bytes queued for sending to other nodes.", static now => now.LinkQueuedBytes);
        Gauge(ClosedTimestampAge, Seconds, "Staleness of follower reads on the slowest replica.", static now => now.ClosedTimestampAge);
        Gauge(HoldAge, Seconds, "Age of the oldest snapshot or hold that keeps old versions.", static now => now.HoldAge);
        Gauge(FeedLag, Seconds, "Lag of the slowest change feed consumer on this node.", static now => now.FeedLag);
        Gauge(BackupAge, Seconds, "Age of the newest backup or archived data that this node knows of.", static now => now.BackupAge);
        Gauge(CertificateExpiresIn, Seconds, "Time until this node's peer certificate expires.", static now => now.CertificateExpiresIn);
        Total(CacheHits, "{block}", "SSTable blocks that were found in the block cache.", static now => now.CacheHits);
        Total(CacheMisses, "{block}", "SSTable blocks that had to be read from disk.", static now => now.CacheMisses);
        Total(QueuedReads, "{read}", "Reads of SSTables that were queued instead of blocking a thread.", static now => now.QueuedReads);
        Gauge(ColdSize, Bytes, "Size of this node's SSTables that are in cold storage.", static now => now.ColdBytes);
        Gauge(ColdCacheSize, Bytes, "Disk space used by the cache of cold data.", static now => now.ColdCacheBytes);
        Total(ColdUploaded, Bytes, "Bytes of SSTables that were moved to cold storage.", static now => now.ColdUploadedBytes);
        Total(ColdFetched, Bytes, "Bytes that were read from cold storage.", static now => now.ColdFetchedBytes);
        Total(ColdErrors, "{error}", "Failed reads, probes and background rounds of cold storage.", static now => now.ColdErrors);
    }

    /// <summary>The instruments on the process-wide meter.</summary>
    public static Instruments OfProcess => s_ofProcess.Value;

    public Histogram<double> Operations { get; }

    public Counter<long> Conflicts { get; }

    public Counter<long> Retries { get; }

    public Counter<long> FastPaths { get; }

    public Counter<long> Errors { get; }

    public Histogram<double> LockWaits { get; }

    public Histogram<double> AdmissionWaits { get; }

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

    private Histogram<double> Duration(string name, string description) =>
        _meter.CreateHistogram(name, Seconds, description, tags: null, s_buckets);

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

    private void ServiceGauge(string name, string unit, string description, Func<(string Name, long? Leads, long Failures), long?> read)
    {
        int number = _gaugeCount++;
        _meter.CreateObservableGauge(name, ObserveServices, unit, description);

        IEnumerable<Measurement<long>> ObserveServices() =>
        [
            .. from node in Volatile.Read(ref _nodes)
               from service in node.Read(number)?.Services ?? []
               let value = read(service)
               where value is not null
               select new Measurement<long>(value.Value, node.Tag, new(ServiceTag, service.Name)),
        ];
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
