using System.Collections.ObjectModel;

namespace ShardForge.Admin;

/// <summary>A snapshot of the cluster's state, which one node assembles from the reports of all nodes.</summary>
public sealed record ClusterOverview
{
    /// <summary>Name of the cluster.</summary>
    public required string Cluster { get; init; }

    /// <summary>The node that produced the overview.</summary>
    public required string Node { get; init; }

    /// <summary>The cluster's health, as that node sees it.</summary>
    public ClusterHealth Health { get; init; }

    /// <summary>A one-line summary of the health and the numbers of nodes and shards.</summary>
    public string Summary { get; init; } = "";

    /// <summary>Feature level that all nodes agreed on.</summary>
    public int FeatureLevel { get; init; }

    /// <summary>The members, ordered by id.</summary>
    public IReadOnlyList<NodeOverview> Nodes { get; init; } = [];

    /// <summary>The client nodes, ordered by id. They hold no data, and are not among <see cref="Nodes"/>.</summary>
    public IReadOnlyList<NodeOverview> ClientNodes
    {
        get => field ?? [];
        init;
    }

    /// <inheritdoc cref="ClusterStatus.LeaderServices"/>
    public IReadOnlyList<LeaderServiceStatus> LeaderServices
    {
        get => field ?? [];
        init;
    }

    /// <summary>The shards, in the order of their slots.</summary>
    public IReadOnlyList<ShardOverview> Shards { get; init; } = [];

    /// <summary>The current problems, each with advice on what to do.</summary>
    public IReadOnlyList<string> Problems { get; init; } = [];

    /// <summary>The same problems as <see cref="Problems"/>, with their kinds, severities and remedies apart.</summary>
    public IReadOnlyList<HealthProblem> ProblemDetails
    {
        get => field ?? [];
        init;
    }

    /// <inheritdoc cref="ClusterStatus.Recommendations"/>
    public IReadOnlyList<string> Recommendations
    {
        get => field ?? [];
        init;
    }

    /// <summary>The retention holds that keep old versions beyond the history window.</summary>
    public IReadOnlyList<HoldStatus> Holds { get; init; } = [];
}

/// <summary>A member of the cluster.</summary>
public sealed record NodeOverview
{
    /// <summary>The node's id.</summary>
    public required string Id { get; init; }

    /// <summary>The address at which other nodes reach the node, or null if it does not listen.</summary>
    public string? Address { get; init; }

    /// <summary>Whether the reporting node is connected to this node.</summary>
    public bool IsConnected { get; init; }

    /// <summary>Whether the node is drained, so that it leads no shard that another node can lead.</summary>
    public bool IsDrained { get; init; }

    /// <summary>Whether the node is being removed, and its replicas are moving to other nodes.</summary>
    public bool IsLeaving { get; init; }

    /// <summary>Whether the node has announced a graceful stop. If it is still connected, it waits for replicas to move.</summary>
    public bool IsStopping { get; init; }

    /// <summary>Whether the node was taken out of <c>StorageNodes</c>. It gives up its replicas, and is removed when it stops.</summary>
    public bool IsUnlisted { get; init; }

    /// <summary>Whether the node is a member without a data directory. It gets no replicas if another node has one.</summary>
    public bool IsInMemory { get; init; }

    /// <summary>The node's labels, such as its <c>zone</c>.</summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();

    /// <summary>The URLs of the node's gateways by protocol, such as <c>TiKV</c>.</summary>
    public IReadOnlyDictionary<string, string> Gateways
    {
        get => field ?? ReadOnlyDictionary<string, string>.Empty;
        init;
    }

    /// <summary>The library version that the node runs, or null if it did not answer.</summary>
    public string? Version { get; init; }

    /// <summary>The revision of the newest change of a setting that the node has applied, or null if the node did not say.</summary>
    public long? SettingsRevision { get; init; }

    /// <summary>The number of shards that the node leads.</summary>
    public int Leaders { get; init; }

    /// <summary>The number of shard replicas on the node.</summary>
    public int Replicas { get; init; }

    /// <summary>The round-trip time to the node in milliseconds, or null if it is unknown or this is the reporting node.</summary>
    public double? RoundTripMilliseconds { get; init; }

