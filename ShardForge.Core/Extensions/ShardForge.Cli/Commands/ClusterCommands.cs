using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The commands that show the cluster's state: <c>status</c>, <c>nodes</c>, <c>shards</c>, <c>ping</c>, <c>transactions</c> and
/// <c>locks</c>.
/// </summary>
internal static class ClusterCommands
{
    /// <summary>The replication lag, in log entries, above which a replica counts as a problem.</summary>
    private const int FarBehind = 1_000;

    public static Command Status(ToolHost host) => host.RunOnNode(
        new("status", "Summarizes the cluster's health, and lists its problems.",
            "shardforge status --data /var/lib/orders",
            "shardforge status --data /var/lib/orders --json | jq -r '.problems[]'"),
        static async (session, admin, token) =>
        {
            ClusterOverview status = await admin.GetStatusAsync(token);
            if (session.Output.IsJson)
            {
                await session.Output.WriteJsonAsync(status, CliJson.Default.ClusterOverview);
            }
            else
            {
                await session.Output.WriteLineAsync(status.Summary);
                foreach (string problem in status.Problems)
                    await session.Output.WriteLineAsync($"- {problem}");
                foreach (LeaderServiceStatus service in status.LeaderServices)
                    await session.Output.WriteLineAsync($"Service \"{service.Name}\" is led by {service.LeaderNodeId ?? "no node"}.");
                foreach (string recommendation in status.Recommendations)
                    await session.Output.WriteLineAsync(recommendation);
            }

            return status.Health switch
            {
                ClusterHealth.Healthy => ExitCode.Done,

                // The node serves the other shards, but some data cannot be read or written.
                ClusterHealth.Degraded when !status.ProblemDetails.Any(
                    static problem => problem.Kind is HealthProblemKinds.NoLeader or HealthProblemKinds.WritesRefused) =>
                    ExitCode.Difference,
                _ => ExitCode.Failed,
            };
        });

