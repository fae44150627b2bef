using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The command <c>recover</c>, which creates a new cluster from one stopped node's data after the majority (quorum) is permanently lost.
/// </summary>
internal static class RecoverCommand
{
    public static Command Create(ToolHost host)
    {
        Argument<string> target = new("target") { Description = "The data directory of the new cluster's first node: absent, or empty." };
        Option<string?> name = new("--cluster") { Description = "The cluster's name, as confirmation.", HelpName = "name" };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand command = new("recover",
            "The last resort after most nodes are permanently lost: creates a new cluster from a stopped node. First try the lost nodes, "
                + "or a backup.",
            "shardforge recover /var/lib/orders-new --dry-run --data /var/lib/orders",
            "shardforge recover /var/lib/orders-new --cluster orders --data /var/lib/orders")
        {
            target, name, dryRun,
        };
        return host.RunOn(command, async (session, source, token) =>
        {
            StoppedNodeOverview node = await source.Directory.InspectAsync(token);
            await source.WarnAsync(session, token);
            if (node.Replicas.Sum(static replica => replica.Locks) is > 0 and var locks)
                await session.TellAsync(
                    $"{locks:N0} keys are locked by transactions that may have been committed: their last change is lost.");
            string path = Path.GetFullPath(session.Get(target));
            if (Directory.Exists(path) && Directory.EnumerateFileSystemEntries(path).Any())
                throw new InvalidOperationException($"{path} is not empty. Nothing was written.");
            if (session.Get(dryRun))
                return ExitCode.Done;
            if (session.Get(name) != node.Cluster)
                throw new UsageException($"This discards data that only other nodes have. To confirm, give --cluster {node.Cluster}.");
            await using ShardForgeCluster created = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
            {
                ClusterName = node.Cluster,
                NodeId = node.Node,
                DataDirectory = path,
                ShardCount = Math.Max(1, node.Replicas.Count),
                PartitionRule = node.PartitionRule,
                LocalAdministration = false,
            }, token);
            long count = await source.Directory.RecoverAsync(created.Admin, token);
            await session.TellAsync(
                $"{count:N0} keys and rows are in {path}. Start node {node.Node} on it; others join with empty directories.");
            return ExitCode.Done;
        });
    }
}
