using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using DotNext.IO.Log;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;
using LibraryTimestamp = DotNext.Diagnostics.Timestamp;

namespace ShardForge.Consensus.OnDotNext;

/// <summary>Runs Raft leader election for one replica, using DotNext.Net.Cluster.</summary>
/// <remarks><code>
/// LeaderElection     the interface for the replica, in ShardForge's types
///   DotNextMember    forwards DotNext's vote requests and replication rounds to the replica's components
///   DotNextLog       forwards DotNext's access to term, vote and a new leader's first entry to the replica's log
/// </code>
/// <para>A <em>replication round</em> is one AppendEntries request to every follower. DotNext starts a round on request, to confirm that a
/// majority still follows and to send entries to followers that lag. <see cref="RaftLeadership"/>, not DotNext, decides what is
/// committed.</para>
/// <para>Everything that can change the leader takes DotNext's transition lock, and holds it while the log appends and fsyncs. DotNext also
/// calls the members and the log under that lock. So log methods must not call this class, and callbacks must not wait.</para>
/// <para>This class sets three private fields of DotNext: <c>electionTimeout</c> (also the time limit of a vote, and how long votes are
/// refused after a leader was heard), <c>electionTimeoutProvider</c> (the range of later timeouts) and <c>lastUpdated</c> (when a leader
/// was last heard). They let a chosen replica start an election at once, lengthen timeouts while links are slow, and park the timer
/// (<see cref="LeaderWatch"/>). Safety depends only on terms, votes and logs. The package's version is exact for this reason.</para>
/// </remarks>
internal sealed class LeaderElection : RaftCluster<DotNextMember>
{
    /// <summary>
    /// A year before the machine booted. DotNext's default timestamp is the boot time, so during the first election timeout after boot a
    /// leader would seem to have been heard recently.
    /// </summary>
    private static readonly LibraryTimestamp s_longAgo = Unsafe.BitCast<long, LibraryTimestamp>(-365L * 24 * 60 * 60 * Stopwatch.Frequency);

    private readonly RaftGroup _group;
    private readonly List<DotNextMember> _members = [];         // the members known to DotNext; guarded by its lock
    private readonly Lock _timeoutGate = new();
    private int? _displacedTimeout;     // the real timeout, while DotNext's field holds another one for a restart of its timer

    [SetsRequiredMembers]
    public LeaderElection(RaftGroup group) : base(new Configuration(group.Options))
    {
        _group = group;
        AuditTrail = DotNextLog.Create(group.Log, group, group.Options.AppendBytesMax);
        LeaderChanged += OnLeaderChanged;
        ForgetLeaderContact();
    }

    /// <summary>The election timeout in milliseconds. The remarks of the class list its other effects.</summary>
    public int ElectionTimeoutMilliseconds
    {
        get
        {
            lock (_timeoutGate)
                return _displacedTimeout ?? Volatile.Read(ref Fields.ElectionTimeout(this));
        }

        set
        {
            lock (_timeoutGate)
            {
                if (_displacedTimeout is null)
                    Volatile.Write(ref Fields.ElectionTimeout(this), value);
                else
                    _displacedTimeout = value;
            }
        }
    }

    /// <summary>
    /// A token that is cancelled when this replica changes its role. On a leader this happens synchronously, before any entry of another
    /// leader is appended.
    /// </summary>
    /// <exception cref="UnreachableException">DotNext has stopped permanently, for which it raises no event.</exception>
    /// <exception cref="ObjectDisposedException">The replica is closed.</exception>
    public CancellationToken RoleToken => ConsensusToken;

    /// <summary>Whether this replica follows a leader on another node.</summary>
    public bool IsFollowing => Leader is { IsRemote: true };

    /// <summary>Sets the range of future election timeouts. An election in progress keeps its timeout.</summary>
    public void SetElectionTimeouts(TimeSpan lower, TimeSpan upper) => Fields.ElectionTimeoutProvider(this) =
        new ElectionTimeout { LowerValue = (int)lower.TotalMilliseconds, UpperValue = (int)upper.TotalMilliseconds };

    /// <summary>Makes DotNext forget that it heard a leader, so that this replica may vote at once.</summary>
    public void ForgetLeaderContact() => LibraryTimestamp.VolatileWrite(ref Fields.LastUpdated(this), s_longAgo);

