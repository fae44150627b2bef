using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;

namespace ShardForge.Consensus;

/// <summary>One Raft group on this node. No DotNext type appears above this interface.</summary>
/// <remarks>
/// One conformance suite checks this contract against <see cref="RaftNode"/> and against the scripted, deterministic group that the tests
/// of the upper layers use.
/// <para>If <see cref="TryPropose"/> returns false, the entry was not appended and never will be. Otherwise the proposal is identified by
/// its index and term. If the entry applied at that index has that term, the proposal is committed. If it has another term, the proposal
/// will never be committed. Until then, the outcome is unknown.</para>
/// <para>The interface is thread-safe. Calls to <see cref="IRaftStateMachine"/> come one at a time.</para>
/// </remarks>
internal interface IRaftGroup : IAsyncDisposable
{
    ShardId Shard { get; }

    ReplicaId LocalReplica { get; }

    /// <summary>
    /// The current status, which is at least as new as the last one passed to <see cref="IRaftStateMachine.OnStatusChanged"/>.
    /// </summary>
    RaftStatus Status { get; }

    /// <summary>The highest index known to be committed.</summary>
    LogIndex CommitIndex { get; }

    /// <summary>The highest index that the state machine has applied.</summary>
    LogIndex AppliedIndex { get; }

    /// <summary>
    /// Appends an entry and starts replicating it, if this replica is the leader in exactly <paramref name="term"/> (R11). The call never
    /// waits for the disk. The log keeps a reference to the bytes, so never change them afterwards.
    /// </summary>
    /// <returns>False if the entry was not appended and never will be: the replica does not lead in that term, is transferring leadership
    /// or has stopped, or the log's disk is full (R34).</returns>
    bool TryPropose(Term term, ReadOnlyMemory<byte> entry, out LogIndex index);

    /// <summary>
    /// The limit on the total bytes of a <see cref="AtomicProposal"/>. The limit is 0 unless this replica leads in that term and is the
    /// group's only member.
    /// </summary>
    int GetAtomicProposalBytesMax(Term term) => 0;

    /// <summary>
    /// Whether commands that use more disk space should be proposed (R34): this node has space and, on a leader, so does a majority.
    /// Commands that free space may always be proposed, and entries already in the log are never refused.
    /// </summary>
    bool HasRoom { get; }

    /// <summary>
    /// Whether this replica holds the leader lease in <paramref name="term"/>, so that no other leader can exist yet. The lease runs from
    /// the <see cref="System.Diagnostics.Stopwatch"/> time at which the requests that a majority answered were sent (R03, R04). Call this
    /// after the client's request has arrived.
    /// </summary>
    bool HasLease(Term term);

    /// <summary>
    /// A read barrier (Raft's ReadIndex): confirms with a majority, in a round that starts after the call, that this replica leads in
    /// <paramref name="term"/>.
    /// </summary>
    /// <returns>The index that must be applied before the read is served, or null if the replica no longer leads in that term.</returns>
    ValueTask<LogIndex?> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken);

    /// <summary>
    /// Transfers leadership to <paramref name="target"/>, or to the most up-to-date member, giving up the lease first (R04). Returns false
    /// if the transfer did not complete in time.
    /// </summary>
    ValueTask<bool> TransferLeadershipAsync(ReplicaId? target, CancellationToken cancellationToken);

    /// <summary>Like <see cref="TransferLeadershipAsync"/>, but the transfer is not postponed for transactions that hold locks.</summary>
    ValueTask<bool> TransferLeadershipNowAsync(ReplicaId target, CancellationToken cancellationToken) =>
        TransferLeadershipAsync(target, cancellationToken);

    /// <summary>The highest index that another member is known to have stored, or null if this replica is not its leader.</summary>
    LogIndex? MatchedBy(ReplicaId member) => null;

    /// <summary>Whether another member lacks entries that this replica no longer has. False if this replica is not its leader.</summary>
    bool NeedsSnapshot(ReplicaId member) => false;

    /// <summary>The size of the snapshot that this replica needs and has no room for, or 0.</summary>
    long RefusedSnapshotBytes => 0;

    /// <summary>How long the next proposal should wait, so that a follower that has returned can catch up (R243). Normally zero.</summary>
    TimeSpan ProposalDelay => TimeSpan.Zero;

    /// <summary>Brings a learner (a future member) up to date with a snapshot and entries, retrying until it is cancelled.</summary>
    /// <returns>False if this replica no longer leads in that term.</returns>
    ValueTask<bool> CatchUpAsync(Term term, RaftMember learner, CancellationToken cancellationToken);

    /// <summary>
    /// Adds or removes one member (R39), if this replica leads in <paramref name="term"/>. A new member is brought up to date first, and
    /// the change takes effect when it is appended. The call may be retried, also on another leader.
    /// </summary>
    /// <returns>True if the change is committed. False if it was not made or its outcome is unknown: this replica is not the leader,
    /// another change is in progress, or the member to remove is the leader (transfer leadership first) or the only member.</returns>
    ValueTask<bool> ChangeMemberAsync(Term term, RaftMember member, MemberChange change, CancellationToken cancellationToken);

    /// <summary>
    /// Reports that the state machine is durable up to <paramref name="index"/>, so that the log may be compacted up to there (R32).
    /// </summary>
    void ReleaseLog(LogIndex index);

    /// <summary>
    /// Reports that a leader has applied an entry of <paramref name="term"/> at <paramref name="index"/>. A follower that has this entry
    /// commits it without waiting for the leader's next message.
    /// </summary>
    void NoteCommitted(LogIndex index, Term term)
    {
    }

    /// <summary>Waits until the state machine has applied an index. The default does not wait, so check the index afterwards.</summary>
    ValueTask WaitUntilAppliedAsync(LogIndex index, CancellationToken cancellationToken) => default;
}

