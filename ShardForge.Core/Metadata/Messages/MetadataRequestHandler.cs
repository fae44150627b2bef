using System.Diagnostics;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Timestamps;

namespace ShardForge.Metadata.Messages;

/// <summary>Handles other nodes' requests for timestamps, the cluster state, and metadata commands.</summary>
/// <remarks>
/// In an asymmetric network partition, the requesting node may not reach the leader although this node does. A non-leader therefore
/// forwards a request to the leader, unless it was forwarded already.
/// <para>The class is thread-safe.</para>
/// </remarks>
internal sealed class MetadataRequestHandler(
    MetadataOptions options, KnownClusterState known, MetadataClient client, ForwardedSnapshots forwarded, TimestampClient timestamps)
{
    /// <summary>The longest time for which a state request (a long poll) waits for a newer state.</summary>
    private static readonly TimeSpan s_stateWaitMax = TimeSpan.FromSeconds(5);

    private const int TimestampsPerRequestMax = 65_536;

    private readonly OraclePace _pace = new(Environment.ProcessorCount);
    private volatile Tuple<ClusterState, byte[]>? _lastState;

    /// <summary>Handles a request of <see cref="Network.PeerService.Metadata"/>.</summary>
    /// <exception cref="InvalidDataException">The request is malformed.</exception>
    public async ValueTask<byte[]> HandleAsync(string from, ReadOnlyMemory<byte> request, CancellationToken cancellationToken)
    {
        MetadataMessage answer = MetadataMessage.DecodeRequest(request.Span) switch
        {
            TimestampsRequest question => await AnswerAsync(from, question, cancellationToken).ConfigureAwait(false),
            StateRequest question => await AnswerAsync(question, cancellationToken).ConfigureAwait(false),
            ProposeRequest question => await AnswerAsync(from, question, cancellationToken).ConfigureAwait(false),
            _ => new NotKnownAnswer(),
        };
        if (answer is not StateAnswer { State: { } state })
            return answer.Encode();

        // All nodes that wait for a new state get it at once, so it is encoded for the first.
        return (_lastState is { } last && ReferenceEquals(last.Item1, state) ? last : _lastState = new(state, answer.Encode())).Item2;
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
        {
            return new TimestampsAnswer(timestamp)
            {
                Leases = replica.Leases.Version > request.KnownLeases ? replica.Leases : null,
                PauseMilliseconds = known.Current is { } state ? _pace.Book(Stopwatch.GetElapsedTime(0), state.MemberCount) : 0,
            };
        }

        if (!request.IsForwarded && replica.LeaderNode is { } leader && MayForward(from, leader))
        {
            if (!request.OldestOpenSnapshot.IsZero)
                forwarded.Note(from, request.OldestOpenSnapshot);
            TimestampsRequest passedOn =
                request with { IsForwarded = true, OldestOpenSnapshot = forwarded.With(timestamps.OldestOpenSnapshot()) };
            if (await client.AskAsync(leader, passedOn, MetadataClient.AttemptTimeout / 2,
                cancellationToken).ConfigureAwait(false) is TimestampsAnswer answer)
            {
                // A node that had no timestamp yet can have no snapshot below its first one.
                if (request.OldestOpenSnapshot.IsZero)
                    forwarded.Note(from, answer.First);
                return answer;
            }
        }

        return new NotLeaderAnswer(replica.LeaderNode);
    }

    private async ValueTask<MetadataMessage> AnswerAsync(StateRequest request, CancellationToken cancellationToken)
    {
        await known.NextRoundAsync(request.KnownVersion, request.WaitMax < s_stateWaitMax ? request.WaitMax : s_stateWaitMax)
            .WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
        return new StateAnswer(known.Current is { } state && state.Version > request.KnownVersion ? state : null);
    }

    private async ValueTask<MetadataMessage> AnswerAsync(string from, ProposeRequest request, CancellationToken cancellationToken)
    {
        if (client.Replica is not { } replica)
            return new NotLeaderAnswer(null);
        // The leader checks this too, because the node that admitted the newcomer may not be connected to the node being replaced (R38).
        if (request.Command is ReplaceNodeCommand replace && client.IsInUse(replace))
            return new AppliedAnswer(MetadataOutcome.OtherInstance);

        // The proposer may be a client node, which has no connection with the other client nodes (R42).
        if (request.Command is RaiseFeatureLevelCommand raise && options.Link?.HasClientBelow(raise.FeatureLevel) == true)
            return new AppliedAnswer(MetadataOutcome.LevelNotKnown);

        ProposalResult result = await MetadataClient.ProposeHereAsync(replica, request.Command, cancellationToken).ConfigureAwait(false);
        if (result.Status == ProposalStatus.NotApplied && !request.IsForwarded && replica.LeaderNode is { } leader
            && MayForward(from, leader))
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

    private bool MayForward(string from, string leader) =>
        !string.Equals(leader, options.NodeId, StringComparison.Ordinal) && !string.Equals(leader, from, StringComparison.Ordinal);
}
