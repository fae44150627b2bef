using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The command <c>recover</c>, which creates a new cluster from the surviving nodes' data after the majority (quorum) is permanently lost.
/// </summary>
internal static class RecoverCommand
{
    private const int ShardCountMax = 4_096;

    public static Command Create(ToolHost host)
    {
        Argument<string> target = new("target") { Description = "The data directory of the new cluster's first node: absent, or empty." };
        Option<string?> name = new("--cluster") { Description = "The cluster's name, as confirmation.", HelpName = "name" };
        Option<string[]> also = new("--also")
        {
            Description = "The data directory of another surviving node. Repeat it for each.",
            HelpName = "directory",
        };
        Option<bool> strict = new("--strict") { Description = "Cut at the end of the shortest log even if there is only one directory." };
        Option<bool> assumeIdle = new("--assume-idle")
        {
            Description = "Keep the writes after the end of the shortest log, although they may depend on lost ones.",
        };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand command = new("recover",
            "The last resort after most nodes are permanently lost: creates a new cluster from the stopped survivors. First try the lost "
                + "nodes, or a backup. Data that is or may be missing gives exit code 1.",
            "shardforge recover /var/lib/orders-new --dry-run --data /var/lib/orders --also /mnt/n4/orders",
            "shardforge recover /var/lib/orders-new --cluster orders --data /var/lib/orders --also /mnt/n4/orders")
        {
            target, name, also, strict, assumeIdle, dryRun,
        };
        return host.RunOn(command, async (session, source, token) =>
        {
            if (session.Get(strict) && session.Get(assumeIdle))
                throw new UsageException("Give either --strict or --assume-idle.");
            string path = Path.GetFullPath(session.Get(target));
            if (Directory.Exists(path) && Directory.EnumerateFileSystemEntries(path).Any())
                throw new InvalidOperationException($"{path} is not empty. Nothing was written.");
            List<StoppedNode> survivors = [source.Directory];
            try
            {
                IEnumerable<string> others = (session.Get(also) ?? []).Select(FullPathOf);
                foreach (string directory in others.Except([FullPathOf(session.DataDirectory!)], StringComparer.Ordinal))
                    survivors.Add(await session.OpenStoppedAsync(directory, token));

                // A single directory comes back with all that it has, unless it shows that the nodes were lost in the middle of writes.
                bool isPlainCopy = survivors.Count == 1 && !session.Get(strict) && !session.Get(assumeIdle);
                ClusterRecovery recovery = await ClusterRecovery.PlanAsync(survivors, isPlainCopy || session.Get(assumeIdle), token);
                if (isPlainCopy && recovery.Report is { IsComplete: false, IsConsistent: false, AreTransactionsWhole: true })
                    recovery = await ClusterRecovery.PlanAsync(survivors, assumeIdle: false, token);
                RecoveryReport report = recovery.Report;
                await TellAsync(session, report);
                int code = report.IsComplete && report.IsConsistent ? ExitCode.Done : ExitCode.Difference;
                if (session.Get(dryRun))
                    return code;
                StoppedNodeOverview node = await source.Directory.InspectAsync(token);
                if (node.Nodes.Count == 0)
                    throw new UsageException($"{session.DataDirectory} has no data. Give another survivor as --data.");
                if (session.Get(name) != node.Cluster)
                    throw new UsageException($"This discards data that only other nodes have. To confirm, give --cluster {node.Cluster}.");
                return await CopyAsync(session, recovery, node, path, token) ? code : ExitCode.Difference;
            }
            finally
            {
                foreach (StoppedNode survivor in survivors.Skip(1))
                    await survivor.DisposeAsync();
            }
        });
    }

    private static string FullPathOf(string directory) => Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));

    private static async Task TellAsync(Session session, RecoveryReport report)
    {
        if (session.Output.IsJson)
        {
            await session.Output.WriteJsonAsync(report, CliJson.Default.RecoveryReport);
        }
        else
        {
            string[] columns = ["shard", "slots", "from", "state", "reached"];
            await session.Output.WriteRowsAsync(columns, report.Shards.Select(static shard => (string?[])
            [
                Cell.Of(shard.Shard), ClusterCommands.Describe(shard.Slots), shard.Node, shard.State.ToString().ToLowerInvariant(),
                Cell.Of(shard.Reached),
            ]));
        }

        await session.TellAsync($"The recovered moment is {Cell.Of(report.At)}.");
        foreach (string sentence in report.Warnings.Concat(report.Missing))
            await session.TellAsync($"{sentence}");
        if (report is { IsConsistent: true, DiscardedWrites: > 0 })
            await session.TellAsync($"With --assume-idle, more writes may be kept, but they may depend on lost ones.");
    }

    // Returns whether the new cluster has passed the check.
    private static async Task<bool> CopyAsync(
        Session session, ClusterRecovery recovery, StoppedNodeOverview node, string path, CancellationToken cancellationToken)
    {
        await using ShardForgeCluster created = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            ClusterName = node.Cluster,
            NodeId = node.Node,
            DataDirectory = path,
            ShardCount = Math.Min(recovery.Report.Shards.Count, ShardCountMax),
            PartitionRule = node.PartitionRule,
            Encryption = Session.FindEncryption(),
            OperationTimeout = TimeSpan.FromMinutes(1),
            LocalAdministration = false,
        }, cancellationToken);
        long count;
        try
        {
            count = await recovery.CopyToAsync(created.Admin, cancellationToken);
        }
        catch
        {
            await session.TellAsync($"The copy did not finish, and {path} has only a part of the data. Delete it and try again.");
            throw;
        }

        await session.TellAsync(
            $"{count:N0} keys and rows are in {path}. Start node {node.Node} on it; others join with empty directories.");
        if (!recovery.Report.AreTransactionsWhole)
        {
            await session.TellAsync($"Transactions may be there in part. Run 'shardforge check' on the new cluster to see what is broken.");
            return false;
        }

        ConsistencyReport found = await created.Admin.CheckAsync(cancellationToken);
        foreach (ConsistencyProblem problem in found.Problems)
            await session.TellAsync($"{Cell.Text($"{problem.Table}, {problem.Name}: {problem.Description}")} ({problem.Count:N0} times).");
        string result = found.IsConsistent ? "Every transaction is whole, and all indexes and constraints hold."
            : "The recovered tables are inconsistent. If a shard was taken for idle, try again with --strict.";
        await session.TellAsync($"{result}");
        return found.IsConsistent;
    }
}
