using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Consensus.Members;

/// <summary>
/// A group member to which the local replica sends requests. Its replication progress is in a <see cref="Follower"/>, which is new for each
/// leadership.
/// </summary>
/// <param name="group">The local replica.</param>
/// <param name="member">The member's replica id and node.</param>
/// <param name="ordinal">The member's index in each <see cref="RaftLeadership"/>, or <see cref="LocalOrdinal"/> or
/// <see cref="GuestOrdinal"/>.</param>
internal sealed class RaftPeer(RaftGroup group, RaftMember member, int ordinal)
{
    /// <summary>The ordinal of the local replica.</summary>
    public const int LocalOrdinal = -1;

    /// <summary>
    /// The ordinal of a non-member that is registered only while its vote request is handled (see <see cref="GroupMembers"/>). Such a guest
    /// is never contacted, so it cannot contribute to a majority.
    /// </summary>
    public const int GuestOrdinal = -2;

    public RaftMember Member { get; } = member;

    public int Ordinal { get; } = ordinal;

    public bool IsRemote => Ordinal != LocalOrdinal;

    public bool IsGuest => Ordinal == GuestOrdinal;

    /// <summary>Creates the header of a message to this member.</summary>
    public RaftHeader Header(RaftMessageKind kind, Term term) => new()
    {
        Kind = kind,
        Shard = group.Shard,
        Sender = group.LocalReplica,
        Target = Member.Replica,
        Term = term,
    };

    /// <summary>Sends a request, taking ownership of its buffer, and waits for the response.</summary>
    /// <exception cref="ReplicaUnavailableException">No response arrived.</exception>
    public async ValueTask<PeerBuffer> RequestAsync(PeerBuffer message, bool bulk, TimeSpan limit, CancellationToken cancellationToken)
    {
        if (IsGuest)
        {
            message.Dispose();
            throw new ReplicaUnavailableException($"{this} is not a member of the group.");
        }

        try
        {
            return await group.Link.RequestAsync(Member.NodeId, message, bulk, limit, cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            throw;
        }
        catch (Exception error)
        {
            throw new ReplicaUnavailableException($"{this}: {error.Message}", error);
        }
    }

    /// <summary>Parses and validates a response. A newer term in it ends this replica's leadership.</summary>
    /// <exception cref="ReplicaUnavailableException">The request was not handled, or the body is shorter than
    /// <paramref name="bodyBytes"/>.</exception>
    public RaftAnswer Read(PeerBuffer reply, RaftMessageKind kind, int bodyBytes)
    {
        RaftAnswer answer;
        try
        {
            answer = RaftMessage.ReadAnswer(reply.Memory, kind);
        }
        catch (InvalidDataException error)
        {
            throw new ReplicaUnavailableException($"{this}: {error.Message}", error);
        }

        if (answer.Code != RaftAnswerCode.Ok)
            throw new ReplicaUnavailableException($"{this} answers: {answer.Code}.");
        if (answer.Body.Length < bodyBytes)
            throw new ReplicaUnavailableException($"{this} answers a {kind} with {answer.Body.Length} of {bodyBytes} bytes.");
        group.Leader.OnAnsweredIn(answer.Term);
        return answer;
    }

    public override string ToString() => $"Replica {Member.Replica} on {Member.NodeId}";
}
