using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>A node's rates per second. A rate is null if it is unknown.</summary>
internal sealed record NodeRates(string Id, int Leaders)
{
    public double? Reads { get; init; }

    public double? Writes { get; init; }

    public double? DiskBytesWritten { get; init; }

    /// <summary>The write stall time as a percentage of wall time, summed over shards, so it can exceed 100.</summary>
    public double? StalledPercent { get; init; }
}

/// <summary>The command <c>top</c>: shows rates, computed from two samples of the counters.</summary>
internal static class TopCommand
{
    public static Command Create(ToolHost host)
    {
        Option<double?> interval = new("--interval")
        {
            Description = "The refresh interval in seconds. Default 1.",
            HelpName = "seconds",
            CustomParser = ArgumentParsers.AsTime(TimeSpan.FromSeconds(1),
                static seconds => seconds is >= 0.1 and <= 3600, "--interval is from 0.1 to 3600 seconds."),
        };
        Option<int?> count = new("--count")
        {
            Description = "The number of refreshes. Default 1 in a pipe, unlimited on a terminal.",
            HelpName = "n",
            CustomParser = ArgumentParsers.AsNumber<int>(static times => times > 0, "--count is a whole number above zero."),
        };
        ToolCommand command = new("top", "Shows each node's reads, writes and write stalls per second.",
            "shardforge top --data /var/lib/orders",
            "shardforge top --data /var/lib/orders --count 1 --json")
        {
            interval, count,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            double seconds = session.Get(interval) ?? 1;
            int left = session.Get(count) ?? (session.Console.IsTerminal && !session.Output.IsJson ? int.MaxValue : 1);
            ClusterOverview before = await admin.GetStatusAsync(token);
            for (; left > 0; left--)
            {
                await Task.Delay(TimeSpan.FromSeconds(seconds), token);
                ClusterOverview now = await admin.GetStatusAsync(token);
                await ShowAsync(session, now, Compare(before, now));
                before = now;
            }

            return ExitCode.Done;
        });
    }

    internal static NodeRates[] Compare(ClusterOverview before, ClusterOverview now) => [.. now.Nodes.Select(node =>
    {
        NodeOverview? known = before.Nodes.FirstOrDefault(other => string.Equals(other.Id, node.Id, StringComparison.Ordinal));
        return Compare(new NodeRates(node.Id, node.Leaders), known?.Statistics, node.Statistics);
    })];

    private static NodeRates Compare(NodeRates node, NodeStatistics? first, NodeStatistics? last)
    {
        // A lower write count means that the node has restarted.
        if (first is null || last is null || last.Writes < first.Writes || last.At <= first.At)
            return node;
        double seconds = (last.At - first.At).TotalSeconds;
        return node with
        {
            Reads = Rate(last.Reads - first.Reads),
            Writes = Rate(last.Writes - first.Writes),
            DiskBytesWritten = Rate(last.DiskBytesWritten - first.DiskBytesWritten),
            StalledPercent = Rate((last.StallMilliseconds - first.StallMilliseconds) / 10),
        };

        double Rate(double difference) => Math.Round(Math.Max(0, difference) / seconds, 1);
    }

    private static async Task ShowAsync(Session session, ClusterOverview status, NodeRates[] rates)
    {
        // Moves the cursor home and clears the screen.
        if (session.Console.IsTerminal && !session.Output.IsJson)
            await session.Output.WriteLineAsync($"\e[H\e[2J{status.Summary}");
        string[] columns = ["node", "leads", "reads/s", "writes/s", "to disk/s", "stalled, %"];
        await session.Output.WriteListAsync(rates, CliJson.Default.IReadOnlyListNodeRates, columns, node =>
        [
            node.Id, Cell.Of(node.Leaders), Cell.Of(node.Reads), Cell.Of(node.Writes), session.Output.Size((long?)node.DiskBytesWritten),
            Cell.Of(node.StalledPercent),
        ]);
        await session.Console.Output.FlushAsync();
    }
}