    /// <summary>The round-trip times in milliseconds from this node to the nodes that it is connected to, by their ids.</summary>
    public IReadOnlyDictionary<string, double> RoundTrips
    {
        get => field ?? ReadOnlyDictionary<string, double>.Empty;
        init;
    }

    /// <summary>The node's counters and disk usage, or null if it did not answer.</summary>
    public NodeStatistics? Statistics { get; init; }
}

/// <summary>
/// A node's disk usage, and its counters since its replicas were opened. Compute rates from the difference between two samples.
/// </summary>
public sealed record NodeStatistics
{
    /// <summary>The time of the sample, by the node's own clock.</summary>
    public DateTimeOffset At { get; init; }

    /// <summary>The seconds since the node was opened.</summary>
    public double? UptimeSeconds { get; init; }

    /// <summary>The number of CPUs that the node's process may use.</summary>
    public int? CpuCount { get; init; }

    /// <summary>The CPU time of the whole process in seconds, including its application.</summary>
    public double? CpuSeconds { get; init; }

    /// <summary>
    /// The share of its CPUs that the process used over about five seconds, from 0 to 1, or null in the node's first seconds.
    /// </summary>
    public double? CpuUsage { get; init; }

    /// <summary>The resident memory (working set) of the whole process in bytes.</summary>
    public long? MemoryBytes { get; init; }

    /// <summary>The memory that the process may use in bytes, by the GC's limit.</summary>
    public long? MemoryLimitBytes { get; init; }

    /// <summary>The node's memory budget in bytes, which the parts in <see cref="Memory"/> share, or null if it has none.</summary>
    public long? MemoryBudgetBytes { get; init; }

    /// <summary>The memory that the node's caches and buffers hold.</summary>
    public IReadOnlyList<MemoryPart> Memory
    {
        get => field ?? [];
        init;
    }

    /// <summary>The size of the data volume in bytes, or null if it is unknown or the data is in memory.</summary>
    public long? DiskBytes { get; init; }

    /// <summary>The free space on the data volume in bytes, or null if it is unknown.</summary>
    public long? DiskFreeBytes { get; init; }

    /// <summary>The name of the node's storage engine, such as <c>lsm</c>.</summary>
    public string? StorageEngine { get; init; }

    /// <summary>The node's directories, beginning with its data directory. The list is empty if the data is in memory.</summary>
    public IReadOnlyList<DiskOverview> Disks
    {
        get => field ?? [];
        init;
    }

    /// <summary>When the node last finished verifying all its files in the background, or null if it has not done so yet.</summary>
    public DateTimeOffset? ScrubbedAt { get; init; }

    /// <summary>The size of the replicas' data in bytes: their files, and their write buffers that are not flushed yet.</summary>
    public long DataBytes { get; init; }

    /// <summary>The bytes that the write-ahead log retains.</summary>
    public long? LogBytes { get; init; }

    /// <summary>The size of the node's SSTables in cold storage, which <see cref="DataBytes"/> leaves out, or null without it.</summary>
    public long? ColdBytes { get; init; }

    /// <summary>The size of the local cache of cold data in bytes, or null without cold storage.</summary>
    public long? ColdCacheBytes { get; init; }

    /// <summary>How the node queues reads of SSTables: <c>io_uring</c> or <c>threads</c>. Null if it queues none.</summary>
    public string? ReadQueue { get; init; }

    /// <summary>Whether the node reads SSTables with direct I/O.</summary>
    public bool DirectReads { get; init; }

    /// <summary>The number of point reads by the node's storage engines.</summary>
    public long Reads { get; init; }

    /// <summary>The number of operations that the node's replicas have applied, as leaders or followers.</summary>
    public long Writes { get; init; }

    /// <summary>The bytes that the node's storage engines have written to files.</summary>
    public long DiskBytesWritten { get; init; }

    /// <summary>The total duration of write stalls, in milliseconds, during which writers waited for the disk to catch up.</summary>
    public double StallMilliseconds { get; init; }
}

/// <summary>One use of a node's memory.</summary>
public sealed record MemoryPart
{
    /// <summary>The part's name, such as <c>block cache</c>, <c>write buffers</c> or <c>statements</c>.</summary>
    public required string Name { get; init; }

    /// <summary>The bytes in use.</summary>
    public long Bytes { get; init; }

    /// <summary>The part's limit in bytes, or null if it has no single limit.</summary>
    public long? LimitBytes { get; init; }
}

