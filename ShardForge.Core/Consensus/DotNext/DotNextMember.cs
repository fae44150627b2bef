using System.Net;
using DotNext.IO;
using DotNext.Net;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;

namespace ShardForge.Consensus.OnDotNext;

/// <summary>Presents a group member to DotNext, and forwards DotNext's requests to the components that talk to that member.</summary>
/// <remarks>
/// DotNext tolerates only <see cref="MemberUnavailableException"/> and, for its own token, <see cref="OperationCanceledException"/>. Any
/// other exception during a vote stops the group permanently. DotNext asks the local member for its vote too.
/// </remarks>
internal sealed class DotNextMember(RaftGroup group, RaftPeer peer) : IRaftClusterMember, IDisposable
{
    private readonly RaftGroup _group = group;
    private readonly ReplicaEndPoint _endPoint = new(peer.Member);
    private readonly ClusterMemberId _id = DotNextMemberId.FromReplica(peer.Member.Replica);
    private IRaftClusterMember.ReplicationState _state;

    public RaftPeer Peer { get; } = peer;

    public bool IsRemote => Peer.IsRemote;

    ClusterMemberId IClusterMember.Id => _id;

    EndPoint IPeer.EndPoint => _endPoint;

    bool IClusterMember.IsLeader => _group.Status.Leader == Peer.Member.Replica;

    ClusterMemberStatus IClusterMember.Status => ClusterMemberStatus.Unknown;

    ref IRaftClusterMember.ReplicationState IRaftClusterMember.State => ref _state;

    event Action<ClusterMemberStatusChangedEventArgs> IClusterMember.MemberStatusChanged
    {
        add { }
        remove { }
    }

    public async Task<Result<bool>> VoteAsync(long term, long lastLogIndex, long lastLogTerm, CancellationToken token)
    {
        (Term answered, PreVoteAnswer answer) = await _group.Votes.AskAsync(
            Peer, RaftMessageKind.Vote, new Term(term), lastLogIndex, lastLogTerm, token).ConfigureAwait(false);
        return new Result<bool> { Term = answered.Value, Value = answer == PreVoteAnswer.Granted };
    }

    public async Task<Result<PreVoteResult>> PreVoteAsync(long term, long lastLogIndex, long lastLogTerm, CancellationToken token)
    {
        (Term answered, PreVoteAnswer answer) = await _group.Votes.AskAsync(
            Peer, RaftMessageKind.PreVote, new Term(term), lastLogIndex, lastLogTerm, token).ConfigureAwait(false);
        return new Result<PreVoteResult> { Term = answered.Value, Value = (PreVoteResult)answer };
    }

    /// <summary>Sends this member its append of a replication round.</summary>
    public Task<Result<ReplicationStatus>> AppendEntriesAsync<TEntry, TList>(
        long term, TList entries, long prevLogIndex, long prevLogTerm, long commitIndex, CancellationToken token)
        where TEntry : IRaftLogEntry
        where TList : IReadOnlyList<TEntry>
    {
        // DotNext calls this in every round while the node is down, so fail cheaply: no log read, no message, and only one throw.
        if (_group.Link.IsDown(Peer.Member.NodeId))
            return Task.FromException<Result<ReplicationStatus>>(new MemberUnavailableException(this, "There is no link to its node."));
        return entries is DotNextEntryList list
            ? AppendAsync(new Term(term), list.Range, new LogIndex(prevLogIndex), new Term(prevLogTerm), token)
            : Task.FromException<Result<ReplicationStatus>>(
                new MemberUnavailableException(this, $"Unexpected entry list type {typeof(TList)}."));
    }

    /// <summary>Unused: snapshots are sent outside the rounds, and the log never offers DotNext one.</summary>
    public Task<Result<HeartbeatResult>> InstallSnapshotAsync(
        long term, IRaftLogEntry snapshot, long snapshotIndex, IDataTransferObject configuration, long configurationVersion,
        CancellationToken token) =>
        Task.FromException<Result<HeartbeatResult>>(new MemberUnavailableException(this, "A round sends no snapshot."));

    /// <summary>Unused: follower reads ask the leader's replica above the consensus layer, which checks its lease (R08).</summary>
    public Task<long?> SynchronizeAsync(long commitIndex, CancellationToken token) => Task.FromResult<long?>(null);

    /// <summary>Unused: leadership transfer has its own message.</summary>
    public Task<bool> ResignAsync(CancellationToken token) => Task.FromResult(false);

    public ValueTask<IReadOnlyDictionary<string, string>> GetMetadataAsync(bool refresh = false, CancellationToken token = default) =>
        new(new Dictionary<string, string>());

    /// <summary>Does nothing, because every request carries the token of the Raft role that sent it.</summary>
    public ValueTask CancelPendingRequestsAsync() => ValueTask.CompletedTask;

    public void Dispose() { }

    public override string ToString() => _endPoint.ToString();

    private async Task<Result<ReplicationStatus>> AppendAsync(
        Term term, EntryRange entries, LogIndex previous, Term previousTerm, CancellationToken token)
    {
        try
        {
            AppendOutcome outcome = await _group.Rounds.SendAsync(Peer, term, entries, previous, previousTerm, token).ConfigureAwait(false);
            return new Result<ReplicationStatus>
            {
                Term = outcome.Term.Value,
                Value = new ReplicationStatus { Result = (HeartbeatResult)outcome.Result, LastIndex = outcome.Last.Value },
            };
        }
        catch (ReplicaUnavailableException error)
        {
            throw new MemberUnavailableException(this, error.Message, error);
        }
    }

    private sealed class ReplicaEndPoint(RaftMember member) : EndPoint
    {
        public override string ToString() => $"{member.Replica}@{member.NodeId}";
    }
}