/// <summary>
/// The replicated state machine that a Raft group drives. Calls come in order, and each starts after the previous one's task has completed.
/// </summary>
internal interface IRaftStateMachine
{
    /// <summary>The last index that the recovered state includes. The group reads it once, at start.</summary>
    LogIndex RecoveredIndex { get; }

    /// <summary>Whether nobody reads this replica's latest state, so that a follower may apply its entries a tick later.</summary>
    bool MayLag => false;

    /// <summary>
    /// Applies committed entries, including no-ops and configurations, in log order, without gaps, and once for each run of the node.
    /// <see cref="IRaftGroup.AppliedIndex"/> advances when the task completes. An exception stops the group
    /// (<see cref="RaftStatus.Fault"/>).
    /// </summary>
    ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken);

    /// <summary>
    /// Reports a change of role, term, leader, members or fault, and must return quickly. Unlike the other calls, this one may overlap with
    /// <see cref="ApplyAsync"/>.
    /// </summary>
    void OnStatusChanged(RaftStatus status);

    /// <summary>Called before a leadership transfer, to briefly let work finish that would be lost with the leadership.</summary>
    /// <param name="canWait">Whether the transfer may be postponed.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>False to postpone the transfer, which is allowed only if <paramref name="canWait"/> is true.</returns>
    ValueTask<bool> PrepareLeadershipTransferAsync(bool canWait, CancellationToken cancellationToken) => new(true);

    /// <summary>
    /// Writes a consistent, durable snapshot of the applied state into <paramref name="directory"/>, which is absent or empty.
    /// </summary>
    /// <returns>The last index that the snapshot includes, which is at most <see cref="IRaftGroup.AppliedIndex"/>.</returns>
    ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken);

    /// <summary>Converts snapshots between unlike storage engines. Null if the snapshot's files are the same on every node.</summary>
    Snapshots.ISnapshotConverter? SnapshotConverter => null;

    /// <summary>
    /// The directory for the files of a new generation (R33). The caller fills and fsyncs it, and then records the generation in the log.
    /// </summary>
    string GetGenerationDirectory(long generation);

    /// <summary>
    /// Replaces the whole state with the complete, durable snapshot in the directory of <paramref name="generation"/>, and removes the
    /// other generations. Called between two <see cref="ApplyAsync"/> calls, after the node log has recorded the generation, which is the
    /// commit point of the installation.
    /// </summary>
    ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken);
}

/// <summary>The role of a replica in its group.</summary>
internal enum RaftRole
{
    /// <summary>The replica follows a leader, or knows of none.</summary>
    Follower,

    /// <summary>The replica is asking for votes.</summary>
    Candidate,

    /// <summary>
    /// The replica leads in <see cref="RaftStatus.Term"/>, but serves requests only after an entry of that term is applied (R10).
    /// </summary>
    Leader,

    /// <summary>The replica no longer takes part; see <see cref="RaftStatus.Fault"/>.</summary>
    Stopped,
}

/// <summary>An immutable view of what a replica knows about its group.</summary>
internal sealed record RaftStatus
{
    public required RaftRole Role { get; init; }

    public required Term Term { get; init; }

    /// <summary>The leader of <see cref="Term"/>, or null if none is known.</summary>
    public ReplicaId? Leader { get; init; }

    /// <summary>The members of the latest appended configuration, which may not be committed yet.</summary>
    public required IReadOnlyList<RaftMember> Members { get; init; }

    /// <summary>The error that stopped the replica (R35, or a broken invariant), or null while it is healthy.</summary>
    public Exception? Fault { get; init; }

    public bool IsLeader => Role == RaftRole.Leader;
}

/// <summary>A member of a group: a replica and the node that hosts it.</summary>
internal readonly record struct RaftMember(ReplicaId Replica, string NodeId)
{
    /// <summary>Returns the first member that matches, or null.</summary>
    public static RaftMember? Find<T>(IReadOnlyList<RaftMember> members, T wanted, Func<RaftMember, T, bool> matches)
    {
        for (int i = 0; i < members.Count; i++)
        {
            if (matches(members[i], wanted))
                return members[i];
        }

        return null;
    }
}

/// <summary>The kind of a Raft log entry.</summary>
internal enum RaftEntryKind : byte
{
    None = 0,

    /// <summary>A new leader's first entry, which has no payload.</summary>
    NoOp = 1,

    /// <summary>A command passed to <see cref="IRaftGroup.TryPropose"/>.</summary>
    Command = 2,

    /// <summary>A membership change, whose payload is a <see cref="RaftConfiguration"/>.</summary>
    Configuration = 3,
}

/// <summary>A committed log entry, whose payload is valid until the task of the call that delivers it completes.</summary>
internal readonly record struct CommittedEntry(LogIndex Index, Term Term, RaftEntryKind Kind, ReadOnlyMemory<byte> Payload);
