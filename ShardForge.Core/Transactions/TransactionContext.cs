using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Routing;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Retries;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions;

/// <summary>The services and state that all transactions of a node share: router, oracle, clock, limits and registries.</summary>
internal sealed class TransactionContext
{
    public const int PageEntriesMax = 4_096;

    /// <summary>A queue wait of at least this length counts as contention for the call's keys.</summary>
    public static readonly TimeSpan NoticeableWait = TimeSpan.FromMilliseconds(1);

    // The limit on background tasks. Each holds its keys in memory and some locks at the shards.
    private const int BackgroundMax = 4_096;

    public required Router Router { get; init; }

    public required Limits Limits { get; init; }

    /// <summary>The memory of the writes and row locks of all open transactions. See <see cref="TransactionMemory"/>.</summary>
    public MemoryAccount Memory { get; init; } = new(long.MaxValue);

    /// <summary>The transactions that wait for <see cref="Memory"/>.</summary>
    public MemoryQueue MemoryQueue => field ?? Interlocked.CompareExchange(ref field, new MemoryQueue(Memory), null) ?? field;

    /// <summary>The memory of the sort buffers of all index builds and table rewrites.</summary>
    public MemoryAccount IndexBuildMemory { get; init; } = new(long.MaxValue);

    public required TimeProvider TimeProvider { get; init; }

    /// <summary>Measures how long ago a transaction last knew that it had its locks.</summary>
    public LeaseClock LeaseClock => field ??= new(TimeProvider);

    public required ITimestampSource Timestamps { get; init; }

    /// <summary>Starts the deadline of background work, which also ends when the node stops.</summary>
    public required Func<Deadline> StartBackground { get; init; }

    /// <summary>Whether this node leads the shard of a key, as far as it knows.</summary>
    public required Func<ReadOnlyMemory<byte>, bool> IsLocal { get; init; }

    /// <summary>Returns the position of a key's shard if this node leads it, and otherwise null.</summary>
    public Func<ReadOnlyMemory<byte>, ShardPosition?> FindPosition { get; init; } = static _ => null;

    /// <summary>The fast path for reads of shards that this node leads. If null, every read goes through the router.</summary>
    public LocalReads? Local { get; init; }

    /// <summary>
    /// Finds this node's replica of a shard, for a <see cref="OnePhaseCommit"/>. If null, cross-shard commits always use prewrites.
    /// </summary>
    public Func<ShardId, ShardReplica?>? FindLocalReplica { get; set; }

    public SnapshotReads Reads => field ??= new SnapshotReads(this);

    /// <summary>The node's metrics.</summary>
    public NodeInstruments Instruments { get; init; } = NodeInstruments.None;

    public AuditLog Audit { get; init; } = AuditLog.None;

    /// <summary>The registry of the node's background tasks.</summary>
    public BackgroundTasks Tasks { get; init; } = new(TimeProvider.System);

    public ClusterFeatures Features { get; set; } = ClusterFeatures.All;

    /// <summary>Whether large values stay in their rows, and definitions get no ids. Only tests set this, to make old data.</summary>
    public bool StoresAsRelease03 { get; set; }

    /// <summary>The cluster's holds on history, or null if this node does not support holds.</summary>
    public HoldList? Holds { get; init; }

    /// <summary>Returns a lower bound of the open snapshots on all nodes, or zero unless this node leads the metadata group.</summary>
    public Func<Timestamp> OldestSnapshotInCluster { get; init; } = static () => Timestamp.Zero;

    /// <summary>Whether some node has reported a full disk.</summary>
    public Func<bool> IsAnyDiskFull { get; init; } = static () => false;

#if RULE_SWITCHES
    public TransactionRules Rules { get; set; } = TransactionRules.All;
#endif

    public KnownOutcomes Known { get; } = new();

    public OpenCommits Open { get; } = new();

    /// <summary>Transactions of this node that hold pessimistic locks, for their heartbeats (R19).</summary>
    public ConcurrentDictionary<OperationId, TransactionLocks> OpenLocks { get; } = new();

    public OpenRowLocks RowLocks { get; } = new();

    /// <summary>The lease under which this node holds locks, or null in a test without a metadata group. Set once.</summary>
    public NodeLockLease? LockLease { get; set; }

    /// <summary>Asks the holders of all lock leases. Set once, with <see cref="LockLease"/>.</summary>
    public RollCall? RollCall { get; set; }

    /// <summary>The settings and the outcomes of transactions that stage their writes.</summary>
    public StagedOutcomes Staging => field ?? Interlocked.CompareExchange(ref field, new StagedOutcomes(this), null) ?? field;

    /// <summary>The keys that have recently had conflicts.</summary>
    public ContendedKeys Contended => field ??= new ContendedKeys(TimeProvider);

    public required OpenSnapshots Snapshots { get; init; }

    public OpenFeeds Feeds { get; } = new();

    public BackgroundWork Background { get; } = new();

