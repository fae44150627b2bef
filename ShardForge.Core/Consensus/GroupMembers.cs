using System.Diagnostics.CodeAnalysis;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus;

/// <summary>Who belongs to the group, as this replica counts: by the last configuration in its log, committed or not (R39).</summary>
/// <remarks><code>
/// leader    MemberChanges: configuration entry appended ──► SwitchAsync ──► sent
/// follower  an append with a configuration, or one that cuts it off ──► SwitchAsync ──► the answer
/// start     the last configuration in the log
/// </code>
/// <para>Why the leader may switch a moment after its append: any majority of a configuration meets any majority of the next one, so a
/// round that still counts by the former commits nothing that the latter could lose. A follower switches before it answers, and asks for no
/// votes before it has switched: else two changes in a row could leave it with a majority of its own that meets none of the present
/// ones.</para>
/// <para>The library's list always has the local replica, member or not: without, it would freeze for good. A replica that is no member
/// asks for no votes.</para>
/// <para>Locks: one change of the library's list at a time; then the library's lock; then <c>_gate</c>.</para></remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class GroupMembers
{
    private readonly RaftGroup _group;
    private readonly IReplicaLog _log;
    private readonly Lock _gate = new();
    private readonly SemaphoreSlim _turn = new(1, 1);                      // no wait handle is made of it, so it holds nothing
    private readonly Dictionary<ReplicaId, RaftPeer> _learners = [];       // under the lock
    private volatile RaftMembers _view;
    private int _lastOrdinal = -1;          // under the lock

    public GroupMembers(RaftGroup group)
    {
        _group = group;
        _log = group.Log.Stored;
        _view = ReadLocked(_log.LastConfiguration.Configuration, before: null);
        TellLog(_view);
        Local = new RaftPeer(group, _view.Find(group.LocalReplica) ?? new RaftMember(group.LocalReplica, ""), RaftPeer.LocalOrdinal);
    }

    /// <summary>The members that count now.</summary>
    public RaftMembers View => _view;

    /// <summary>The local replica, member or not.</summary>
    public RaftPeer Local { get; }

    /// <summary>Whether this replica may ask for votes: it is a member, by the configuration that its log ends with.</summary>
    public bool MayCampaign => _view is { HasLocal: true } view && view.Is(_log.LastConfiguration.Configuration);

    /// <summary>
    /// Whether a message is heard: its sender is a member, on the node that the link says. A leader need not be known yet: a replica that
    /// is behind learns of it by what it sends, so entries and snapshots are listened to; so are questions for a vote, which the member may
    /// ask whose addition is not known here yet. Only a hand-over comes from the leader that is followed.
    /// </summary>
    public bool MayHear(in RaftHeader header, string nodeId) => _view.Find(header.Sender) is { } member
        ? string.Equals(member.NodeId, nodeId, StringComparison.Ordinal)
        : header.Kind != RaftMessageKind.HandOver;

    /// <summary>Begins a leadership with the present members, in one step with their changes: whichever comes second sees the
    /// other.</summary>
    public RaftLeadership BeginLeadership(Term term, LogIndex barrier, CancellationToken token)
    {
        lock (_gate)
        {
            RaftLeadership leadership = new(term, barrier, _lastOrdinal + 1, token);
            leadership.SetVoters([.. _view.Remote.Select(static peer => peer.Ordinal)]);
            _group.Leader.Latest = leadership;
            return leadership;
        }
    }

    /// <summary>A member, or a replica that may become one: the same object before and after.</summary>
    public RaftPeer PeerFor(RaftMember learner)
    {
        lock (_gate)
        {
            if (_view.FindRemote(learner.Replica) is { } member)
                return member;
            if (!_learners.TryGetValue(learner.Replica, out RaftPeer? peer))
                _learners.Add(learner.Replica, peer = new RaftPeer(_group, learner, ++_lastOrdinal));
            return peer;
        }
    }

    /// <summary>Where the log ends with another configuration than the one that counts here, that one counts from now on. Not from inside
    /// the library's lock.</summary>
    public async ValueTask SwitchAsync(CancellationToken cancellationToken)
    {
        if (_view.Is(_log.LastConfiguration.Configuration))
            return;
        // Not while a guest is in the library's list: it may be the one that is added.
        await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            await _group.Election.SwitchMembersAsync(WorkOutSwitch, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _turn.Release();
        }

        _group.Feed.Publish();
        _group.Receiver.OnDurable();            // of fewer members, a majority may have more
    }

    /// <summary>
    /// Lets the library answer a question for a vote of a replica that is no member by the configuration here. It has to be answered: the
    /// entry that added the asking one may have reached others only, which cannot win without this vote. Terms and logs decide, as ever.
    /// The library refuses whom it does not know, so it knows that one for so long, as a member that never answers.
    /// </summary>
    public async ValueTask<T> AskAsMemberAsync<T>(ReplicaId sender, Func<ValueTask<T>> ask, CancellationToken cancellationToken)
    {
        if (!IsStranger(sender))
            return await ask().ConfigureAwait(false);
        await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            if (!IsStranger(sender))
                return await ask().ConfigureAwait(false);
            RaftPeer[] guest = [new RaftPeer(_group, new RaftMember(sender, "guest"), RaftPeer.GuestOrdinal)];
            await _group.Election.SwitchMembersAsync(() => (guest, []), cancellationToken).ConfigureAwait(false);
            try
            {
                return await ask().ConfigureAwait(false);
            }
            finally
            {
                await _group.Election.SwitchMembersAsync(() => ([], guest), _group.Stopping).ConfigureAwait(false);
            }
        }
        finally
        {
            _turn.Release();
        }
    }

    /// <summary>Not while this replica leads: it would refuse anyway, and a member that never answers would count against its
    /// majorities.</summary>
    private bool IsStranger(ReplicaId sender) => _view.Find(sender) is null && _group.Leader.Current is null;

    /// <summary>Under the library's lock, so that followers append nothing meanwhile.</summary>
    private (IReadOnlyList<RaftPeer> Added, IReadOnlyList<RaftPeer> Removed) WorkOutSwitch()
    {
        lock (_gate)
        {
            ReadOnlyMemory<byte> last = _log.LastConfiguration.Configuration;
            RaftMembers before = _view;
            if (before.Is(last))
                return ([], []);
            RaftMembers after = ReadLocked(last, before);
            _group.Leader.Latest?.SetVoters([.. after.Remote.Select(static peer => peer.Ordinal)]);
            _view = after;
            TellLog(after);
            return ([.. after.Remote.Except(before.Remote)], [.. before.Remote.Except(after.Remote)]);
        }
    }

    private void TellLog(RaftMembers view) => _log.LoneConfiguration = view.IsAlone ? view.Configuration.ToArray() : null;

    private RaftMembers ReadLocked(ReadOnlyMemory<byte> configuration, RaftMembers? before)
    {
        IReadOnlyList<RaftMember> members = RaftConfiguration.Decode(configuration.Span).Members;
        List<RaftPeer> remote = [];
        bool hasLocal = false;
        foreach (RaftMember member in members)
        {
            if (member.Replica == _group.LocalReplica)
            {
                hasLocal = true;
                continue;
            }

            RaftPeer? known = before?.FindRemote(member.Replica);
            if (known is null && _learners.Remove(member.Replica, out RaftPeer? learner))
                known = learner;
            remote.Add(known?.Member == member ? known : new RaftPeer(_group, member, ++_lastOrdinal));
        }

        return new RaftMembers(configuration, members, [.. remote], hasLocal);
    }
}
