using Microsoft.Extensions.Logging;
using ShardForge.Consensus;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication;

/// <summary>
/// The state that all parts of a replica share: its leadership, its slot range and its fault. This type also owns the gate, the one lock
/// that guards this state, the <see cref="LeaderState"/> and the proposals in flight.
/// </summary>
/// <remarks>
/// <para>The range and epoch exist twice. <see cref="AppliedShape"/> reflects the engine, while requests are checked against
/// <see cref="Shape"/>. The latter is ahead on a leader that has proposed a split and no longer serves the upper half.</para>
/// <para>Any thread may read the properties. They change under <see cref="Gate"/>, through the members named <c>…Locked</c>. Code that
/// holds the gate must not read the engine, wake a waiter or call the Raft group.</para>
/// </remarks>
internal sealed class ReplicaCore
{
    private static readonly RaftStatus s_detached = new() { Role = RaftRole.Follower, Term = default, Members = [] };

    private volatile LeaderState? _leader;
    private volatile ShardShape _shape;
    private volatile Exception? _fault;
    private ShardShape _appliedShape;       // under the gate
    private SplitCommand? _split;           // under the gate; it may outlive the leadership that proposed it
    private IRaftGroup? _group;

    public ReplicaCore(ShardReplicaOptions options, EngineHandle engine, CancellationToken stopping)
    {
        Options = options;
        Stopping = stopping;
        Responses = new ShardResponses(options.Shard, options.NodeId, OnRequestFailed);
        Logger = options.LoggerFactory.CreateLogger("ShardForge.Replication");
        Continuations = options.RunContinuationsInline ? TaskCreationOptions.None : TaskCreationOptions.RunContinuationsAsynchronously;
        Engine = new EngineGenerations(options, engine);
        _shape = _appliedShape = new ShardShape(options.Epoch, options.Slots, options.PartitionRule);
    }

    public ShardReplicaOptions Options { get; }

    public ShardResponses Responses { get; }

    public ILogger Logger { get; }

    /// <summary>The options for the continuations of this replica's waiters: asynchronous, except in tests.</summary>
    public TaskCreationOptions Continuations { get; }

    /// <summary>Cancelled when the replica is closed.</summary>
    public CancellationToken Stopping { get; }

    public Lock Gate { get; } = new();

    public EngineGenerations Engine { get; }

    public AppliedState Applied { get; } = new();

    /// <summary>The replica's Raft group, or null before it is attached.</summary>
    public IRaftGroup? Group => _group;

    public RaftStatus Status => _group?.Status ?? s_detached;

    /// <summary>The leader state, or null if this replica is not the leader.</summary>
    public LeaderState? Leader => _leader;

    /// <summary>Whether the replica leads and serves (R10).</summary>
    public bool IsServing => _fault is null && _leader is { IsServing: true };

    /// <summary>The error that stopped the replica, or null while it is healthy.</summary>
    public Exception? Fault => _fault;

    /// <summary>
    /// The range and epoch that requests are checked against. Each change creates a new object, so a read can detect one by reference.
    /// </summary>
    public ShardShape Shape => _shape;

    /// <summary>Range and epoch as of the applied index.</summary>
    public ShardShape AppliedShape
    {
        get
        {
            lock (Gate)
                return _appliedShape;
        }
    }

    /// <summary><see cref="AppliedShape"/> without locking, for the apply loop and for callers that hold the gate.</summary>
    public ShardShape AppliedShapeLocked => _appliedShape;

    /// <summary>The split that was proposed here and whose outcome is not known yet, if any.</summary>
    public SplitCommand? SplitLocked => _split;

    /// <summary>
    /// Whether this replica may serve a read at a timestamp without leading (R13). One that differs from another replica may not (R66).
    /// </summary>
    public bool HasClosed(Timestamp readAt) => Applied.HasClosed(readAt) && Engine.Handle.Divergence is null;

    /// <summary>Attaches the Raft group. Call this once, before the group delivers entries.</summary>
    public void Attach(IRaftGroup group)
    {
        Invariant.Require(_group is null);
        _group = group;
    }

    /// <summary>Installs the leader state of a new term.</summary>
    public void LeadLocked(LeaderState leader)
    {
        Invariant.Check(_leader is null);
        _leader = leader;
    }

    /// <summary>
    /// Clears the leader state and restores the applied range. The next leader either finds a pending split in its log or serves the whole
    /// range.
    /// </summary>
    public void EndLeadershipLocked(LeaderState leader)
    {
        if (_leader != leader)
            return;
        _leader = null;
        _shape = _appliedShape;
    }

    /// <summary>Records the fault that stops the replica.</summary>
    public void FailLocked(Exception fault) => _fault = fault;

    /// <summary>Sets a new range and epoch that the engine already reflects.</summary>
    public void ReshapeLocked(ShardShape shape) => _shape = _appliedShape = shape;

    /// <summary>Stops serving the slots that a split moves away, before the split is proposed.</summary>
    public void BeginSplitLocked(SplitCommand split)
    {
        Invariant.Require(_split is null);
        _shape = _appliedShape.Below(split.Split);
        _split = split;
    }

    /// <summary>Records a split's outcome. If it is certainly not in the log, the leader serves the whole range again.</summary>
    public void EndSplitLocked(SplitCommand split, CommandOutcome fate)
    {
        if (_split == split)
            _split = null;
        if (fate == CommandOutcome.NotWritten && _leader == split.Leader)
            _shape = _appliedShape;
    }

    // The errors of a stopped replica only repeat its fault.
    private void OnRequestFailed(Exception error)
    {
        if (_fault is null)
            Engine.Handle.NoteReadError(error);
    }
}
