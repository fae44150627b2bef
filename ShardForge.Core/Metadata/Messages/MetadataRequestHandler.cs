using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Timestamps;

namespace ShardForge.Metadata.Messages;

/// <summary>Answers what other nodes ask of the metadata group: timestamps, the cluster's state, and commands.</summary>
/// <remarks>
/// A link can be broken in one direction only: a node that asks here may not reach the leader while this one does. So a request for which
/// this node does not lead is passed on to the leader, once; a request that was passed on is not passed on again.
/// <para>Threads: safe for concurrent use.</para></remarks>
internal sealed class MetadataRequestHandler(
    MetadataOptions options, KnownClusterState known, MetadataClient client, ForwardedSnapshots forwarded, TimestampClient timestamps,
    CancellationToken stop)
{
    /// <summary>Longest time that a question for the state is held until there is a newer one.</summary>
    private static readonly TimeSpan s_stateWaitMax = TimeSpan.FromSeconds(5);

    private const int TimestampsPerRequestMax = 65_536;

    /// <summary>Answers a request of <see cref="Network.PeerService.Metadata"/>.</summary>
    /// <exception cref="InvalidDataException">The request cannot be understood.</exception>
    public async ValueTask<byte[]> HandleAsync(string from, ReadOnlyMemory<byte> request, CancellationToken cancellationToken)
    {
        MetadataMessage answer = MetadataMessage.DecodeRequest(request.Span) switch
        {
            TimestampsRequest question => await AnswerAsync(from, question, cancellationToken).ConfigureAwait(false),
            StateRequest question => await AnswerAsync(question, cancellationToken).ConfigureAwait(false),
            ProposeRequest question => await AnswerAsync(from, question, cancellationToken).ConfigureAwait(false),
            _ => new NotKnownAnswer(),
        };
        return answer.Encode();
    }

    private async ValueTask<MetadataMessage> AnswerAsync(string from, TimestampsRequest request, CancellationToken cancellationToken)
    {
        if (request.Count is < 1 or > TimestampsPerRequestMax)
            throw new InvalidDataException(
                $"{from} asks for {request.Count:N0} timestamps; 1 to {TimestampsPerRequestMax:N0} are allowed.");
        if (client.Replica is not { } replica)
            return new NotLeaderAnswer(null);
        Timestamp? first = await MetadataClient.AskOracleHereAsync(
            replica, from, request.Count, request.OldestOpenSnapshot, request.IsForwarded, cancellationToken).ConfigureAwait(false);
        if (first is { } timestamp)
            return new TimestampsAnswer(timestamp);
        if (!request.IsForwarded && replica.LeaderNode is { } leader && MayPassOn(from, leader))
        {
            if (!request.OldestOpenSnapshot.IsZero)
                forwarded.Note(from, request.OldestOpenSnapshot);
            TimestampsRequest passedOn =
                request with { IsForwarded = true, OldestOpenSnapshot = forwarded.With(timestamps.OldestOpenSnapshot()) };
            if (await client.AskAsync(leader, passedOn, MetadataClient.AttemptTimeout / 2,
                cancellationToken).ConfigureAwait(false) is TimestampsAnswer answer)
            {
                // A node that knew no timestamp yet has no snapshot below its first one.
                if (request.OldestOpenSnapshot.IsZero)
                    forwarded.Note(from, answer.First);
                return answer;
            }
        }

        return new NotLeaderAnswer(replica.LeaderNode);
    }

    private async ValueTask<MetadataMessage> AnswerAsync(StateRequest request, CancellationToken cancellationToken)
    {
        using CancellationTokenSource bound = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, stop);
        bound.CancelAfter(request.WaitMax < s_stateWaitMax ? request.WaitMax : s_stateWaitMax);
        try
        {
            return new StateAnswer(
                await known.WaitForAsync(state => state.Version > request.KnownVersion, bound.Token).ConfigureAwait(false));
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return new StateAnswer(null);
        }
    }

    private async ValueTask<MetadataMessage> AnswerAsync(string from, ProposeRequest request, CancellationToken cancellationToken)
    {
        if (client.Replica is not { } replica)
            return new NotLeaderAnswer(null);
        // The leader looks as well: the node that let the other one in may not be linked to the one that would be replaced (R38).
        if (request.Command is ReplaceNodeCommand replace && client.IsInUse(replace))
            return new AppliedAnswer(MetadataOutcome.OtherInstance);
        ProposalResult result = await MetadataClient.ProposeHereAsync(replica, request.Command, cancellationToken).ConfigureAwait(false);
        if (result.Status == ProposalStatus.NotApplied && !request.IsForwarded && replica.LeaderNode is { } leader
            && MayPassOn(from, leader))
        {
            return await client.AskAsync(leader, request with { IsForwarded = true }, MetadataClient.AttemptTimeout / 2,
                cancellationToken).ConfigureAwait(false)
                ?? new OutcomeUnknownAnswer();
        }

        return result.Status switch
        {
            ProposalStatus.Applied => new AppliedAnswer(result.Outcome),
            ProposalStatus.NotApplied => new NotLeaderAnswer(replica.LeaderNode),
            _ => new OutcomeUnknownAnswer(),
        };
    }

    private bool MayPassOn(string from, string leader) =>
        !string.Equals(leader, options.NodeId, StringComparison.Ordinal) && !string.Equals(leader, from, StringComparison.Ordinal);
}
