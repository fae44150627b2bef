using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Splits;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>The settings and services that a node gives to a replica that it opens.</summary>
internal sealed record ShardReplicaOptions
{
    public required ShardId Shard { get; init; }

    public required ReplicaId Replica { get; init; }

    /// <summary>The node's id, for thread names, log lines and error messages.</summary>
    public string NodeId { get; init; } = "node";

    /// <summary>
    /// The replica's directory (<c>shards/&lt;replica&gt;</c>), with one subdirectory per generation. If null, the engine is in memory and
    /// Raft snapshots are not supported.
    /// </summary>
    public string? Directory { get; init; }

    /// <summary>The directory in which feeds sort a large backlog. If null, they read it in several passes.</summary>
    public string? TemporaryDirectory { get; init; }

    /// <summary>The current generation, as recorded in the node log (R33). The others are deleted.</summary>
    public long Generation { get; init; } = 1;

    public required IStorageEngineFactory StorageEngine { get; init; }

    /// <summary>The node's shared storage budgets. If null, the engine creates its own.</summary>
    public StorageResources? Resources { get; init; }

    public IFileSystem FileSystem { get; init; } = PhysicalFileSystem.Instance;

    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    public SlotRange Slots { get; init; } = SlotRange.All;

    public Epoch Epoch { get; init; }

    public required ITimestampSource Timestamps { get; init; }

    public Limits Limits { get; init; } = Limits.Default;

    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    public ILoggerFactory LoggerFactory { get; init; } = NullLoggerFactory.Instance;

    public NodeInstruments Instruments { get; init; } = NodeInstruments.None;

    /// <summary>The registry of the node's background tasks.</summary>
    public BackgroundTasks Tasks { get; init; } = new(TimeProvider.System);

    /// <summary>The horizon: how long the records of a request are kept, so that a retry can find its outcome (R18).</summary>
    public TimeSpan Horizon { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>How long a transaction's owner may miss heartbeats before others may recover or roll back the transaction (R19).</summary>
    public TimeSpan LockLife { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>How long a SQL transaction's node may send no heartbeat before its row locks are in doubt.</summary>
    public TimeSpan RowLockLife { get; init; } = TimeSpan.FromSeconds(4);

    /// <summary>Tells whether a SQL transaction is open on this node. Its row locks then need no heartbeat.</summary>
    public Func<OperationId, bool>? IsOpenHere { get; init; }

    /// <summary>Asks the nodes about their locks. If null, pessimistic locks are not recovered, and silent holders are not asked.</summary>
    public Locks.ILockHolders? LockHolders { get; init; }

    /// <summary>Collects from all nodes the row locks that they hold in some slots (R60). If null, no locks are recovered.</summary>
    /// <remarks>It returns null if this node stops first.</remarks>
    public Func<SlotRange, Task<IReadOnlyList<ReportedRowLock>?>>? FindRowLocks { get; init; }

    /// <summary>Like <see cref="FindRowLocks"/>, for a leader that keeps its lock table and wants to know who has written (R94).</summary>
    /// <remarks>It waits for no further node once the given transactions have been reported.</remarks>
    public Func<SlotRange, IReadOnlyList<OperationId>, Task<IReadOnlyList<ReportedRowLock>>>? ListRowLocks { get; init; }

    /// <summary>Serves <see cref="RowLockRequest.Draws"/> for a shard's slots. The result is null if it cannot.</summary>
    public Func<byte[], SlotRange, CancellationToken, ValueTask<DrawnKeys?>>? DrawKeys { get; init; }

    /// <summary>
    /// How long a request that meets a prewrite lock waits at the leader before its sender is told to ask the lock's primary.
    /// </summary>
    public TimeSpan LockWait { get; init; } = TimeSpan.FromMilliseconds(20);

    /// <summary>
    /// How long a committed transaction's decision or lock resolution is deferred to share a log entry. The delay blocks nobody: reads read
    /// through such locks, and a write resolves them in its own entry or hurries them. It is measured in real time, and is several times
    /// longer in a shard with frequent entries.
    /// </summary>
    public TimeSpan Linger { get; init; } = TimeSpan.FromMilliseconds(2);

    /// <summary>
    /// Called when a request waits for the decision at a primary key. If this node leads that key's shard, the decision is no longer
    /// deferred.
    /// </summary>
    public Action<byte[]>? HurryDecision { get; init; }

    /// <summary>
    /// How long a request waits at the leader for a pessimistic lock before its sender is told who holds it. The request keeps its queue
    /// position, and the sender asks again.
    /// </summary>
    public TimeSpan PessimisticLockWait { get; init; } = TimeSpan.FromMilliseconds(50);

    /// <summary>
    /// How long a retry waits for admission before it must ask again to show that it is alive. This is longer than most waits, because
    /// polling costs more than holding a queue position.
    /// </summary>
    public TimeSpan AdmissionWait { get; init; } = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// How far behind the oracle the leader closes timestamps (R13): short enough for follower reads to be useful, and long enough that it
    /// rarely pushes a write's timestamp up.
    /// </summary>
    public TimeSpan ClosedLag { get; init; } = TimeSpan.FromSeconds(3);

    /// <summary>
    /// The limit on entries that are proposed but not applied; further commands share the next entry. A low limit keeps entries large under
    /// load, and more than one keeps the disk busy.
    /// </summary>
    public int EntriesInFlightMax { get; init; } = 4;

    /// <summary>
    /// Under load, how long new commands wait for the entry in flight before another one is pipelined. This is far longer than a round trip
    /// on a local network, so it matters only on slow links.
    /// </summary>
    public TimeSpan ShareWait { get; init; } = TimeSpan.FromMilliseconds(20);

    /// <summary>The size at which no more commands are added to an entry. A single command may be larger.</summary>
    public int EntryBytesTarget { get; init; } = 1024 * 1024;

    /// <summary>The space on the node's disks, or null if nothing is known about it.</summary>
    public IReplicaDisk? Disk { get; init; }

    /// <summary>Called each time the apply loop meets a full disk.</summary>
    public Action? DiskIsFull { get; init; }

    /// <summary>Tells whether a node with more disk space is about to lead the shard, so that a write should be retried there.</summary>
    public Func<bool>? IsLeadershipMoving { get; init; }

    /// <summary>Returns a transaction's commit timestamp, zero if it has aborted, or null if this node does not know its outcome.</summary>
    public Func<OperationId, Timestamp?>? FindOutcome { get; init; }

    /// <summary>The leased key and the way to its holders (R81). If null, the replica grants no leases.</summary>
    public IKeyLeaseHolders? KeyLeaseHolders { get; init; }

    /// <summary>Called, on any thread, when a fault has stopped the replica.</summary>
    public Action? Stopped { get; init; }

    /// <summary>Called, on any thread, when a read has shown the replica's files to be corrupt. The replica goes on.</summary>
    public Action<Exception>? Damaged { get; init; }

    /// <summary>Commit timestamps are multiples of this, as the oracle's answers are (R174). A scripted history uses 1.</summary>
    public int TimestampSpacing { get; init; } = Timestamp.Spacing;

    /// <summary>Creates the child's replica when this shard is split. If null, the shard cannot be split.</summary>
    public IChildHost? Children { get; init; }

#if RULE_SWITCHES
    public ReplicationRules Rules { get; init; } = ReplicationRules.All;
#endif

    /// <summary>For deterministic tests: runs a waiter's continuation on the thread that wakes it.</summary>
    public bool RunContinuationsInline { get; init; }
}
