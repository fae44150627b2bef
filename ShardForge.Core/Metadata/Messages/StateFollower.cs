namespace ShardForge.Metadata.Messages;

/// <summary>Follows the cluster's state on a node that has no replica of the metadata group, or one that is cut off: asks the group's
/// members for news.</summary>
/// <remarks>Each question is held by the other side until there is a newer state (a long poll), so news come at once and cost little while
/// there is none.</remarks>
/// <param name="options">The node's.</param>
/// <param name="known">Where the state stands.</param>
/// <param name="client">Asks others.</param>
/// <param name="publish">Takes in a newer state.</param>
/// <param name="stop">The end of the node.</param>
internal sealed class StateFollower(MetadataOptions options, KnownClusterState known, MetadataClient client, Action<ClusterState> publish,
    CancellationToken stop)
{
    private static readonly TimeSpan s_waitMax = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(4);

    /// <summary>Whether this node's own replica brings the news: it is a member, and knows its leader.</summary>
    private bool IsFed => client.Replica is { LeaderNode: not null, IsMember: true };

    public async Task RunAsync()
    {
        int rotation = 0;
        int failures = 0;
        while (true)
        {
            ClusterState state = known.State;
            if (IsFed || options.Link is null)
            {
                await known.WaitForNewsAsync(state.Version, s_waitMax).ConfigureAwait(false);
                continue;
            }

            string target = state.MetadataGroup.Replicas[rotation % state.MetadataGroup.Replicas.Count].NodeId;
            if (string.Equals(target, options.NodeId, StringComparison.Ordinal))
            {
                rotation++;
                await Task.Delay(MetadataClient.Backoff.First, stop).ConfigureAwait(false);
                continue;
            }

            if (await client.AskAsync(target, new StateRequest(state.Version, s_waitMax), s_timeout,
                stop).ConfigureAwait(false) is StateAnswer answer)
            {
                failures = 0;
                if (answer.State is { } newer && newer.ClusterId == state.ClusterId)
                    publish(newer);
            }
            else
            {
                rotation++;
                await MetadataClient.Backoff.WaitAsync(++failures, TimeProvider.System, stop).ConfigureAwait(false);
            }
        }
    }
}
