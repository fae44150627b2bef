using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Apply;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.OnDotNext;
using ShardForge.Consensus.Snapshots;
using ShardForge.Network;

namespace ShardForge.Consensus;

/// <summary>
/// One replica of a Raft group. It opens and closes the replica's components, accepts proposals, and dispatches incoming messages.
/// </summary>
/// <remarks>
/// A proposal is appended to the leader's log and sent to the followers, which append, fsync and acknowledge it. Once a majority has it, it
/// is committed and applied. The components along that path each own their state:
/// <list type="bullet">
/// <item>On the leader, <see cref="LeaderRole"/> keeps the commit index, the lease and read barriers. <see cref="EntrySender"/> pipelines
/// entries to followers that are up to date, and <see cref="ReplicationRounds"/> serves those that lag. <see cref="LeaderHeartbeats"/>
/// sends heartbeats, and <see cref="LeadershipTransfer"/> makes another member the leader.</item>
/// <item>On a follower, <see cref="EntryReceiver"/> handles entries and heartbeats, and <see cref="ApplyBacklog"/> applies
/// backpressure.</item>
/// <item><see cref="StateMachineFeeder"/> applies committed entries, <see cref="LogRetention"/> compacts the log, and
/// <see cref="StatusFeed"/> publishes role, term, leader and members.</item>
/// <item><see cref="LeaderElection"/> runs elections, <see cref="Candidacy"/>, <see cref="LeaderWatch"/> and
/// <see cref="ElectionAdmission"/> time them, and <see cref="Votes"/> handles vote requests.</item>
/// <item><see cref="GroupMembers"/> holds the configuration, which <see cref="MemberChanges"/> changes.</item>
/// <item><see cref="ReplicaCatchUp"/> brings new members, and those that are far behind, up to date. <see cref="WriteBrake"/> slows the
/// writers for a member that has returned.</item>
/// <item><see cref="SnapshotCreator"/> creates snapshots, which go from <see cref="SnapshotSender"/> to
/// <see cref="SnapshotReceiver"/>.</item>
/// </list>
/// <para>A replica stops after a log failure, a broken invariant, a state machine error, or a fatal error in DotNext. A stopped replica
/// answers nobody, and its status holds the cause. To recover, dispose it and open a new one on the same log, as the node does for
/// transient errors.</para>
/// <para>The lock order is DotNext's transition lock (held while the log appends and fsyncs), <see cref="GroupMembers"/>, then
/// <see cref="RaftLeadership"/>. Every other component has its own lock, under which it takes only the log's. Nothing is awaited under
/// ShardForge's locks.</para>
/// </remarks>
internal sealed class RaftGroup : IRaftGroup, IDotNextLogOwner
{
    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _gate = new();
    private bool _leadsAtOnce;              // set while DotNext starts a single-member group; StartAsync begins that leadership
    private Task? _electionClosed;          // under _gate
    private Exception? _fault;
    private int _disposed;

    private RaftGroup(RaftNode node, ShardId shard, IReplicaLog log, IRaftStateMachine stateMachine, RaftGroupOptions openedAs)
    {
        Node = node;
        Options = node.Options with
        {
            TemporaryDirectory = openedAs.TemporaryDirectory ?? node.Options.TemporaryDirectory,
            HasRoom = openedAs.HasRoom ?? node.Options.HasRoom,
            HasRoomFor = openedAs.HasRoomFor ?? node.Options.HasRoomFor,
        };
        OpenedAs = openedAs;
        StateMachine = stateMachine;
        Shard = shard;
        LocalReplica = log.Replica;

        LogIndex recovered = stateMachine.RecoveredIndex;
        if (recovered < log.CompactedIndex || recovered > log.LastIndex)
        {
            throw new CorruptionException($"shard {shard}, replica {log.Replica}", recovered.Value,
                $"the state covers index {recovered}, but the log covers only {log.CompactedIndex} to {log.LastIndex}. "
                    + "Nothing was changed.");
        }

        Log = new RaftLog(log, recovered, OnCommitted);
        Leader = new LeaderRole(this);
        Sender = new EntrySender(this);
        Rounds = new ReplicationRounds(this);
        Heartbeats = new LeaderHeartbeats(this);
        Transfer = new LeadershipTransfer(this);
        Receiver = new EntryReceiver(this);
        Retention = new LogRetention(this);
        SnapshotCreator = new SnapshotCreator(this);
        Applying = new StateMachineFeeder(this, recovered);
        Backlog = new ApplyBacklog(this);
        Candidacy = new Candidacy(this);
        Watch = new LeaderWatch(this);
        Admission = new ElectionAdmission(this);
        Votes = new Votes(this);
        Members = new GroupMembers(this);
        CatchUp = new ReplicaCatchUp(this);
        Brake = new WriteBrake(this);
        Jobs = new GroupJobs(this);
        Changes = new MemberChanges(this);
        SnapshotsOut = new SnapshotSender(this);
        SnapshotsIn = new SnapshotReceiver(this);
        Feed = new StatusFeed(this);
        Election = new LeaderElection(this);
        log.DurableAdvanced = Receiver.OnDurable;
    }

