using ShardForge.Common;

namespace ShardForge.Metadata.Messages;

/// <summary>
/// Polls the metadata group's members for newer cluster states, on a node that has no metadata replica or whose replica knows no leader.
/// </summary>
/// <remarks>
/// Each request is a long poll, so changes arrive at once and an idle cluster costs little. A poll without news moves on to the next
/// member, because the one that was asked may have left the group, and be waiting for this node in turn. After a failed poll, one of
/// the other nodes is asked, because all known members may have been replaced while this node was away.
/// <para>A large cluster has both a larger state and more changes at once. So its nodes rest after one, and get the next together.</para>
/// </remarks>
/// <param name="options">The node's options.</param>
/// <param name="known">The latest known state.</param>
/// <param name="client">Sends the requests.</param>
/// <param name="publish">Adopts a newer state.</param>
/// <param name="stop">Cancelled when the node stops.</param>
internal sealed class StateFollower(MetadataOptions options, KnownClusterState known, MetadataClient client, Action<ClusterState> publish,
    CancellationToken stop)
{
    private const int NodesWithoutRest = 8;

    private static readonly TimeSpan s_restPerNode = TimeSpan.FromMilliseconds(3);
    private static readonly TimeSpan s_waitMax = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(4);

    /// <summary>Whether the local replica receives the changes itself, because it is a member and knows its leader.</summary>
    private bool IsFed => client.Replica is { LeaderNode: not null, IsMember: true };

    public async Task RunAsync()
    {
        int rotation = 0;
        int failures = 0;
        long othersAsked = 0;
        while (true)
        {
            ClusterState state = known.State;
            if (IsFed || options.Link is null)
            {
                await known.NextRoundAsync(state.Version, s_waitMax).ConfigureAwait(false);
                continue;
            }

            string target = state.MetadataGroup.Replicas[rotation % state.MetadataGroup.Replicas.Count].NodeId;
            if (string.Equals(target, options.NodeId, StringComparison.Ordinal))
            {
                rotation++;
                await Task.Delay(MetadataClient.Backoff.First, stop).ConfigureAwait(false);
                continue;
            }

            // The answer to a request from the event loop wakes no pool thread.
            if (EventLoop.Main is not null && !EventLoop.IsOwnThread)
                await Task.Delay(TimeSpan.FromMilliseconds(1), LoopTime.Exact(TimeProvider.System), stop).ConfigureAwait(false);
            bool hasAnswered = await PollAsync(target, state, s_waitMax).ConfigureAwait(false);
            if (!hasAnswered || known.State.Version == state.Version)
                rotation++;
            else if (state.MemberCount > NodesWithoutRest)
                await Task.Delay(s_restPerNode * (state.MemberCount - NodesWithoutRest), stop).ConfigureAwait(false);
            failures = hasAnswered ? 0 : failures + 1;
            if (hasAnswered)
                continue;

            NodeInfo[] others = [.. state.NodesExcept(options.NodeId)
                .Where(node => state.MetadataGroup.ReplicaOn(node.NodeId) is null && options.Link.IsConnected(node.NodeId))];
            if (others.Length > 0)
                await PollAsync(others[othersAsked++ % others.Length].NodeId, state, TimeSpan.Zero).ConfigureAwait(false);
            await MetadataClient.Backoff.WaitAsync(failures, TimeProvider.System, stop).ConfigureAwait(false);
        }
    }

    /// <summary>Adopts a node's state if it is newer. Returns whether the node has answered.</summary>
    private async Task<bool> PollAsync(string target, ClusterState state, TimeSpan waitMax)
    {
        StateRequest request = new(state.Version, waitMax);
        MetadataMessage? answer = await client.AskAsync(target, request, s_timeout, stop).ConfigureAwait(false);
        if (answer is StateAnswer { State: { } newer } && newer.ClusterId == state.ClusterId)
            publish(newer);
        return answer is StateAnswer;
    }
}