    public static Command Nodes(ToolHost host)
    {
        Option<bool> clients = new("--clients") { Description = "List the client nodes instead, which hold no data." };
        ToolCommand command = new("nodes", "Lists the nodes with their connection state, leaders and replicas.",
            "shardforge nodes --data /var/lib/orders")
        {
            clients,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            string[] columns = ["node", "address", "connected", "version", "leads", "replicas", "data", "disk used", "round trip, ms"];
            ClusterOverview status = await admin.GetStatusAsync(token);
            IReadOnlyList<NodeOverview> nodes = session.Get(clients) ? status.ClientNodes : status.Nodes;
            await session.Output.WriteListAsync(nodes, CliJson.Default.IReadOnlyListNodeOverview, columns, node =>
            [
                node.Id, node.Address, Cell.Of(node.IsConnected), node.Version, Cell.Of(node.Leaders), Cell.Of(node.Replicas),
                session.Output.Size(node.Statistics?.DataBytes), DiskUsed(node.Statistics), Cell.Of(node.RoundTripMilliseconds),
            ]);
            return ExitCode.Done;
        });
    }

    public static Command Shards(ToolHost host)
    {
        Option<bool> hot = new("--hot") { Description = "Sort by reads and writes, busiest first." };
        Option<bool> problems = new("--problems")
        {
            Description = "Only shards without a leader, or with a missing, stopped or lagging replica.",
        };
        ToolCommand command = new("shards", "Lists the shards: their slots, leaders and replicas.",
            "shardforge shards --data /var/lib/orders --problems")
        {
            hot, problems,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            ClusterOverview status = await admin.GetStatusAsync(token);
            IEnumerable<ShardOverview> shards = status.Shards;
            HashSet<int> named = [.. status.ProblemDetails.SelectMany(static problem => problem.Shards)];
            if (session.Get(problems))
                shards = shards.Where(shard => named.Contains(shard.Id) || HasProblem(shard));
            if (session.Get(hot))
                shards = shards.OrderByDescending(static shard => shard.Reads + shard.Writes);
            string[] columns = ["shard", "slots", "leader", "replicas", "size", "reads", "writes"];
            await session.Output.WriteListAsync([.. shards], CliJson.Default.IReadOnlyListShardOverview, columns, shard =>
            [
                Cell.Of(shard.Id), Describe(shard.Slots), shard.Leader, string.Join(' ', shard.Replicas.Select(Describe)),
                session.Output.Size(shard.Bytes), Cell.Of(shard.Reads), Cell.Of(shard.Writes),
            ]);
            return ExitCode.Done;
        });
    }

    public static Command Ping(ToolHost host)
    {
        Option<bool> write = new("--write") { Description = "Commit a write in each shard, instead of pinging its leader." };
        ToolCommand command = new("ping", "Pings the leader of each shard, and shows the latency.",
            "shardforge ping --data /var/lib/orders --write")
        {
            write,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            IReadOnlyList<ShardPing> pings = await admin.PingAsync(session.Get(write), token);
            await session.Output.WriteListAsync(pings, CliJson.Default.IReadOnlyListShardPing, ["shard", "leader", "ms"],
                static ping => [Cell.Of(ping.Shard), ping.Leader, Cell.Of(ping.Milliseconds)]);
            foreach (ShardPing silent in pings.Where(static ping => ping.Error is not null))
                await session.TellAsync($"Shard {silent.Shard}: {silent.Error}");
            return pings.All(static ping => ping.Error is null) ? ExitCode.Done : ExitCode.Difference;
        });
    }

    public static Command Transactions(ToolHost host) => host.RunOnNode(
        new("transactions", "Lists the transactions that hold locks or wait for one, the oldest first.",
            "shardforge transactions --data /var/lib/orders"),
        static async (session, admin, token) =>
        {
            string[] columns = ["transaction", "since", "locks", "waited for", "pid", "node", "age", "waits for"];
            IReadOnlyList<TransactionOverview> found = await admin.GetTransactionsAsync(token);
            await session.Output.WriteListAsync(found, CliJson.Default.IReadOnlyListTransactionOverview, columns, one =>
            [
                one.Id, Cell.Of(one.Since), Cell.Of(one.Locks), Cell.Of(one.Awaited), Cell.Of(one.ProcessId), one.Node,
                Cell.Of(session.Console.Time.GetUtcNow() - one.Since), string.Join(' ', one.WaitsFor),
            ]);
            await TellSilentNodesAsync(session, admin, token);
            return ExitCode.Done;
        });

    public static Command Locks(ToolHost host) => host.RunOnNode(
        new("locks", "Lists the locks on keys, rows and tables and the advisory locks, and who waits for them.",
            "shardforge locks --data /var/lib/orders"),
        static async (session, admin, token) =>
        {
            string[] columns =
                ["key", "shard", "transaction", "since", "waited for", "kind", "mode", "table", "pid", "node", "granted", "waits for"];
            Lock[] locks = [.. (await admin.GetLocksAsync(token)).Select(Lock.Of)];
            await session.Output.WriteListAsync(locks, CliJson.Default.IReadOnlyListLock, columns, static held =>
            [
                held.Key, held.Shard == 0 ? null : Cell.Of(held.Shard), held.Transaction, Cell.Of(held.Since), Cell.Of(held.IsAwaited),
                held.Kind, held.Mode, Cell.Text(held.Index is null ? held.Table : $"{held.Table} ({held.Index})"), Cell.Of(held.ProcessId),
                held.Node, Cell.Of(!held.IsWaiting), string.Join(' ', held.WaitsFor),
            ]);
            await TellSilentNodesAsync(session, admin, token);
            return ExitCode.Done;
        });

    public static Command Locate(ToolHost host)
    {
        Argument<byte[]> key = EntryCommands.KeyArgument();
        ToolCommand command = new("locate", "Shows the shard of a key, and the node that leads it.",
            "shardforge locate user/17 --data /var/lib/orders")
        {
            key,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            KeyLocation place = await admin.LocateAsync(session.Get(key), token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(place, CliJson.Default.KeyLocation);
            else
                await session.Output.WriteRowsAsync(["shard", "slot", "leader", "replicas"],
                    [[Cell.Of(place.Shard), Cell.Of(place.Slot), place.Leader, string.Join(' ', place.Replicas)]]);
            return place.Leader is null ? ExitCode.Difference : ExitCode.Done;
        });
    }

    private static async Task TellSilentNodesAsync(Session session, IClusterAdmin admin, CancellationToken cancellationToken)
    {
        ClusterOverview status = await admin.GetStatusAsync(cancellationToken);
        foreach (HealthProblem problem in status.ProblemDetails
            .Where(static problem => problem.Kind is HealthProblemKinds.NodeGone or HealthProblemKinds.NodeSilent))
        {
            await session.TellAsync($"The locks of node {problem.Node} may be missing. {problem.Text}");
        }
    }

    internal static string Describe(SlotSpan slots) => $"{Cell.Of(slots.First)}-{Cell.Of(slots.Last)}";

    private static string Describe(ReplicaOverview replica) => replica switch
    {
        { Fault: not null } => $"{replica.Node}:stopped",
        { Lag: > 0 and { } entries } => $"{replica.Node}:-{Cell.Of(entries)}",
        _ => replica.Node,
    };

    private static bool HasProblem(ShardOverview shard) =>
        shard.Leader is null || shard.Replicas.Any(static replica => replica.Fault is not null || replica.Lag > FarBehind);

    private static string? DiskUsed(NodeStatistics? statistics) =>
        statistics is { DiskBytes: > 0 and { } all, DiskFreeBytes: { } free } ? $"{Cell.Of(100 - (100 * free / all))} %" : null;
}
