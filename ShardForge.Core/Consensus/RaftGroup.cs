using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.OnDotNext;
using ShardForge.Network;

namespace ShardForge.Consensus;

/// <summary>One replica of a Raft group: opens and closes its parts, takes proposals, and hands each part the messages that are for
/// it.</summary>
/// <remarks>The parts, each with its own state, in the order of an entry's way:
/// <code>
/// TryPropose ─► log ─► EntrySender ══► EntryReceiver ─► log ─► (flush) ══► EntrySender ─► LeaderRole ─► ApplyLoop ─► state machine
///                                                                                         committed
///
/// at the leader     LeaderRole        who follows how far (RaftLeadership, Follower), what is committed, lease, read barriers
///                   EntrySender       entries to followers that are level, many messages in flight
///                   FollowerRounds    appends that wait for their answers, to followers that are behind
///                   LeaderPulse       heartbeats; commits that followers have not heard of
///                   LeaderHandOver    leadership goes to another member
/// at a follower     EntryReceiver     entries and heartbeats that come in, and their answers
///                   ApplyBacklog      holds answers back where entries come faster than they are applied
/// at both           ApplyLoop         committed entries to the state machine
///                   LogRetention      which entries are kept, and for whom
///                   Candidacy, Votes  when it stands for election, and for whom it votes
///                   LeaderElection    the library: who leads, in which term
///                   GroupMembers      who belongs to the group; MemberChanges and LearnerCatchUp change that
///                   StateCopier       copies of the state, for SnapshotSender ══► SnapshotReceiver
///                   StatusFeed        tells role, term, leader and members
/// </code>
/// <para>A replica that cannot go on (failed log, broken invariant, error of the state machine, a library that gave up) stops: it answers
/// nobody, and its status says why. There is no way back but to dispose it and to open another one on the same log, which the node does
/// where the error can pass.</para>
/// <para>Lock order: the library's transition lock (held while our log appends and flushes), <see cref="GroupMembers"/>,
/// <see cref="RaftLeadership"/>. Every other part has a lock of its own, under which it takes none but the log's. Nothing is awaited under
/// a lock of ours.</para>
/// </remarks>
internal sealed class RaftGroup : IRaftGroup, IDotNextLogOwner
{
    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _gate = new();
    private bool _leadsAtOnce;              // while the library starts a group of one, whose leadership begins by hand
    private Task? _electionClosed;          // under _gate
    private Exception? _fault;
    private int _disposed;

    private RaftGroup(RaftNode node, ShardId shard, IReplicaLog log, IRaftStateMachine stateMachine, RaftGroupOptions openedAs)
    {
        Node = node;
        OpenedAs = openedAs;
        StateMachine = stateMachine;
        Shard = shard;
        LocalReplica = log.Replica;

        LogIndex recovered = stateMachine.RecoveredIndex;
        if (recovered < log.CompactedIndex || recovered > log.LastIndex)
        {
            throw new CorruptionException($"shard {shard}, replica {log.Replica}", recovered.Value,
                $"the state covers index {recovered}, but the log holds what follows {log.CompactedIndex} up to {log.LastIndex}. "
                    + "Nothing was changed.");
        }

        Log = new RaftLog(log, recovered, OnCommitted);
        Leader = new LeaderRole(this);
        Sender = new EntrySender(this);
        Rounds = new FollowerRounds(this);
        Pulse = new LeaderPulse(this);
        HandOver = new LeaderHandOver(this);
        Receiver = new EntryReceiver(this);
        Retention = new LogRetention(this);
        Copier = new StateCopier(this);
        Applying = new ApplyLoop(this, recovered);
        Backlog = new ApplyBacklog(this);
        Candidacy = new Candidacy(this);
        Votes = new Votes(this);
        Members = new GroupMembers(this);
        Learners = new LearnerCatchUp(this);
        Changes = new MemberChanges(this);
        SnapshotsOut = new SnapshotSender(this);
        SnapshotsIn = new SnapshotReceiver(this);
        Feed = new StatusFeed(this);
        Election = new LeaderElection(this);
        log.DurableRose = Receiver.OnDurable;
    }

    public ShardId Shard { get; }

    public ReplicaId LocalReplica { get; }

    public RaftStatus Status => Feed.Status;

