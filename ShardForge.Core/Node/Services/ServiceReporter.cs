using ShardForge.Admin;
using ShardForge.Metadata;

namespace ShardForge.Node.Services;

/// <summary>Sends this process's <see cref="ServiceReport"/> to all other nodes when it changes, and before it expires.</summary>
internal sealed class ServiceReporter(NodeCore core)
{
    private const int QuietRoundsMax = 2;

    private static readonly TimeSpan s_askLimit = TimeSpan.FromSeconds(1);

    private ServiceState[] _sent = [];
    private int _quietRounds;

    /// <summary>Runs one round. The node's monitor calls this every second.</summary>
    public Task TellAsync(ClusterState state)
    {
        ServiceState[] services = core.Services.Report(core.IsReachable);
        bool isSame = services.Select(EssenceOf).SequenceEqual(_sent.Select(EssenceOf));
        if (isSame && (services.Length == 0 || ++_quietRounds < QuietRoundsMax))
            return Task.CompletedTask;
        (_sent, _quietRounds) = (services, 0);
        byte[] report = AdminPeers.Encode(new ServiceReport(core.Services.NodeId, services));
        return Task.WhenAll(state.NodesExcept(core.NodeId).Concat(core.Metadata.ClientNodes.Nodes)
            .Where(node => !core.IsThisNode(node.NodeId) && core.Network.IsConnected(node.NodeId))
            .Select(node => AdminPeers.AskAsync(core.Network, node.NodeId, report, s_askLimit, core.Stopping)));

        static ServiceState EssenceOf(ServiceState it) => it with { RunsFor = it.RunsFor * 0, SinceLastError = default };
    }
}