/// <summary>A shard.</summary>
public sealed record ShardOverview
{
    /// <summary>The shard's number.</summary>
    public required int Id { get; init; }

    /// <summary>The shard's range of hash slots.</summary>
    public SlotSpan Slots { get; init; }

    /// <summary>The leader's node, or null if no leader is known.</summary>
    public string? Leader { get; init; }

    /// <summary>The shard's replicas.</summary>
    public IReadOnlyList<ReplicaOverview> Replicas { get; init; } = [];

    /// <summary>The approximate size of the shard's data on its leader in bytes, or null if it is unknown.</summary>
    public long? Bytes { get; init; }

    /// <summary>The number of point reads since the leader's replica was opened, or null if it is unknown.</summary>
    public long? Reads { get; init; }

    /// <summary>The number of operations applied since the leader's replica was opened, or null if it is unknown.</summary>
    public long? Writes { get; init; }

    /// <summary>The leader's point reads per second over about five seconds, or null if it has not led for that long.</summary>
    public double? ReadsPerSecond { get; init; }

    /// <summary>The leader's applied operations per second over about five seconds, or null if it has not led for that long.</summary>
    public double? WritesPerSecond { get; init; }
}

/// <summary>The shard and nodes that store a key.</summary>
/// <param name="Shard">The shard's number.</param>
/// <param name="Slot">The key's hash slot.</param>
/// <param name="Leader">The node that serves the key's reads and writes, or null if no leader is known.</param>
/// <param name="Replicas">The nodes that have a replica of the shard.</param>
public sealed record KeyLocation(int Shard, int Slot, string? Leader, IReadOnlyList<string> Replicas);

/// <summary>The range of hash slots of a shard.</summary>
/// <param name="First">The first slot.</param>
/// <param name="Last">The last slot, inclusive.</param>
public readonly record struct SlotSpan(int First, int Last);

/// <summary>A replica of a shard.</summary>
public sealed record ReplicaOverview
{
    /// <summary>The node that hosts the replica.</summary>
    public required string Node { get; init; }

    /// <summary>Whether the replica is the leader, as far as is known.</summary>
    public bool IsLeader { get; init; }

    /// <summary>
    /// The replication lag in log entries, or null if it is unknown. It is approximate, because leader and replica are sampled at different
    /// times.
    /// </summary>
    public long? Lag { get; init; }

    /// <summary>Why the replica has stopped, or null if it is healthy or did not answer.</summary>
    public string? Fault { get; init; }
}

/// <summary>What a lock is on.</summary>
public enum LockKind
{
    /// <summary>A key that a commit is writing.</summary>
    Key = 0,

    /// <summary>A row of a table, or an entry of a unique index.</summary>
    Row = 1,

    /// <summary>A table, view or sequence.</summary>
    Table = 2,

    /// <summary>A number that an application has locked, as with <c>pg_advisory_lock</c>.</summary>
    Advisory = 3,

    /// <summary>A part of the catalog that DDL is changing.</summary>
    Catalog = 4,
}

/// <summary>A lock that a transaction holds or waits for.</summary>
public sealed record LockOverview
{
    /// <summary>The locked key, or the stored key of the row. It is empty for the other kinds.</summary>
    public required byte[] Key { get; init; }

    /// <summary>The shard of the key, or zero if the lock has no key.</summary>
    public int Shard { get; init; }

    /// <summary>Id of the transaction, in hexadecimal digits. A SQL session outside a transaction has an id of its own.</summary>
    public required string Transaction { get; init; }

    /// <summary>When the transaction began, by the cluster's clock. Outside a transaction, when the session first used locks.</summary>
    public DateTimeOffset Since { get; init; }

    /// <summary>Whether another transaction is waiting for the lock.</summary>
    public bool IsAwaited { get; init; }

    /// <summary>What the lock is on.</summary>
    public LockKind Kind { get; init; }

    /// <summary>The mode, such as <c>RowExclusiveLock</c> or <c>FOR UPDATE</c>. A new row and an index entry have <c>WRITE</c>.</summary>
    public string? Mode { get; init; }

    /// <summary>The table with its schema, or null if the lock has none or its creation is not committed.</summary>
    public string? Table { get; init; }

    /// <summary>The unique index, if the lock is on one of its entries.</summary>
    public string? Index { get; init; }

