using System.Net;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>Tells the cluster this node's list of storage nodes (R136), and reports listed nodes that are not in the cluster.</summary>
internal sealed class StorageListWatch(NodeCore core)
{
    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(2);

    /// <summary>The listed nodes at whose address no member is connected.</summary>
    private IEnumerable<ListedNode> Missing => core.Config.Role.List.Where(listed => listed != core.Config.Role.Own
        && !core.Metadata.State.Nodes.Any(node => !node.IsRemoved && core.IsReachable(node.NodeId)
            && (node.Listing.Name == listed.Name || node.Address == EndPointText.Format(listed.Address))));

    /// <summary>The addresses in <c>Join</c> that may be a removed node's. Nobody dials it, so it may found a cluster again.</summary>
    private IEnumerable<EndPoint> Abandoned => core.Config.Join.Where(address => core.Metadata.State.Nodes is var nodes
        && nodes.Any(static node => node.IsRemoved) && nodes.All(node => node.IsRemoved || node.Address != EndPointText.Format(address)));

    public async Task RunAsync()
    {
        try
        {
            await Task.WhenAll(PublishAsync(), ProbeAsync()).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (core.Stopping.IsCancellationRequested)
        {
            // The node stops.
        }
    }

    public IEnumerable<HealthProblem> FindProblems()
    {
        foreach (HealthProblem problem in Abandoned.Select(address => FindOtherCluster("Join", address)).OfType<HealthProblem>())
            yield return problem;
        foreach (ListedNode listed in Missing)
        {
            if (FindOtherCluster("StorageNodes", listed.Address) is { } problem)
            {
                yield return problem;
            }
            else if (core.Metadata.State.Nodes.All(node => node.IsRemoved || node.Address != EndPointText.Format(listed.Address)))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.NodeGone, listed.Name,
                    $"StorageNodes of node {core.NodeId} names {listed}, which has not joined the cluster.",
                    "Start it, or take it out of the list.");
            }
        }
    }

    private HealthProblem? FindOtherCluster(string setting, EndPoint address) =>
        core.Network.FailureAt(address) is not PeerRefusedException { Code: RefusalCode.WrongCluster } refusal ? null
        : HealthProblem.Degraded(HealthProblemKinds.OtherCluster, core.NodeId,
            $"{setting} of node {core.NodeId} names {EndPointText.Format(address)}, which belongs to another cluster: {refusal.Text}. "
            + "Neither cluster was changed.", "Correct the list, or move away the data directories of the cluster that you do not want.");

    private async Task PublishAsync()
    {
        (MetadataService metadata, NodeRole role) = (core.Metadata, core.Config.Role);
        ListNodesCommand command = new(core.NodeId, core.Directory.Identity.InstanceId, (ulong)core.Directory.Identity.OpenCount,
            role.Own?.Name ?? "", string.Join(',', role.List.Select(static node => node.Name).Order(StringComparer.Ordinal)));

        // A state that has this run also has everything that earlier runs have recorded.
        ClusterState registered = await metadata.WaitForAsync(
            state => state.FindNode(core.NodeId)?.OpenCounter == command.OpenCounter, core.Stopping).ConfigureAwait(false);
        if (registered.FindNode(core.NodeId)!.Listing is var before && command.After(before) == before)
            return;
        while (metadata.KnownFeatureLevel < FeatureLevels.Deployments
            || !await metadata.RaiseFeatureLevelAsync(FeatureLevels.Deployments, core.Stopping).ConfigureAwait(false))
            await Task.Delay(s_pause, core.Stopping).ConfigureAwait(false);
        await metadata.ProposeAsync(command, core.Stopping).ConfigureAwait(false);
    }

    private async Task ProbeAsync()
    {
        while (core.Config.Role.List.Count > 0 || core.Config.Join.Count > 0)
        {
            await Task.Delay(s_pause, core.Stopping).ConfigureAwait(false);

            // The network remembers why an address has failed.
            await Task.WhenAll(Missing.Select(static listed => listed.Address).Concat(Abandoned)
                .Select(Task (address) => core.Network.ProbeAsync(address, s_pause, core.Stopping).AsTask()))
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
