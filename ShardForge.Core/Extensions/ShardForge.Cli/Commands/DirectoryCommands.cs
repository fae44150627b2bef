using System.CommandLine;
using ShardForge.Admin;
using ShardForge.Cli.Sql;
using ShardForge.Storage;

namespace ShardForge.Cli.Commands;

/// <summary>The commands that work on a node's files: <c>verify</c>, <c>compact</c>, <c>repair</c> and <c>inspect</c>.</summary>
internal static class DirectoryCommands
{
    public static Command Verify(ToolHost host) => host.RunOn(
        new("verify", "Verifies the checksums of all files of a running or stopped node. Corruption gives exit code 1.",
            "shardforge verify --data /var/lib/orders"),
        static async (session, target, token) =>
        {
            DataVerification found = target.Stopped is { } stopped
                ? await stopped.VerifyAsync(token)
                : await target.Node.VerifyAsync(token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(found, CliJson.Default.DataVerification);
            else
                await WriteDamageAsync(session, found.Damage);
            foreach (string skipped in found.Skipped)
                await session.TellAsync($"Not checked: {skipped}");
            string result = found.IsIntact ? "intact" : "damaged";
            await session.TellAsync($"{found.Files:N0} files with {found.Bytes:N0} bytes of {found.Replicas:N0} replicas: {result}.");
            return found.IsIntact ? ExitCode.Done : ExitCode.Difference;
        });

    public static Command Compact(ToolHost host) => host.RunOnNode(
        new("compact", "Compacts the files of a running node, removing deleted and overwritten data.",
            "shardforge compact --data /var/lib/orders"),
        static async (session, admin, token) => await ActionCommands.TellAsync(session, await admin.CompactAsync(token)));

    public static Command Repair(ToolHost host)
    {
        Argument<string> target = new("target") { Description = "A new directory, or an empty one." };
        Option<bool> withoutManifest = new("--without-manifest")
        {
            Description = "Go on if a replica has lost its manifest, although deleted data may come back.",
        };
        ToolCommand command = new("repair", "Copies the intact data of a stopped node into a new directory, and rebuilds its indexes.",
            "shardforge repair /var/lib/orders-repaired --data /var/lib/orders")
        {
            target, withoutManifest,
        };
        return host.RunOn(command, async (session, source, token) =>
        {
            DataRepair repair = await source.Directory.RepairAsync(session.Get(target), session.Get(withoutManifest), token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(repair, CliJson.Default.DataRepair);
            else
                await WriteDamageAsync(session, repair.Damage);
            await session.TellAsync($"{repair.ReplicasCopied:N0} replicas were whole.");
            if (repair.ReplicasRepaired > 0)
                await session.TellAsync($"Of {repair.ReplicasRepaired:N0} others, {repair.EntriesSaved:N0} entries were saved.");
            if (repair.Damage.Count == 0)
                return ExitCode.Done;
            await CheckCopyAsync(session, Path.GetFullPath(session.Get(target)), token);
            return ExitCode.Difference;
        });
    }

    // The node itself rebuilds the indexes before it is ready, so this only has to start it, and to tell what is left.
    private static async Task CheckCopyAsync(Session session, string directory, CancellationToken cancellationToken)
    {
        StoppedNodeOverview node;
        await using (StoppedNode copy = await session.OpenStoppedAsync(directory, cancellationToken))
            node = await copy.InspectAsync(cancellationToken);
        if (node.Nodes.Count != 1 || session.ColdStore is not null)
        {
            await session.TellAsync($"At its first start, the node rebuilds the indexes that disagree. Then run 'shardforge check'.");
            return;
        }

        await using ShardForgeCluster opened = await ShardForgeCluster.OpenAsync(
            SqlTarget.ConfigOf(session, node) with { DataDirectory = directory }, cancellationToken);
        ConsistencyReport found = await opened.Admin.CheckAsync(cancellationToken);
        foreach (ConsistencyProblem problem in found.Problems)
            await session.TellAsync($"{Cell.Text($"{problem.Table}, {problem.Name}: {problem.Description}")} ({problem.Count:N0} times).");
        string result = found.IsConsistent ? "Indexes that disagreed with their tables were rebuilt, and all constraints hold."
            : "Correct or delete those rows. 'shardforge check' names them.";
        await session.TellAsync($"{result}");
    }

    public static Command Inspect(ToolHost host)
    {
        ToolCommand command = new("inspect", "Describes the data directory of a stopped node.",
            "shardforge inspect --data /var/lib/orders",
            "shardforge inspect versions user/17 --data /var/lib/orders")
        {
            Versions(host), Log(host),
        };
        return host.RunOn(command, static async (session, target, token) =>
        {
            StoppedNodeOverview node = await target.Directory.InspectAsync(token);
            await target.WarnAsync(session, token);
            if (session.Output.IsJson)
            {
                await session.Output.WriteJsonAsync(node, CliJson.Default.StoppedNodeOverview);
                return ExitCode.Done;
            }

            string nodes = string.Join(", ", node.Nodes), starts = node.Starts == 1 ? "once" : $"{Cell.Of(node.Starts)} times";
            string engine = node.IsEncrypted ? $"{node.Engine}, encrypted" : node.Engine;
            await session.Output.WriteLineAsync(
                $"Node {node.Node} of cluster {node.Cluster}, with {nodes}; engine {engine}, started {starts}");
            string[] columns = ["shard", "slots", "last entry", "not in its files yet", "size", "locks"];
            await session.Output.WriteRowsAsync(columns, node.Replicas.Select(replica => (string?[])
            [
                Cell.Of(replica.Shard), ClusterCommands.Describe(replica.Slots), Cell.Of(replica.LastEntry),
                Cell.Of(replica.EntriesToApply), session.Output.Size(replica.Bytes), Cell.Of(replica.Locks),
            ]));
            return ExitCode.Done;
        });
    }

    private static ToolCommand Versions(ToolHost host)
    {
        Argument<byte[]> key = EntryCommands.KeyArgument();
        ToolCommand command = new("versions", "Lists all versions of a key that a stopped node has, the newest first.",
            "shardforge inspect versions user/17 --data /var/lib/orders")
        {
            key,
        };
        return host.RunOn(command, async (session, target, token) =>
        {
            IReadOnlyList<KeyVersion> versions = await target.Directory.GetVersionsAsync(session.Get(key), token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync([.. versions.Select(Version.Of)], CliJson.Default.IReadOnlyListVersion);
            else
                await session.Output.WriteRowsAsync(["committed", "value"], versions.Select(static version =>
                    (string?[])[Cell.Of(version.Timestamp.Time), version.Value is null ? "(deleted)" : KeyText.Show(version.Value)]));
            return versions.Count > 0 ? ExitCode.Done : ExitCode.Difference;
        });
    }

    private static ToolCommand Log(ToolHost host)
    {
        Argument<int> shard = new("shard") { Description = "The shard, or 0 for the metadata group." };
        Option<int?> limit = EntryCommands.LimitOption("The number of entries. Default 100.");
        ToolCommand command = new("log", "Lists the newest entries of a shard's log on a stopped node.",
            "shardforge inspect log 1 --limit 20 --data /var/lib/orders")
        {
            shard, limit,
        };
        return host.RunOn(command, async (session, target, token) =>
        {
            IReadOnlyList<LogEntryOverview> entries = await target.Directory.GetLogAsync(session.Get(shard), session.Get(limit) ?? 100);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(entries, CliJson.Default.IReadOnlyListLogEntryOverview);
            else
                await session.Output.WriteRowsAsync(["entry", "term", "content", "closed at", "bytes"], entries.Select(static entry =>
                    (string?[])[Cell.Of(entry.Index), Cell.Of(entry.Term), entry.Content, Cell.Of(entry.ClosedAt), Cell.Of(entry.Bytes)]));
            return ExitCode.Done;
        });
    }

    private static async Task WriteDamageAsync(Session session, IReadOnlyList<StorageDamage> damage)
    {
        if (damage.Count > 0)
        {
            await session.Output.WriteRowsAsync(["path", "offset", "reason"],
                damage.Select(static place => (string?[])[place.Path, Cell.Of(place.Offset), place.Reason]));
        }
    }
}
