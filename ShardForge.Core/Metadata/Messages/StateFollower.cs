namespace ShardForge.Metadata.Messages;

/// <summary>
/// Polls the metadata group's members for newer cluster states, on a node that has no metadata replica or whose replica knows no leader.
/// </summary>
/// <remarks>
/// Each request is a long poll, so changes arrive at once and an idle cluster costs little. A poll without news moves on to the next
/// member, because the one that was asked may have left the group, and be waiting for this node in turn.
/// </remarks>
/// <param name="options">The node's options.</param>
/// <param name="known">The latest known state.</param>
/// <param name="client">Sends the requests.</param>
/// <param name="publish">Adopts a newer state.</param>
/// <param name="stop">Cancelled when the node stops.</param>
internal sealed class StateFollower(MetadataOptions options, KnownClusterState known, MetadataClient client, Action<ClusterState> publish,
    CancellationToken stop)
{
    private static readonly TimeSpan s_waitMax = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(4);

    /// <summary>Whether the local replica receives the changes itself, because it is a member and knows its leader.</summary>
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
                await known.WaitForNewerStateAsync(state.Version, s_waitMax).ConfigureAwait(false);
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
                else
                    rotation++;
            }
            else
            {
                rotation++;
                await MetadataClient.Backoff.WaitAsync(++failures, TimeProvider.System, stop).ConfigureAwait(false);
            }
        }
    }
}