    public LogIndex CommitIndex => Log.Committed;

    public LogIndex AppliedIndex => Applying.Applied;

    public bool HasRoom => Options.HasRoom() && Leader.MajorityHasRoom;

    internal RaftNode Node { get; }

    internal RaftNodeOptions Options => Node.Options;

    internal RaftGroupOptions OpenedAs { get; }

    internal IRaftLink Link => Node.Link;

    internal IRaftStateMachine StateMachine { get; }

    internal RaftLog Log { get; }

    internal LeaderRole Leader { get; }

    internal EntrySender Sender { get; }

    internal FollowerRounds Rounds { get; }

    internal LeaderPulse Pulse { get; }

    internal LeaderHandOver HandOver { get; }

    internal EntryReceiver Receiver { get; }

    internal ApplyLoop Applying { get; }

    internal ApplyBacklog Backlog { get; }

    internal LogRetention Retention { get; }

    internal Candidacy Candidacy { get; }

    internal Votes Votes { get; }

    internal LeaderElection Election { get; }

    internal GroupMembers Members { get; }

    internal MemberChanges Changes { get; }

    internal LearnerCatchUp Learners { get; }

    internal StateCopier Copier { get; }

    internal SnapshotSender SnapshotsOut { get; }

    internal SnapshotReceiver SnapshotsIn { get; }

    internal StatusFeed Feed { get; }

    /// <summary>Ends when the replica is closed.</summary>
    internal CancellationToken Stopping => _stopping.Token;

    /// <summary>Whether the replica takes no part any more: closed, or stopped by an error.</summary>
    internal bool IsStopped => Volatile.Read(ref _disposed) != 0 || Volatile.Read(ref _fault) is not null;

    /// <summary>Why it stopped by itself; null while it is well.</summary>
    internal Exception? Fault => Volatile.Read(ref _fault);

    /// <summary>Opens the replica and lets it take part. <paramref name="log"/> and <paramref name="stateMachine"/> stay the
    /// caller's.</summary>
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
        if (leadership is null || !leadership.TakesProposals || IsStopped)
            return false;
        try
        {
            // Between the look above and here the term may end: then the log refuses. Or only the leadership, in the same term: then the
            // entry is as good as one appended a moment earlier, since nobody else appends in this term.
            if (!Log.Stored.TryAppend(term, RaftEntryKind.Command, entry, out index))
                return false;
        }
        catch (Exception error) when (Faults.Passes(error))
        {
            return false;           // a full disk or no memory: the log has nothing of it
        }
        catch (Exception error)
        {
            OnLogFailed(error);
            return false;
        }