    /// <summary>
    /// Registers the members and starts DotNext, but not yet the election timer. A single-member group has its leader when the task
    /// completes.
    /// </summary>
    public async Task OpenAsync(RaftPeer local, IReadOnlyList<RaftPeer> remote, CancellationToken cancellationToken)
    {
        await SwitchMembersAsync(() => ([local, .. remote], []), cancellationToken).ConfigureAwait(false);
        await StartAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Starts the election timer.</summary>
    public void Follow() => StartFollowing();

    /// <summary>Stops taking part in elections.</summary>
    /// <remarks>
    /// The instance is deliberately not disposed. Once stopped it holds only memory, and DotNext captures a stack trace for each lock and
    /// event that it disposes, which would dominate the shutdown of a node with hundreds of groups.
    /// </remarks>
    public async Task CloseAsync()
    {
        await StopAsync(CancellationToken.None).ConfigureAwait(false);

        // DotNext faults its wait-for-leader tasks when it stops. Observe them, or the host gets TaskScheduler.UnobservedTaskException. The
        // cancelled token makes these calls return without waiting.
        CancellationToken now = new(canceled: true);
        _ = WaitForLeaderAsync(Timeout.InfiniteTimeSpan, now).Exception;
        _ = WaitForLeadershipAsync(now).Exception;
    }

    /// <summary>Adds and removes members. The callback computes the difference under DotNext's lock.</summary>
    public async Task SwitchMembersAsync(
        Func<(IReadOnlyList<RaftPeer> Added, IReadOnlyList<RaftPeer> Removed)> workOut, CancellationToken cancellationToken)
    {
        ConfigurationChangeScope scope = await ChangeConfigurationAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            (IReadOnlyList<RaftPeer> added, IReadOnlyList<RaftPeer> removed) = workOut();
            foreach (RaftPeer peer in removed)
            {
                int at = _members.FindIndex(member => member.Peer == peer);
                scope.MarkAsRemoved(_members[at]);
                _members.RemoveAt(at);
            }

            foreach (RaftPeer peer in added)
            {
                DotNextMember member = new(_group, peer);
                _members.Add(member);
                scope.MarkAsAdded(member);
            }
        }
        finally
        {
            await scope.DisposeAsync().ConfigureAwait(false);       // releases the lock
        }
    }

    /// <summary>Handles a RequestVote from a candidate.</summary>
    public async ValueTask<(Term Term, bool IsGranted)> OnVoteAsync(
        ReplicaId sender, Term term, LogIndex lastIndex, Term lastTerm, CancellationToken cancellationToken)
    {
        Result<bool> result = await VoteAsync(
            DotNextMemberId.FromReplica(sender), term.Value, lastIndex.Value, lastTerm.Value, stateVersion: 0,
            cancellationToken).ConfigureAwait(false);
        return (new Term(result.Term), result.Value);
    }

    /// <summary>Handles a pre-vote: a replica asks whether it would get this replica's vote in the next term.</summary>
    public async ValueTask<(Term Term, PreVoteAnswer Answer)> OnPreVoteAsync(
        ReplicaId sender, Term term, LogIndex lastIndex, Term lastTerm, CancellationToken cancellationToken)
    {
        // DotNext expects the sender's next term here.
        Result<PreVoteResult> result = await PreVoteAsync(
            DotNextMemberId.FromReplica(sender), term.Value + 1, lastIndex.Value, lastTerm.Value, stateVersion: 0,
            cancellationToken).ConfigureAwait(false);
        return (new Term(result.Term), (PreVoteAnswer)result.Value);
    }

    /// <summary>Handles the AppendEntries of a replication round. Accepted entries are durable when the task completes.</summary>
    /// <param name="sender">The leader.</param>
    /// <param name="term">The leader's term.</param>
    /// <param name="entries">The entries to append.</param>
    /// <param name="previous">The index of the entry before them.</param>
    /// <param name="previousTerm">The term of that entry.</param>
    /// <param name="cancellationToken">Stops the wait.</param>
    public async ValueTask<AppendOutcome> OnAppendAsync(
        ReplicaId sender, Term term, ReadOnlyMemory<ReplicaLogEntry> entries, LogIndex previous, Term previousTerm,
        CancellationToken cancellationToken)
    {
        Result<ReplicationStatus> result = await TakeAsync(
            sender, term, new DotNextEntryFeed(entries), previous, previousTerm, cancellationToken).ConfigureAwait(false);
        return new(new Term(result.Term), (RaftAppendResult)result.Value.Result, new LogIndex(result.Value.LastIndex));
    }

    /// <summary>Handles a heartbeat, without a log consistency check. DotNext then refuses votes for one election timeout.</summary>
    /// <returns>This replica's term, which is higher than the sender's if the sender is a stale leader.</returns>
    public async ValueTask<Term> OnHeartbeatAsync(ReplicaId sender, Term term, CancellationToken cancellationToken)
    {
        if (_group.Log.Stored.Term == term && _group.Feed.IsLeader(sender, term) && _group.Watch.TryHear())
        {
            LibraryTimestamp.Refresh(ref Fields.LastUpdated(this));
            return term;
        }

        Result<ReplicationStatus> result = await TakeAsync(
            sender, term, ILogEntryProducer<DotNextEntry>.Empty, default, default, cancellationToken).ConfigureAwait(false);
        return new Term(result.Term);
    }

    /// <summary>Installs a fully received, durable snapshot. The log starts after the snapshot's index when the task completes.</summary>
    public async ValueTask<(Term Term, bool IsInstalled)> OnSnapshotAsync(
        ReplicaId sender, Term term, RaftSnapshot snapshot, CancellationToken cancellationToken)
    {
        bool isAccepted = false;
        _group.Watch.Enter();
        try
        {
            Result<HeartbeatResult> result = await InstallSnapshotAsync(
                DotNextMemberId.FromReplica(sender), term.Value, new DotNextSnapshot(snapshot), snapshot.Index.Value, stateVersion: 0,
                cancellationToken).ConfigureAwait(false);
            isAccepted = result.Value is HeartbeatResult.Replicated or HeartbeatResult.ReplicatedWithLeaderTerm;
            return (new Term(result.Term), isAccepted);
        }
        finally
        {
            _group.Watch.Exit(isAccepted);
        }
    }