    public LockResolver Resolver => field ??= new LockResolver(this);

    /// <summary>Whether the number of background decisions and resolutions is below its limit.</summary>
    public bool HasRoomInBackground => Background.Count < BackgroundMax;

    /// <summary>Starts the deadline of one call, with the given limit or the node's operation timeout, whichever is shorter.</summary>
    public required Func<TimeSpan, CancellationToken, Deadline> StartCall { get; init; }

    /// <summary>The node's admission control.</summary>
    public required AdmissionGate Gate { get; init; }

    /// <summary>Returns a new random id, unique over the cluster's lifetime.</summary>
    public required Func<OperationId> NextId { get; init; }

    /// <summary>Returns a number from 0 to 1 from the node's seeded random source.</summary>
    public required Func<double> NextRandom { get; init; }

    /// <summary>Throws <see cref="ObjectDisposedException"/> if the node has been disposed.</summary>
    public required Action ThrowIfDisposed { get; init; }

    /// <summary>Throws if the cluster has refused this node for good. Call it only where nothing has been sent yet.</summary>
    public Action ThrowIfRejected { get; init; } = static () => { };

    /// <summary>Cancelled when the node stops.</summary>
    public CancellationToken Stopping { get; init; }

    /// <summary>Starts a deadline with the node's operation timeout.</summary>
    public Deadline StartDeadline(CancellationToken cancellationToken) => StartCall(TimeSpan.MaxValue, cancellationToken);

    /// <summary>Pauses in real time, since a test's clock may stand still. Throws if the caller cancels or the node stops.</summary>
    public async Task PauseAsync(TimeSpan pause, CancellationToken cancellationToken)
    {
        using Deadline either = Deadline.WithoutLimit(cancellationToken, Stopping);
        try
        {
            await Task.Delay(pause, either.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            either.ThrowUnlessOutOfTime(error, "Nothing was written.");
            throw;
        }
    }

    /// <summary>Returns a transaction's remaining time, which is never negative.</summary>
    public TimeSpan TimeLeft(TransactionOptions options, long begun)
    {
        TimeSpan left = options.Timeout - TimeProvider.GetElapsedTime(begun);
        return left > TimeSpan.Zero ? left : TimeSpan.Zero;
    }

    /// <summary>Starts the deadline of one call of a transaction.</summary>
    /// <exception cref="TransactionTimeoutException">The transaction has timed out.</exception>
    public Deadline StartDeadline(TransactionOptions options, long begun, CancellationToken cancellationToken)
    {
        TimeSpan left = TimeLeft(options, begun);
        TimeSpan limit = options.WaitLeft < left ? options.WaitLeft.Value : left;
        return left > TimeSpan.Zero ? StartCallOf(options.IsPatient, limit, cancellationToken) : throw TimedOut(options, null);
    }

    /// <summary>Starts the deadline of one call. A patient call's longer deadline ends when the node is cut off (R116).</summary>
    public Deadline StartCallOf(bool isPatient, TimeSpan limit, CancellationToken cancellationToken)
    {
        if (!isPatient || Router.Majority is not { } majority)
            return StartCall(limit, cancellationToken);
        CancellationToken cutOff = majority.CutOff;
        bool isCutOff = cutOff.IsCancellationRequested;
        TimeSpan patience = majority.Patience;
        Deadline deadline = new(limit < patience ? limit : patience, TimeProvider, cancellationToken, Stopping) { IsPatient = true };
        return isCutOff ? deadline : deadline.EndingWith(cutOff);
    }

    public static TransactionTimeoutException TimedOut(TransactionOptions options, Exception? inner) =>
        new(
            $"The transaction's time of {options.Timeout.TotalSeconds:0.###} s (TransactionOptions.Timeout) was over before its commit. "
            + "Nothing was written.", inner);

    /// <summary>Validates a user's key, which must not be reserved.</summary>
    public void CheckKey(ReadOnlyMemory<byte> key)
    {
        NamespaceKey.RefuseReserved(key.Span);
        CheckAnyKey(key);
    }

    /// <summary>Validates a key of any namespace.</summary>
    public void CheckAnyKey(ReadOnlyMemory<byte> key) => Limits.CheckKey(key.Span);

    public void CheckValue(ReadOnlyMemory<byte> value) => Limits.CheckValue(value.Length);

    /// <summary>Validates a user's range, whose bounds must not be reserved.</summary>
    public void CheckRange(KeyRange range)
    {
        NamespaceKey.RefuseReserved(range.Start.Span);
        NamespaceKey.RefuseReserved(range.End.Span);
        Limits.CheckRange(range);
    }

    /// <summary>Rejects a time to live on a delete, which has no value that could expire.</summary>
    public static void CheckDelete(WriteOptions? options)
    {
        if (options?.TimeToLive is not null)
            throw new ArgumentException(
                "WriteOptions.TimeToLive is given for a delete, which has no value. Nothing was written.", nameof(options));
    }
}
