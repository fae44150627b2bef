using System.Diagnostics.CodeAnalysis;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Members;

/// <summary>The group's membership as this replica sees it: the last configuration in its log, committed or not (R39).</summary>
/// <remarks><code>
/// leader    MemberChanges: configuration entry appended ──► SwitchAsync ──► entry sent
/// follower  an append adds or truncates a configuration ──► SwitchAsync ──► response
/// start     the last configuration in the log
/// </code>
/// <para>The leader may switch shortly after its append, because majorities of consecutive configurations overlap: counting by the old one
/// commits nothing that the new one could lose. A follower switches before it responds, and asks for no votes until it has switched.
/// Otherwise two changes in a row could leave it with a majority that is disjoint from the current one.</para>
/// <para>DotNext's member list always contains the local replica, because DotNext would freeze without it. A replica that is not a member
/// asks for no votes.</para>
/// <para>The lock order is the semaphore that serializes changes of DotNext's list, then DotNext's lock, then <c>_gate</c>.</para>
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class GroupMembers
{
    private readonly RaftGroup _group;
    private readonly IReplicaLog _log;
    private readonly Lock _gate = new();
    private readonly SemaphoreSlim _turn = new(1, 1);                      // its wait handle is never used, so it needs no disposal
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

    /// <summary>The configuration in effect.</summary>
    public RaftMembers View => _view;

    /// <summary>The local replica, whether or not it is a member.</summary>
    public RaftPeer Local { get; }

    /// <summary>
    /// Whether this replica may ask for votes: it has switched to the last configuration in its log, and is a member of it.
    /// </summary>
    public bool MayCampaign => _view is { HasLocal: true } view && view.Is(_log.LastConfiguration.Configuration);

    /// <summary>
    /// Whether to accept a message from <paramref name="nodeId"/>. A known member must send from its own node. Unknown senders are accepted
    /// too, because a lagging replica may not have the entry that added the leader or a candidate. Only a leadership transfer must come
    /// from a known member.
    /// </summary>
    public bool AcceptsMessage(in RaftHeader header, string nodeId) => _view.Find(header.Sender) is { } member
        ? string.Equals(member.NodeId, nodeId, StringComparison.Ordinal)
        : header.Kind != RaftMessageKind.TransferLeadership;

    /// <summary>
    /// Creates the leadership for the current members. This is atomic with membership changes, so whichever comes second sees the other.
    /// </summary>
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

    /// <summary>Returns the peer for a member or learner. A learner keeps the same object when it becomes a member.</summary>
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

    /// <summary>
    /// Switches to the last configuration in the log, if it is not in effect yet. Must not be called under DotNext's lock.
    /// </summary>
    public async ValueTask SwitchAsync(CancellationToken cancellationToken)
    {
        if (_view.Is(_log.LastConfiguration.Configuration))
            return;
        // Wait until no guest is in DotNext's list, because the guest may be the replica that is being added.
        await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            await _group.Election.SwitchMembersAsync(ComputeSwitch, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _turn.Release();
        }

        _group.Node.ReviewBeat();
        _group.Feed.Publish();
        _group.Receiver.OnDurable();            // with fewer members, more entries may now be on a majority
    }

    /// <summary>
    /// Lets DotNext answer a vote request from a replica that is not in the local configuration. The entry that added the candidate may
    /// have reached only others, which cannot win without this vote; terms and logs decide as usual. DotNext rejects unknown senders, so
    /// the candidate is registered for the duration of the call as a <em>guest</em>, a member that never answers.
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

    /// <summary>
    /// Whether the sender must be registered as a guest. A leader registers none: it refuses the vote anyway, and a silent member would
    /// count against its majority.
    /// </summary>
    private bool IsStranger(ReplicaId sender) => _view.Find(sender) is null && _group.Leader.Current is null;

    /// <summary>Computes the members to add and remove. Runs under DotNext's lock, so that no round appends entries meanwhile.</summary>
    private (IReadOnlyList<RaftPeer> Added, IReadOnlyList<RaftPeer> Removed) ComputeSwitch()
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

    private void TellLog(RaftMembers view) => _log.SingleMemberConfiguration = view.IsAlone ? view.Configuration.ToArray() : null;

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
