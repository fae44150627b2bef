using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>What the transactions of a node share.</summary>
internal sealed class TransactionContext
{
    public const int PageEntriesMax = 4_096;

    /// <summary>A call that queued for so long has met others that want the same keys.</summary>
    public static readonly TimeSpan NoticeableWait = TimeSpan.FromMilliseconds(1);

    // Each holds its keys in memory and a few locks at the shards.
    private const int BackgroundMax = 4_096;

    public required Router Router { get; init; }

    public required Limits Limits { get; init; }

    public required TimeProvider TimeProvider { get; init; }

    public required ITimestampSource Timestamps { get; init; }

    /// <summary>Starts the deadline of work that goes on behind its caller; ends with the node.</summary>
    public required Func<Deadline> StartBackground { get; init; }

    /// <summary>Whether this node leads the shard of a key, as far as it knows.</summary>
    public required Func<ReadOnlyMemory<byte>, bool> IsLocal { get; init; }

    /// <summary>The short way to shards that this node leads; null: every read is a request.</summary>
    public LocalReads? Local { get; init; }

    /// <summary>This node's replica of a shard, for a <see cref="JointCommit"/>; null: commits over shards always take locks.</summary>
    public Func<ShardId, ShardReplica?>? FindLoneReplica { get; set; }

    public SnapshotReads Reads => field ??= new SnapshotReads(this);

    /// <summary>Where the node records what happens.</summary>
    public NodeInstruments Instruments { get; init; } = NodeInstruments.None;

    public ClusterFeatures Features { get; set; } = ClusterFeatures.All;

    /// <summary>The holds on history that the cluster has; null: it has none, and none can be taken.</summary>
    public HoldList? Holds { get; init; }

#if RULE_SWITCHES
    public TransactionRules Rules { get; set; } = TransactionRules.All;
#endif

    public KnownOutcomes Known { get; } = new();

    public OpenCommits Open { get; } = new();

    /// <summary>Transactions of this node that hold pessimistic locks, for their heartbeats (R19).</summary>
    public ConcurrentDictionary<OperationId, TransactionLocks> OpenLocks { get; } = new();

    public OpenRowLocks RowLocks { get; } = new();

    /// <summary>Where conflicts were met a moment ago.</summary>
    public ContendedKeys Contended => field ??= new ContendedKeys(TimeProvider);

    public required OpenSnapshots Snapshots { get; init; }

    public OpenFeeds Feeds { get; } = new();

    public BackgroundWork Background { get; } = new();

    public LockResolver Resolver => field ??= new LockResolver(this);

    /// <summary>Decisions and resolutions that are behind their callers are fewer than their bound.</summary>
    public bool HasRoomInBackground => Background.Count < BackgroundMax;

    /// <summary>Starts the deadline of one call: the given limit or the node's, whichever is shorter.</summary>
    public required Func<TimeSpan, CancellationToken, Deadline> StartCall { get; init; }

    /// <summary>The same with a later end, for <see cref="TransactionOptions.IsPatient"/>; null: the same end.</summary>
    public Func<TimeSpan, CancellationToken, Deadline>? StartLongCall { get; init; }

    /// <summary>Where the calls of the node wait for their places.</summary>
    public required CallGates Gates { get; init; }

    /// <summary>A new id, random over the cluster's life.</summary>
    public required Func<OperationId> NextId { get; init; }

    public EndedTransactions Ended { get; } = new();

    /// <summary>From the node's seeded source; 0 to 1.</summary>
    public required Func<double> NextRandom { get; init; }

    /// <summary>Throws <see cref="ObjectDisposedException"/> where the node is gone.</summary>
    public required Action ThrowIfDisposed { get; init; }

    /// <summary>Cancelled when the node stops.</summary>
    public CancellationToken Stopping { get; init; }

    /// <summary>Starts the deadline of a call that has no limit of its own: the node's counts.</summary>
    public Deadline StartDeadline(CancellationToken cancellationToken) => StartCall(TimeSpan.MaxValue, cancellationToken);

    /// <summary>
    /// A pause in real time, since a test's clock may stand still. It ends early, with an error, where the caller cancels or the node
    /// stops.
    /// </summary>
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

    /// <summary>What is left of a transaction's time; never negative.</summary>
    public TimeSpan TimeLeft(TransactionOptions options, long begun)
    {
        TimeSpan left = options.Timeout - TimeProvider.GetElapsedTime(begun);
        return left > TimeSpan.Zero ? left : TimeSpan.Zero;
    }

    /// <summary>Starts the deadline of one call of a transaction.</summary>
    /// <exception cref="TransactionTimeoutException">The transaction's time is over.</exception>
    public Deadline StartDeadline(TransactionOptions options, long begun, CancellationToken cancellationToken)
    {
        TimeSpan left = TimeLeft(options, begun);
        return left > TimeSpan.Zero ? StartCallOf(options.IsPatient, left, cancellationToken) : throw TimedOut(options, null);
    }

    public Deadline StartCallOf(bool isPatient, TimeSpan limit, CancellationToken cancellationToken) =>
        (isPatient ? StartLongCall ?? StartCall : StartCall)(limit, cancellationToken);

    public static TransactionTimeoutException TimedOut(TransactionOptions options, Exception? inner) =>
        new(
            $"The transaction's time of {options.Timeout.TotalSeconds:0.###} s (TransactionOptions.Timeout) was over before its commit. "
            + "Nothing was written.", inner);

    /// <summary>Of a key that a user gave.</summary>
    public void CheckKey(ReadOnlyMemory<byte> key)
    {
        NamespaceKey.RefuseReserved(key.Span);
        CheckAnyKey(key);
    }

    /// <summary>Of a key of whatever name space.</summary>
    /// <exception cref="FeatureNotReadyException">It is none of the user's, and a node runs a build that does not know others.</exception>
    public void CheckAnyKey(ReadOnlyMemory<byte> key)
    {
        if (NamespaceKey.IsReserved(key.Span))
            Features.CheckKnown(FeatureLevels.Namespaces);
        Limits.CheckKey(key.Span);
    }

    public void CheckValue(ReadOnlyMemory<byte> value) => Limits.CheckValue(value.Length);

    /// <summary>Of a range that a user gave.</summary>
    public void CheckRange(KeyRange range)
    {
        NamespaceKey.RefuseReserved(range.Start.Span);
        NamespaceKey.RefuseReserved(range.End.Span);
        Limits.CheckRange(range);
    }

    /// <summary>A delete has no value that could expire.</summary>
    public static void CheckDelete(WriteOptions? options)
    {
        if (options?.TimeToLive is not null)
            throw new ArgumentException(
                "WriteOptions.TimeToLive is given for a delete, which has no value. Nothing was written.", nameof(options));
    }
}
