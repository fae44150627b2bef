using System.Net;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>Asks the nodes at some addresses for their cluster's state. It needs no link, so it also works for a non-member.</summary>
internal sealed class ClusterInquiry(MetadataOptions options)
{
    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(3);

    /// <summary>Returns the first state of the given cluster that arrives, or null if no node has answered with one.</summary>
    public async Task<ClusterState?> AskAnyAsync(IReadOnlyList<EndPoint> addresses, Guid clusterId, CancellationToken cancellationToken)
    {
        using CancellationTokenSource answered = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        ClusterState? first = null;
        await foreach (Task<ClusterState?> asked in
            Task.WhenEach(addresses.Select(address => AskAsync(address, answered.Token))).ConfigureAwait(false))
        {
            if (first is null && await asked.ConfigureAwait(false) is { } state && state.ClusterId == clusterId)
            {
                first = state;
                await answered.CancelAsync().ConfigureAwait(false);
            }
        }

        return first;
    }

    /// <summary>Keeps an empty node from joining while its list names nodes of different clusters (R135).</summary>
    /// <exception cref="ConfigurationException">Two of the nodes that answer belong to different clusters.</exception>
    public async Task RequireOneClusterAsync(IReadOnlyList<EndPoint> addresses, CancellationToken cancellationToken)
    {
        ClusterState?[] states =
            await Task.WhenAll(addresses.Select(address => AskAsync(address, cancellationToken))).ConfigureAwait(false);
        string[] clusters = [.. addresses.Zip(states).Where(static each => each.Second is not null)
            .DistinctBy(static each => each.Second!.ClusterId)
            .Select(static each => $"{EndPointText.Format(each.First)} is in cluster {each.Second!.ClusterId}")];
        if (clusters.Length > 1)
        {
            throw new ConfigurationException("StorageNodes", $"StorageNodes names different clusters: {string.Join(", and ", clusters)}. "
                + $"Node {options.NodeId} joins none of them. Correct the list, and restart the node.");
        }
    }

    /// <summary>Whether every one of the nodes answers that it has no data.</summary>
    public async Task<bool> AreAllEmptyAsync(IReadOnlyList<EndPoint> addresses, CancellationToken cancellationToken) =>
        (await Task.WhenAll(addresses.Select(address => AskForViewAsync(address, cancellationToken))).ConfigureAwait(false))
            .All(static view => view?.Standing == FormationStatus.Empty);

    private async Task<ClusterState?> AskAsync(EndPoint address, CancellationToken cancellationToken) =>
        (await AskForViewAsync(address, cancellationToken).ConfigureAwait(false))?.Record;

    private async Task<FormationView?> AskForViewAsync(EndPoint address, CancellationToken cancellationToken)
    {
        FormationView question = new()
        {
            ClusterName = options.ClusterName,
            NodeId = options.NodeId,
            InstanceId = options.InstanceId,
            OpenCounter = options.OpenCounter,
            SupportedFeatureLevel = options.SupportedFeatureLevel,
            Members = [],
            Standing = FormationStatus.Inquiring,
        };
        try
        {
            byte[] answer = await options.Link!.AskAddressAsync(address, question.Encode(), s_timeout, cancellationToken)
                .ConfigureAwait(false);

            // Join may have this node's own address.
            return FormationMessage.Decode(answer) is FormationView view && view.InstanceId != options.InstanceId ? view : null;
        }
        catch (Exception error) when (error is PeerUnavailableException or OverloadedException or InvalidDataException)
        {
            return null;
        }
    }
}
