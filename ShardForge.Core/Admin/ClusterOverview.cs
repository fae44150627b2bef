namespace ShardForge.Admin;

/// <summary>The cluster at one moment, as one node knows it with the help of the others.</summary>
public sealed record ClusterOverview
{
    /// <summary>Name of the cluster.</summary>
    public required string Cluster { get; init; }

    /// <summary>The node that says so.</summary>
    public required string Node { get; init; }

    /// <summary>Health of that node.</summary>
    public ClusterHealth Health { get; init; }

    /// <summary>One sentence: health, nodes, shards.</summary>
    public string Summary { get; init; } = "";

    /// <summary>Feature level that all nodes agreed on.</summary>
    public int FeatureLevel { get; init; }

    /// <summary>The members, ordered by id.</summary>
    public IReadOnlyList<NodeOverview> Nodes { get; init; } = [];

    /// <summary>The shards, in the order of their slots.</summary>
    public IReadOnlyList<ShardOverview> Shards { get; init; } = [];

    /// <summary>What is wrong and what to do, a sentence or two each.</summary>
    public IReadOnlyList<string> Problems { get; init; } = [];

    /// <summary>Who keeps old values beyond the history window.</summary>
    public IReadOnlyList<HoldStatus> Holds { get; init; } = [];
}

/// <summary>A member of the cluster.</summary>
public sealed record NodeOverview
{
    /// <summary>Its id.</summary>
    public required string Id { get; init; }

    /// <summary>Where others dial it; null: it has no listener.</summary>
    public string? Address { get; init; }

    /// <summary>Whether there is a link to it.</summary>
    public bool IsConnected { get; init; }

    /// <summary>What is known of it, such as its <c>zone</c>.</summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();

    /// <summary>Version of the library that it runs; null: it did not say.</summary>
    public string? Version { get; init; }

    /// <summary>Shards that it leads.</summary>
    public int Leaders { get; init; }

    /// <summary>Replicas of shards on it.</summary>
    public int Replicas { get; init; }

    /// <summary>How long a message to it and back takes; null: not known, or the node itself.</summary>
    public double? RoundTripMilliseconds { get; init; }

    /// <summary>What it did and holds; null: it did not say.</summary>
    public NodeStatistics? Statistics { get; init; }
}

/// <summary>What a node did since its replicas were opened, and what it holds. Rates are the differences between two of them.</summary>
public sealed record NodeStatistics
{
    /// <summary>When it was asked, by its own clock.</summary>
    public DateTimeOffset At { get; init; }

    /// <summary>Size of the volume with its data, in bytes; null: in memory, or not known.</summary>
    public long? DiskBytes { get; init; }

    /// <summary>What is free of it.</summary>
    public long? DiskFreeBytes { get; init; }

    /// <summary>Bytes of the files of its replicas.</summary>
    public long DataBytes { get; init; }

    /// <summary>Point reads by the engines of its replicas.</summary>
    public long Reads { get; init; }

    /// <summary>Operations that its replicas have applied: those of shards that others lead, too.</summary>
    public long Writes { get; init; }

    /// <summary>Bytes that its engines wrote to files.</summary>
    public long DiskBytesWritten { get; init; }

    /// <summary>How long writers were held back because the disk did not follow.</summary>
    public double StallMilliseconds { get; init; }
}

/// <summary>A shard.</summary>
public sealed record ShardOverview
{
    /// <summary>Its number.</summary>
    public required int Id { get; init; }

    /// <summary>Its hash slots.</summary>
    public SlotSpan Slots { get; init; }

    /// <summary>The node that leads it; null: none that is known.</summary>
    public string? Leader { get; init; }

    /// <summary>Its replicas.</summary>
    public IReadOnlyList<ReplicaOverview> Replicas { get; init; } = [];

    /// <summary>About how many bytes its keys and values take on its leader; null: not known.</summary>
    public long? Bytes { get; init; }

    /// <summary>Point reads by its leader's engine since that was opened; null: not known.</summary>
    public long? Reads { get; init; }

    /// <summary>Operations that its leader has applied since it was opened; null: not known.</summary>
    public long? Writes { get; init; }
}

/// <summary>Where a key is.</summary>
/// <param name="Shard">The shard's number.</param>
/// <param name="Slot">Its hash slot.</param>
/// <param name="Leader">The node that reads and writes it; null: none that is known.</param>
/// <param name="Replicas">The nodes that have it.</param>
public sealed record KeyLocation(int Shard, int Slot, string? Leader, IReadOnlyList<string> Replicas);

/// <summary>Hash slots of a shard.</summary>
/// <param name="First">The first one.</param>
/// <param name="Last">The last one.</param>
public readonly record struct SlotSpan(int First, int Last);

/// <summary>A replica of a shard.</summary>
public sealed record ReplicaOverview
{
    /// <summary>The node that hosts it.</summary>
    public required string Node { get; init; }

    /// <summary>Whether it leads, as far as is known.</summary>
    public bool IsLeader { get; init; }

    /// <summary>Entries of the log that it has yet to apply, about: the two ends are not asked at one moment. Null: not known.</summary>
    public long? Lag { get; init; }

    /// <summary>Why it has stopped; null: it is well, or does not say.</summary>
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

    /// <summary>Whether somebody waits for it.</summary>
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
    /// <summary>Its id, in hexadecimal digits.</summary>
    public required string Id { get; init; }

    /// <summary>When it began, by the cluster's clock.</summary>
    public DateTimeOffset Since { get; init; }

    /// <summary>Locks that are known of it.</summary>
    public int Locks { get; init; }

    /// <summary>Those that somebody waits for.</summary>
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

    /// <summary>The transactions behind some locks, oldest first.</summary>
    internal static IReadOnlyList<TransactionOverview> Of(IReadOnlyList<LockOverview> locks)
    {
        HashSet<int> blockers = [.. locks.SelectMany(static each => each.WaitsFor)];
        return [.. locks.GroupBy(static held => held.Transaction, StringComparer.Ordinal).Select(own =>
        {
            LockOverview? ofSession = own.FirstOrDefault(static each => each.ProcessId is not null);

            // The row that somebody waits for may be beyond the bound of the list.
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

    /// <summary>The node that led it afterwards, as far as is known.</summary>
    public string? Leader { get; init; }

    /// <summary>The time; null: it did not answer.</summary>
    public double? Milliseconds { get; init; }

    /// <summary>Why it did not answer.</summary>
    public string? Error { get; init; }
}

/// <summary>What was done, or would be.</summary>
public sealed record AdminAction
{
    /// <summary>False: a dry run, nothing was changed.</summary>
    public bool IsDone { get; init; }

    /// <summary>Whether it can be done as things are.</summary>
    public bool IsPossible { get; init; } = true;

    /// <summary>What was done or would be, or why it cannot be.</summary>
    public required string Text { get; init; }

    /// <summary>The shard that a split made.</summary>
    public int? NewShard { get; init; }
}
