using System.Buffers.Binary;
using System.Diagnostics;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Consensus.Elections;

/// <summary>Sends and answers vote requests. A vote depends on the terms, the logs, and the voter's lease promise.</summary>
/// <remarks>
/// Each election starts with a pre-vote round, which changes no state, so a replica that would lose does not raise its term. DotNext
/// decides who wins.
/// </remarks>
internal sealed class Votes(RaftGroup group)
{
    private static readonly Task<bool> s_admitted = Task.FromResult(true);

    private readonly Lock _gate = new();
    private ElectionRound? _round;          // this replica's latest round; guarded by the lock
    private Task<bool> _admission = s_admitted;     // of that round

    /// <summary>Requests the vote of a member, which may be this replica. A missing response counts as a refusal.</summary>
    /// <remarks>A missing response throws nothing, because exceptions would dominate the CPU when many groups have no leader.</remarks>
    /// <param name="peer">The member to ask.</param>
    /// <param name="kind">Whether this is a vote or a pre-vote.</param>
    /// <param name="term">The term to send.</param>
    /// <param name="lastIndex">The index of this replica's last entry.</param>
    /// <param name="lastTerm">The term of that entry.</param>
    /// <param name="cancellationToken">Cancelled when the election ends.</param>
    public async ValueTask<(Term Term, PreVoteAnswer Answer)> AskAsync(
        RaftPeer peer, RaftMessageKind kind, Term term, long lastIndex, long lastTerm, CancellationToken cancellationToken)
    {
        (ElectionRound round, Task<bool> admission) = JoinRound(kind, term, peer, cancellationToken);
        if (!await admission.ConfigureAwait(false))
            return default;
        if (!peer.IsRemote)
        {
            // The term is already raised, so any append that is accepted later comes from an even newer leader.
            bool mayStand = !group.Candidacy.HasPromised(Stopwatch.GetTimestamp());
            Report(round, mayStand);
            return (term, mayStand ? PreVoteAnswer.Granted : PreVoteAnswer.Refused);
        }

        // Send nothing if this replica is not a member, has not switched to its latest configuration, or has a full disk. Guests are never
        // asked.
        if (!group.Members.MayCampaign || peer.IsGuest || (kind == RaftMessageKind.PreVote && !group.Log.Stored.HasRoomForElections))
        {
            Report(round, isGranted: false);
            return default;
        }

        bool isGranted = false;
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, round.Decided);
        try
        {
            PeerBuffer message = RaftMessage.Create(peer.Header(kind, term), 16);
            RaftMessage.Write(message, lastIndex);
            RaftMessage.Write(message, lastTerm);
            // A vote that does not arrive within the minimum election timeout counts as refused.
            Task<PeerBuffer> asking = group.Link.RequestAsync(
                peer.Member.NodeId, message, bulk: false, group.Node.ElectionTimeoutMin, limit.Token).AsTask();
            await ((Task)asking).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!asking.IsCompletedSuccessfully)
            {
                _ = asking.Exception;
                cancellationToken.ThrowIfCancellationRequested();
                return default;
            }

            using PeerBuffer reply = await asking.ConfigureAwait(false);
            if (!RaftMessage.TryReadAnswer(reply.Memory, kind, out RaftAnswer answer) || answer.Code != RaftAnswerCode.Ok
                || answer.Body.IsEmpty)
                return default;
            PreVoteAnswer result = (PreVoteAnswer)answer.Body.Span[0];
            isGranted = result == PreVoteAnswer.Granted;
            return (answer.Term, result);
        }
        finally
        {
            Report(round, isGranted);
        }
    }

    /// <summary>Handles a candidate's vote request.</summary>
    public async ValueTask<PeerBuffer> OnVoteAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        (LogIndex lastIndex, Term lastTerm) = ReadLast(body);
        long askedAt = Stopwatch.GetTimestamp();
        if (!group.Candidacy.MayVote() || group.Candidacy.HasPromised(askedAt))
            return RaftMessage.Answer(RaftMessageKind.Vote, group.Log.Stored.Term, 0);
        (Term term, bool isGranted) = await group.Members.AskAsMemberAsync(
            header.Sender, () => group.Election.OnVoteAsync(header.Sender, header.Term, lastIndex, lastTerm, cancellationToken),
            cancellationToken).ConfigureAwait(false);
        return RaftMessage.Answer(RaftMessageKind.Vote, term, isGranted && !group.Candidacy.HasPromised(askedAt) ? (byte)1 : (byte)0);
    }

    /// <summary>Handles a pre-vote request.</summary>
    public async ValueTask<PeerBuffer> OnPreVoteAsync(RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        (LogIndex lastIndex, Term lastTerm) = ReadLast(body);
        if (!group.Candidacy.MayVote() || group.Candidacy.HasPromised(Stopwatch.GetTimestamp()))
            return RaftMessage.Answer(RaftMessageKind.PreVote, group.Log.Stored.Term, (byte)PreVoteAnswer.Refused);
        (Term term, PreVoteAnswer answer) = await group.Members.AskAsMemberAsync(
            header.Sender, () => group.Election.OnPreVoteAsync(header.Sender, header.Term, lastIndex, lastTerm, cancellationToken),
            cancellationToken).ConfigureAwait(false);
        // A leader without a lease must not veto an election: either no majority hears it, or its disk hangs.
        bool isVain = answer == PreVoteAnswer.RefusedByLeader && !group.Leader.HasLease(term);
        return RaftMessage.Answer(RaftMessageKind.PreVote, term, (byte)(isVain ? PreVoteAnswer.Refused : answer));
    }

    private (ElectionRound Round, Task<bool> Admission) JoinRound(
        RaftMessageKind kind, Term term, RaftPeer member, CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            if (_round?.TryJoin(kind, term, member.Member.Replica) == true)
                return (_round, _admission);
            _round = new ElectionRound(kind, term, group.Members.View.Members.Count);
            _round.TryJoin(kind, term, member.Member.Replica);
            _admission = kind == RaftMessageKind.PreVote ? AdmitAsync(cancellationToken) : s_admitted;
            if (kind == RaftMessageKind.Vote)
                group.Candidacy.EndCampaign();
            return (_round, _admission);
        }
    }

    private async Task<bool> AdmitAsync(CancellationToken cancellationToken)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);       // leaves the lock
        group.Watch.OnTimerExpired();
        try
        {
            return await group.Admission.WaitAsync(group.Candidacy.OnAsksForVotes(), cancellationToken).ConfigureAwait(false);
        }
        catch (OutOfMemoryException)
        {
            return false;       // the timer expires again
        }
    }

    private void Report(ElectionRound round, bool isGranted)
    {
        round.Report(isGranted);
        if (round.IsLost && Volatile.Read(ref _round) == round)
            group.Admission.End();
    }

    private static (LogIndex Index, Term Term) ReadLast(ReadOnlyMemory<byte> body)
    {
        if (body.Length < 16)
            throw new InvalidDataException($"A vote request of {body.Length} bytes is too short; it needs 16.");
        long index = BinaryPrimitives.ReadInt64LittleEndian(body.Span), term = BinaryPrimitives.ReadInt64LittleEndian(body.Span[8..]);
        return (new LogIndex(index), new Term(term));
    }
}