    /// <summary>The number of an advisory lock, or its two numbers with a comma between them.</summary>
    public string? AdvisoryKey { get; init; }

    /// <summary>Whether the session waits for the lock and does not hold it yet.</summary>
    public bool IsWaiting { get; init; }

    /// <summary>The process id of the SQL session, as <c>pg_backend_pid()</c> gives it, or null if the lock is on a key.</summary>
    public int? ProcessId { get; init; }

    /// <summary>The node on which the SQL session runs.</summary>
    public string? Node { get; init; }

    /// <summary>The process ids of the sessions that it waits for, as <c>pg_blocking_pids</c> gives them.</summary>
    public IReadOnlyList<int> WaitsFor
    {
        get => field ?? [];
        init;
    }
}

/// <summary>A transaction that holds locks or waits for one, or a SQL session that does so outside a transaction.</summary>
public sealed record TransactionOverview
{
    /// <summary>The transaction's id, in hexadecimal.</summary>
    public required string Id { get; init; }

    /// <summary>When the transaction began, by the cluster's clock.</summary>
    public DateTimeOffset Since { get; init; }

    /// <summary>The number of listed locks that the transaction holds.</summary>
    public int Locks { get; init; }

    /// <summary>The number of the transaction's locks that others are waiting for.</summary>
    public int Awaited { get; init; }

    /// <summary>The process id of the SQL session, as <c>pg_backend_pid()</c> gives it, or null if it uses keys only.</summary>
    public int? ProcessId { get; init; }

    /// <summary>The node on which the SQL session runs.</summary>
    public string? Node { get; init; }

    /// <summary>The process ids of the sessions that it waits for, as <c>pg_blocking_pids</c> gives them.</summary>
    public IReadOnlyList<int> WaitsFor
    {
        get => field ?? [];
        init;
    }

    /// <summary>Groups locks by transaction, oldest first.</summary>
    internal static IReadOnlyList<TransactionOverview> Of(IReadOnlyList<LockOverview> locks)
    {
        HashSet<int> blockers = [.. locks.SelectMany(static each => each.WaitsFor)];
        return [.. locks.GroupBy(static held => held.Transaction, StringComparer.Ordinal).Select(own =>
        {
            LockOverview? ofSession = own.FirstOrDefault(static each => each.ProcessId is not null);

            // The awaited row may be missing from the truncated list, so the wait-for graph is checked too.
            bool blocks = ofSession is { ProcessId: { } id } && blockers.Contains(id);
            return new TransactionOverview
            {
                Id = own.Key,
                Since = own.Min(static held => held.Since),
                Locks = own.Count(static each => !each.IsWaiting),
                Awaited = Math.Max(own.Count(static held => held.IsAwaited), blocks ? 1 : 0),
                ProcessId = ofSession?.ProcessId,
                Node = ofSession?.Node,
                WaitsFor = [.. own.SelectMany(static each => each.WaitsFor).Distinct()],
            };
        }).OrderBy(static transaction => transaction.Since)];
    }
}

/// <summary>How long the leader of a shard took to answer.</summary>
public sealed record ShardPing
{
    /// <summary>The shard.</summary>
    public required int Shard { get; init; }

    /// <summary>The shard's leader after the ping, as far as is known.</summary>
    public string? Leader { get; init; }

    /// <summary>The latency in milliseconds, or null if the shard did not answer.</summary>
    public double? Milliseconds { get; init; }

    /// <summary>Why the shard did not answer, or null if it did.</summary>
    public string? Error { get; init; }
}

/// <summary>The result of an administrative action or of its dry run.</summary>
public sealed record AdminAction
{
    /// <summary>Whether the action was carried out. It is false for a dry run, which changes nothing.</summary>
    public bool IsDone { get; init; }

    /// <summary>Whether the action is possible in the cluster's current state.</summary>
    public bool IsPossible { get; init; } = true;

    /// <summary>A description of what was done, what would be done, or why the action is impossible.</summary>
    public required string Text { get; init; }

    /// <summary>The id of the shard that a split created, or null for other actions.</summary>
    public int? NewShard { get; init; }

    /// <summary>The replicas that the dry run of a placement setting would move, add or remove, in the order of the shards.</summary>
    public IReadOnlyList<ReplicaMove> Moves
    {
        get => field ?? [];
        init;
    }
}