    public ShardId Shard { get; }

    public ReplicaId LocalReplica { get; }

    public RaftStatus Status => Feed.Status;

    public LogIndex CommitIndex => Log.Committed;

    public LogIndex AppliedIndex => Applying.Applied;

    public bool HasRoom => Options.HasRoom() && Leader.MajorityHasRoom;

    public long RefusedSnapshotBytes => SnapshotsIn.RefusedBytes;

    public TimeSpan ProposalDelay => Brake.Delay;

    internal RaftNode Node { get; }

    /// <summary>The node's options, with the space and the temporary directory of this replica's disk.</summary>
    internal RaftNodeOptions Options { get; }

    internal RaftGroupOptions OpenedAs { get; }

    internal IRaftLink Link => Node.Link;

    internal IRaftStateMachine StateMachine { get; }

    internal RaftLog Log { get; }

    internal LeaderRole Leader { get; }

    internal EntrySender Sender { get; }

    internal ReplicationRounds Rounds { get; }

    internal LeaderHeartbeats Heartbeats { get; }

    internal LeadershipTransfer Transfer { get; }

    internal EntryReceiver Receiver { get; }

    internal StateMachineFeeder Applying { get; }

    internal ApplyBacklog Backlog { get; }

    internal LogRetention Retention { get; }

    internal Candidacy Candidacy { get; }

    internal LeaderWatch Watch { get; }

    internal ElectionAdmission Admission { get; }

    internal Votes Votes { get; }

    internal LeaderElection Election { get; }

    internal GroupMembers Members { get; }

    internal MemberChanges Changes { get; }

    internal ReplicaCatchUp CatchUp { get; }

    internal WriteBrake Brake { get; }

    internal GroupJobs Jobs { get; }

    internal SnapshotCreator SnapshotCreator { get; }

    internal SnapshotSender SnapshotsOut { get; }

    internal SnapshotReceiver SnapshotsIn { get; }

    internal StatusFeed Feed { get; }

    /// <summary>Cancelled when the replica is closed.</summary>
    internal CancellationToken Stopping => _stopping.Token;

    /// <summary>Whether the replica was closed or was stopped by an error.</summary>
    internal bool IsStopped => Volatile.Read(ref _disposed) != 0 || Volatile.Read(ref _fault) is not null;

    /// <summary>The error that stopped the replica, or null while it is healthy.</summary>
    internal Exception? Fault => Volatile.Read(ref _fault);