        // Alone, there is nobody to send to: it is committed when it is durable.
        if (!Members.View.IsAlone)
            Node.Shipping.Add(Sender);
        return true;
    }

    public int GetJointBytesMax(Term term) => FindLoneLog(term)?.Node.JointBytesMax ?? 0;

    /// <summary>Null: it has other members, or takes no proposals in that term.</summary>
    internal ReplicaLog? FindLoneLog(Term term) =>
        Leader.In(term) is { LeadsAlone: true, TakesProposals: true } && !IsStopped ? Log.Stored as ReplicaLog : null;

    public bool HasLease(Term term) => Leader.HasLease(term);

    public ValueTask<LogIndex?> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken) =>
        Leader.ConfirmAsync(term, cancellationToken);

    public ValueTask<bool> TransferLeadershipAsync(ReplicaId? target, CancellationToken cancellationToken) =>
        HandOver.TransferAsync(target, cancellationToken);

    public ValueTask<bool> CatchUpAsync(Term term, RaftMember learner, CancellationToken cancellationToken) =>
        Learners.CatchUpAsync(term, learner, cancellationToken);

    public ValueTask<bool> ChangeMemberAsync(Term term, RaftMember member, MemberChange change, CancellationToken cancellationToken) =>
        Changes.ChangeAsync(term, member, change, cancellationToken);

    public void ReleaseLog(LogIndex index) => Retention.Release(index);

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
        await SnapshotsIn.CloseAsync().ConfigureAwait(false);
        Feed.Publish();
        _stopping.Dispose();
    }

    /// <summary>Ends the replica's part in the group; it says why in its status. Returns at once, may be called under any lock.</summary>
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

    /// <summary>Now and then, by the node's timer: looks whether the library or the log gave up without an event of its own, and does what
    /// no event asks for.</summary>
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
            // It is being closed.
            return;
        }

        Retention.Compact();
        Pulse.LookAround();
        _ = SnapshotsIn.DiscardSilentAsync();       // ends soon, and never fails
    }

    /// <summary>Another replica asks something; the body's format is in <see cref="RaftMessage"/>.</summary>
    internal async ValueTask<PeerBuffer> HandleAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        try
        {
            // A newer term has to be written down first: without room for that, whoever asks does not wait for some (R34).
            if (IsStopped || (header.Term > Log.Stored.Term && !Log.Stored.HasRoomForElections))
                return RaftMessage.Answer(header.Kind, RaftAnswerCode.Stopped, default);
            return header.Kind switch
            {
                RaftMessageKind.Append => await Receiver.OnAppendAsync(header, body).ConfigureAwait(false),
                RaftMessageKind.Vote => await Votes.OnVoteAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.PreVote => await Votes.OnPreVoteAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.HandOver => Candidacy.OnHandOver(header, body),
                RaftMessageKind.SnapshotBegin => await SnapshotsIn.OnBeginAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.SnapshotChunk => await SnapshotsIn.OnChunkAsync(header, body, cancellationToken).ConfigureAwait(false),
                RaftMessageKind.SnapshotInstall => await SnapshotsIn.OnInstallAsync(header, body, cancellationToken).ConfigureAwait(false),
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
            // Closing; or the log failed, which has stopped the replica already; or its disk is full; or the link is gone.
            return RaftMessage.Answer(header.Kind, RaftAnswerCode.Stopped, default);
        }
    }

    /// <summary>This replica leads now. Under the library's lock, after the change of state: its term and token are the
    /// leadership's.</summary>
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
            // The library would take it for a reason to stand by, in silence.
            Stop(error);
        }
    }

    /// <summary>Nobody leads, as far as the library knows. Under its lock.</summary>
    internal void OnLeaderLost() => Feed.OnLeaderLost();

    void IDotNextLogOwner.OnStandsForElection()
    {
        Candidacy.OnStands();
        Feed.OnStands(new Term(Log.Stored.Term.Value + 1));
    }

    void IDotNextLogOwner.OnTermChanged() => Feed.Publish();

    void IDotNextLogOwner.OnNoOpAppended(Term term, LogIndex index) => Leader.SetBarrier(term, index);

    void IDotNextLogOwner.OnSnapshotRecorded(RaftSnapshot snapshot) => Applying.Open(snapshot);

    void IDotNextLogOwner.OnLogFailed(Exception error) => OnLogFailed(error);

    async ValueTask<RaftSnapshot?> IDotNextLogOwner.PinSnapshotAsync(CancellationToken cancellationToken) =>
        await SnapshotsOut.IsAnyoneToTakeOneAsync(cancellationToken).ConfigureAwait(false)
            ? await Copier.CopyAsync(cancellationToken).ConfigureAwait(false)
            : null;

    ValueTask IDotNextLogOwner.UnpinSnapshotAsync(RaftSnapshot snapshot) => new(Copier.RemoveAsync(snapshot.Directory));

    private void OnCommitted()
    {
        Applying.Wake();
        Pulse.OnCommitted();
    }

    private async Task StartAsync(CancellationToken cancellationToken)
    {
        IReplicaLog log = Log.Stored;
        bool leadsAtOnce = Members.View.IsAlone;
        if (leadsAtOnce)
        {
            // The library leads such a group at once, in the term it finds and without an entry of its own. A term that was led before must
            // not be led again, and nothing is known to be committed before an own entry is (R39).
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
        Candidacy.ApplySlack();       // it may have changed since
        Candidacy.Start(isElected: leadsAtOnce);
        Feed.Publish();
    }

    private Task CloseElectionAsync()
    {
        lock (_gate)
            return _electionClosed ??= CloseAsync();

        async Task CloseAsync()
        {
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);      // the caller may hold the library's lock
            try
            {
                await Election.CloseAsync().ConfigureAwait(false);
            }
            catch (Exception error)
            {
                RaftLogMessages.StopFailed(Options.Logger, Shard, LocalReplica, error);
            }
        }
    }
}