    /// <summary>Steps down as leader. Returns false if this replica was not the leader.</summary>
    public ValueTask<bool> StepDownAsync(CancellationToken cancellationToken) => ResignAsync(cancellationToken);

    /// <summary>
    /// Waits until a majority has answered a replication round that starts after this call. Concurrent callers share a round.
    /// </summary>
    /// <returns>False if this replica is no longer the leader.</returns>
    public async ValueTask<bool> RunRoundAsync(CancellationToken cancellationToken)
    {
        try
        {
            await ForceReplicationAsync(cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            throw;
        }
        catch (Exception error) when (error is NotLeaderException or OperationCanceledException or ObjectDisposedException)
        {
            return false;
        }
    }

    /// <summary>Starts a replication round at once if this replica is the leader. Concurrent calls coalesce.</summary>
    /// <remarks>
    /// DotNext's SynchronizeAsync sets the same event as its ForceReplicationAsync, without allocating a waiter for each call.
    /// </remarks>
    public void RequestRound()
    {
        ValueTask<long?> kicked = SynchronizeAsync(-1, CancellationToken.None);
        Invariant.Check(kicked.IsCompleted);
        if (!kicked.IsCompletedSuccessfully)
            _ = kicked.AsTask().Exception;      // disposed concurrently, so no longer the leader
    }

    /// <summary>Restarts a follower's election timer. Calls must not overlap.</summary>
    /// <remarks>DotNext restarts the timer when a replica leaves standby mode, and keeps its timeout until it expires.</remarks>
    /// <param name="timeout">Returns the new timer's timeout once the old one has stopped. Null means the current timeout.</param>
    /// <param name="cancellationToken">Cancelled when the replica closes.</param>
    public async Task RestartTimerAsync(Func<TimeSpan>? timeout, CancellationToken cancellationToken)
    {
        if (!await EnableStandbyModeAsync(cancellationToken).ConfigureAwait(false))
            return;
        if (timeout?.Invoke() is { } other)
        {
            lock (_timeoutGate)
                _displacedTimeout = Interlocked.Exchange(ref Fields.ElectionTimeout(this), (int)other.TotalMilliseconds);
        }

        try
        {
            await RevertToNormalModeAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            lock (_timeoutGate)
            {
                if (_displacedTimeout is { } real)
                    Volatile.Write(ref Fields.ElectionTimeout(this), real);
                _displacedTimeout = null;
            }
        }
    }

    // DotNext does not manage the commit index, so it is always given 0.
    private async ValueTask<Result<ReplicationStatus>> TakeAsync(
        ReplicaId sender, Term term, ILogEntryProducer<DotNextEntry> entries, LogIndex previous, Term previousTerm,
        CancellationToken cancellationToken)
    {
        bool isAccepted = false;
        _group.Watch.Enter();
        try
        {
            Result<ReplicationStatus> result = await AppendEntriesAsync(
                DotNextMemberId.FromReplica(sender), term.Value, entries, previous.Value, previousTerm.Value, commitIndex: 0,
                stateVersion: 0, cancellationToken).ConfigureAwait(false);
            isAccepted = result.Term <= term.Value;
            return result;
        }
        finally
        {
            _group.Watch.Exit(isAccepted);
        }
    }

    private void OnLeaderChanged(RaftCluster<DotNextMember> cluster, DotNextMember? leader)
    {
        if (leader is null)
            _group.OnLeaderLost();
        else if (!leader.IsRemote)
            _group.OnElected();
    }

    private static class Fields
    {
        [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "electionTimeout")]
        public static extern ref int ElectionTimeout(RaftCluster<DotNextMember> cluster);

        [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "electionTimeoutProvider")]
        public static extern ref ElectionTimeout ElectionTimeoutProvider(RaftCluster<DotNextMember> cluster);

        [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "lastUpdated")]
        public static extern ref LibraryTimestamp LastUpdated(RaftCluster<DotNextMember> cluster);
    }

    private sealed class Configuration(RaftNodeOptions options) : IClusterMemberConfiguration
    {
        // The node sends heartbeats for all groups together, and starts rounds where needed (see LeaderHeartbeats). DotNext's per-group
        // timers would each wake a thread, which is half the cost of an idle node with hundreds of groups, so they are only a slow
        // fallback.
        public double HeartbeatThreshold => 2_000;

        public ElectionTimeout ElectionTimeout { get; } = new()
        {
            LowerValue = (int)options.ElectionTimeoutLower.TotalMilliseconds,
            UpperValue = (int)options.ElectionTimeoutUpper.TotalMilliseconds,
        };

        public bool Standby => false;

        // A live leader vetoes pre-votes, so a member that lost only its own link to it cannot disturb the others.
        public bool AggressiveLeaderStickiness => true;

        public bool IsLeaderLeaseEnabled => false;
    }
}