    /// <summary>
    /// Opens the replica and starts taking part in the group. The caller still owns <paramref name="log"/> and
    /// <paramref name="stateMachine"/>.
    /// </summary>
    internal static async ValueTask<RaftGroup> OpenAsync(
        RaftNode node, ShardId shard, IReplicaLog log, IRaftStateMachine stateMachine, RaftGroupOptions openedAs,
        CancellationToken cancellationToken)
    {
        RaftGroup group = new(node, shard, log, stateMachine, openedAs);
        try
        {
            await group.StartAsync(cancellationToken).ConfigureAwait(false);
            return group;
        }
        catch
        {
            await group.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    public bool TryPropose(Term term, ReadOnlyMemory<byte> entry, out LogIndex index)
    {
        index = default;
        RaftLeadership? leadership = Leader.In(term);
        if (leadership is null || !leadership.AcceptsProposals || IsStopped)
            return false;
        try
        {
            // If the term ends after the check above, the log refuses the entry. If only the leadership ends, the entry is as valid as one
            // appended a moment earlier, because nobody else appends in this term.
            if (!Log.Stored.TryAppend(term, RaftEntryKind.Command, entry, out index))
                return false;
        }
        catch (Exception error) when (Faults.IsTransient(error))
        {
            return false;           // a full disk or no memory: nothing was appended
        }
        catch (Exception error)
        {
            OnLogFailed(error);
            return false;
        }

        // A single-member group has nobody to send to, and commits the entry when it is durable.
        if (!Members.View.IsAlone)
            Node.Shipping.Add(Sender);
        else
            Node.Shipping.Loop = EventLoop.Current;
        return true;
    }

    public int GetAtomicProposalBytesMax(Term term) => FindSingleMemberLog(term)?.Node.AtomicBytesMax ?? 0;

    /// <summary>Returns the log if this replica is the only member and accepts proposals in that term, or null otherwise.</summary>
    internal ReplicaLog? FindSingleMemberLog(Term term) =>
        Leader.In(term) is { LeadsAlone: true, AcceptsProposals: true } && !IsStopped ? Log.Stored as ReplicaLog : null;

    public bool HasLease(Term term) => Leader.HasLease(term);

    public ValueTask<LogIndex?> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken) =>
        Leader.ConfirmAsync(term, cancellationToken);

    public ValueTask<bool> TransferLeadershipAsync(ReplicaId? target, CancellationToken cancellationToken) =>
        Transfer.TransferAsync(target, canWait: target is not null, cancellationToken);

    public ValueTask<bool> TransferLeadershipNowAsync(ReplicaId target, CancellationToken cancellationToken) =>
        Transfer.TransferAsync(target, canWait: false, cancellationToken);

    public LogIndex? MatchedBy(ReplicaId member) =>
        Leader.Current is { } leadership && Members.View.FindRemote(member) is { Ordinal: >= 0 } peer
            ? leadership.Of(peer.Ordinal).Matched : null;

    public bool NeedsSnapshot(ReplicaId member) => CatchUp.NeedsSnapshot(member);

    public ValueTask<bool> CatchUpAsync(Term term, RaftMember learner, CancellationToken cancellationToken) =>
        CatchUp.CatchUpAsync(term, learner, cancellationToken);

    public ValueTask<bool> ChangeMemberAsync(Term term, RaftMember member, MemberChange change, CancellationToken cancellationToken) =>
        Changes.ChangeAsync(term, member, change, cancellationToken);

    public void ReleaseLog(LogIndex index) => Retention.Release(index);

    public void NoteCommitted(LogIndex index, Term term)
    {
        if (!IsStopped && index > Log.Committed)
            Receiver.OnCommittedElsewhere(index, term);
    }

    public ValueTask WaitUntilAppliedAsync(LogIndex index, CancellationToken cancellationToken)
    {
        Applying.Wake();
        return Log.Waiters.WaitAsync(index, term: null, cancellationToken);
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) != 0)
            return;
        Node.Remove(this);
        await _stopping.CancelAsync().ConfigureAwait(false);
        Applying.Wake();
        await CloseElectionAsync().ConfigureAwait(false);
        await Applying.Ended.ConfigureAwait(false);
        await Candidacy.TimerRestarted.ConfigureAwait(false);
        await Jobs.WaitAsync().ConfigureAwait(false);
        Retention.Close();
        await SnapshotsIn.CloseAsync().ConfigureAwait(false);
        Feed.Publish();
        _stopping.Dispose();
    }

    /// <summary>Stops the replica and publishes the fault in its status. This does not block, and may be called under any lock.</summary>
    internal void Stop(Exception fault)
    {
        if (Interlocked.CompareExchange(ref _fault, fault, null) is not null)
            return;
        RaftLogMessages.Stopped(Options.Logger, Shard, LocalReplica, fault);
        _ = CloseElectionAsync();           // kept in _electionClosed; DisposeAsync awaits it
        Applying.Wake();
        Feed.Publish();
    }

    internal void OnLogFailed(Exception error) =>
        Stop(error as IOException ?? new IOException($"The log of replica {LocalReplica} of shard {Shard} failed: {error.Message}", error));

    /// <summary>
    /// Periodic maintenance: detects failures of DotNext or the log that raise no event, compacts the log, and discards abandoned
    /// snapshots.
    /// </summary>
    internal void CheckHealth()
    {
        if (IsStopped)
            return;
        if (Log.Stored.Failure is { } failure)
        {
            Stop(failure);
            return;
        }

        try
        {
            _ = Election.RoleToken;
        }
        catch (UnreachableException dead)
        {
            Stop(dead);
        }
        catch (ObjectDisposedException)
        {
            // The replica is closing.
            return;
        }

        Admission.EndIfOverdue();
        Retention.Review();
        Brake.Review();
        Heartbeats.RunPeriodicRound();
        _ = SnapshotsIn.DiscardSilentAsync();       // ends soon, and never fails
    }

    /// <summary>Handles a request from another replica. <see cref="RaftMessage"/> describes the body.</summary>
    internal async ValueTask<PeerBuffer> HandleAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        try
        {
            // A newer term must be made durable first. If the disk has no space for that, refuse rather than keep the sender waiting (R34).
            if (IsStopped || (header.Term > Log.Stored.Term && !Log.Stored.HasRoomForElections))
                return RaftMessage.Answer(header.Kind, RaftAnswerCode.Stopped, default);
            return header.Kind switch
            {
                RaftMessageKind.Append => await Receiver.OnAppendAsync(header, body).ConfigureAwait(false),
                RaftMessageKind.Vote => await Votes.OnVoteAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.PreVote => await Votes.OnPreVoteAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.TransferLeadership => Candidacy.OnLeadershipTransfer(header, body),
                RaftMessageKind.SnapshotBegin => await SnapshotsIn.OnBeginAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.SnapshotChunk => await SnapshotsIn.OnChunkAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.SnapshotInstall => await SnapshotsIn.OnInstallAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.SnapshotProgress => SnapshotsIn.OnProgress(header),
                RaftMessageKind.PinLog => Retention.OnPin(header, body.Span),
                _ => RaftMessage.Answer(header.Kind, RaftAnswerCode.NotUnderstood, default),
            };
        }
        catch (InvalidDataException error)
        {
            RaftLogMessages.NotUnderstood(Options.Logger, Shard, LocalReplica, header.Sender, error.Message);
            return RaftMessage.Answer(header.Kind, RaftAnswerCode.NotUnderstood, default);
        }
        catch (InvariantViolatedException error)
        {
            Stop(error);
            return RaftMessage.Answer(header.Kind, RaftAnswerCode.Stopped, default);
        }
        catch (Exception error) when (
            error is OperationCanceledException or ObjectDisposedException or IOException or UnreachableException or OverloadedException)
        {
            // The replica is closing, the log has failed (which already stopped the replica), the disk is full, or the link is gone.
            return RaftMessage.Answer(header.Kind, RaftAnswerCode.Stopped, default);
        }
    }

    /// <summary>
    /// Called when this replica has become the leader. The call runs under DotNext's lock after the role change, so the current term and
    /// token belong to this leadership.
    /// </summary>
    internal void OnElected()
    {
        if (_leadsAtOnce)
            return;
        try
        {
            Leader.Begin();
        }
        catch (Exception error)
        {
            // If this reached DotNext, it would silently switch to standby mode.
            Stop(error);
        }
    }

    /// <summary>Called under DotNext's lock when it no longer knows a leader.</summary>
    internal void OnLeaderLost() => Feed.OnLeaderLost();

    void IDotNextLogOwner.OnStandsForElection()
    {
        Watch.End();
        Candidacy.OnBecomingCandidate();
        Feed.OnBecomingCandidate(new Term(Log.Stored.Term.Value + 1));
    }

    void IDotNextLogOwner.OnTermChanged()
    {
        Watch.NoteRefresh();
        Feed.Publish();
    }

    void IDotNextLogOwner.OnNoOpAppended(Term term, LogIndex index) => Leader.SetBarrier(term, index);

    void IDotNextLogOwner.OnSnapshotRecorded(RaftSnapshot snapshot) => Applying.Open(snapshot);

    void IDotNextLogOwner.OnLogFailed(Exception error) => OnLogFailed(error);

    private void OnCommitted()
    {
        Applying.OnCommitted();
        Heartbeats.OnCommitted();
        if (Leader.Current is not null)
            Admission.End();
    }

    private async Task StartAsync(CancellationToken cancellationToken)
    {
        IReplicaLog log = Log.Stored;
        Retention.Open();
        bool leadsAtOnce = Members.View.IsAlone;
        if (leadsAtOnce)
        {
            // DotNext makes the only member the leader at once, without a new term or a no-op entry. Add both: a term must not be led
            // twice, and nothing is known to be committed until an entry of the leader's own term is (R39).
            await log.SetHardStateAsync(new Term(log.Term.Value + 1), LocalReplica, cancellationToken).ConfigureAwait(false);
        }

        Candidacy.ApplySlack();
        _leadsAtOnce = leadsAtOnce;
        await Election.OpenAsync(Members.Local, Members.View.Remote, cancellationToken).ConfigureAwait(false);
        _leadsAtOnce = false;
        if (leadsAtOnce)
        {
            Invariant.Require(log.TryAppend(log.Term, RaftEntryKind.NoOp, default, out LogIndex barrier));
            Leader.SetBarrier(log.Term, barrier);
            Leader.Begin();
        }

        Applying.Start();
        Node.Add(this);
        Candidacy.ApplySlack();       // the slack may have changed meanwhile
        Candidacy.Start(isElected: leadsAtOnce);
        Feed.Publish();
    }

    private Task CloseElectionAsync()
    {
        lock (_gate)
            return _electionClosed ??= CloseAsync();

        async Task CloseAsync()
        {
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);      // the caller may hold DotNext's lock
            try
            {
                await Election.CloseAsync().ConfigureAwait(false);
            }
            catch (Exception error)
            {
                RaftLogMessages.StopFailed(Options.Logger, Shard, LocalReplica, error);
            }

            Admission.End();
        }
    }
}
