using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The commands that change the cluster: <c>leader move</c>, <c>shard split</c>, <c>node drain|remove</c> and <c>upgrade finish</c>. All
/// support <c>--dry-run</c>.
/// </summary>
internal static class ActionCommands
{
    public static Command Leader(ToolHost host)
    {
        Argument<int> shard = ShardArgument();
        Argument<string> node = new("node") { Description = "A node that has a replica of the shard." };
        Option<bool> dryRun = DryRunOption();
        ToolCommand move = new("move", "Transfers the leadership of a shard to a node.",
            "shardforge leader move 3 n2 --data /var/lib/orders --dry-run")
        {
            shard, node, dryRun,
        };
        host.RunOnNode(move, async (session, admin, token) =>
            await TellAsync(session, await admin.MoveLeaderAsync(session.Get(shard), session.Get(node), session.Get(dryRun), token)));
        return new Command("leader", "Moves leaders of shards.") { move };
    }

    public static Command Shard(ToolHost host)
    {
        Argument<int> shard = ShardArgument();
        Option<bool> dryRun = DryRunOption();
        ToolCommand split = new("split", "Splits a shard in two, online.", "shardforge shard split 3 --data /var/lib/orders")
        {
            shard, dryRun,
        };
        host.RunOnNode(split, async (session, admin, token) =>
            await TellAsync(session, await admin.SplitShardAsync(session.Get(shard), session.Get(dryRun), token)));
        return new Command("shard", "Splits shards.") { split };
    }

    public static Command Node(ToolHost host)
    {
        Argument<string> node = new("node") { Description = "The id of the node." };
        Option<bool> dryRun = DryRunOption();
        Option<bool> yes = new("--yes", "-y") { Description = "Do not ask for confirmation. Required in scripts." };
        ToolCommand remove = new("remove", "Removes a node from the cluster, after moving its data to other nodes.",
            "shardforge node remove n3 --data /var/lib/orders --dry-run",
            "shardforge node remove n3 --data /var/lib/orders --yes")
        {
            node, dryRun, yes,
        };
        host.Run(remove, async (session, token) =>
        {
            bool isDry = session.Get(dryRun), asks = !isDry && !session.Get(yes);
            if (asks && !session.Console.CanAsk)
                throw new UsageException("This cannot be undone, and there is no terminal to confirm it: give --yes, or --dry-run.");
            await using Target target = await session.OpenTargetAsync(token);
            string nodeId = session.Get(node);
            if (asks && !await ConfirmAsync(session, await target.Node.RemoveNodeAsync(nodeId, dryRun: true, token), token))
                return ExitCode.Failed;
            return await TellAsync(session, await target.Node.RemoveNodeAsync(nodeId, isDry, token));
        });
        return new Command("node", "Drains and removes nodes.") { Drain(host), remove };
    }

    public static Command Adopt(ToolHost host) => host.RunOnNode(
        new("adopt", "Lets the cluster delete the cold objects and backups of its earlier runs. Never run it on a copy of a cluster.",
            "shardforge adopt --data /var/lib/orders"),
        static async (session, admin, token) => await TellAsync(session, await admin.AdoptAsync(token)));

    public static Command Upgrade(ToolHost host)
    {
        Option<bool> dryRun = DryRunOption();
        ToolCommand finish = new("finish", "Switches an upgraded cluster to this version's formats and features, which ends any rollback.",
            "shardforge upgrade finish --data /var/lib/orders")
        {
            dryRun,
        };
        host.RunOnNode(finish, async (session, admin, token) =>
            await TellAsync(session, await admin.FinishUpgradeAsync(session.Get(dryRun), token)));
        return new Command("upgrade", "Finishes a rolling upgrade.") { finish };
    }

    private static ToolCommand Drain(ToolHost host)
    {
        Argument<string> node = new("node") { Description = "The id of the node." };
        Option<bool> dryRun = DryRunOption(), end = new("--end") { Description = "End the drain, so that the node may lead again." };
        ToolCommand drain = new("drain", "Moves all leaderships off a node, so that it can be stopped without a pause.",
            "shardforge node drain n3 --data /var/lib/orders",
            "shardforge node drain n3 --end --data /var/lib/orders")
        {
            node, end, dryRun,
        };
        return host.RunOnNode(drain, async (session, admin, token) => await TellAsync(session,
            await admin.DrainNodeAsync(session.Get(node), session.Get(end), session.Get(dryRun), token)));
    }

    private static Argument<int> ShardArgument() => new("shard") { Description = "The number of the shard." };

    public static Option<bool> DryRunOption() => new("--dry-run") { Description = "Show what would happen, and change nothing." };

    /// <summary>Prints what an action did or would do, and returns the exit code.</summary>
    public static async Task<int> TellAsync(Session session, AdminAction action)
    {
        if (session.Output.IsJson)
            await session.Output.WriteJsonAsync(action, CliJson.Default.AdminAction);
        else if (action.IsPossible)
            await session.Output.WriteLineAsync(Cell.Text(action.Text));
        if (!session.Output.IsJson && action.Moves.Count > 0)
        {
            await session.Output.WriteRowsAsync(
                ["shard", "from", "to"], action.Moves.Select(static move => new[] { Cell.Of(move.Shard), move.From, move.To }));
        }

        if (!action.IsPossible)
            await session.TellAsync($"shardforge: {action.Text}");
        return action.IsPossible ? ExitCode.Done : ExitCode.Failed;
    }

    private static async Task<bool> ConfirmAsync(Session session, AdminAction planned, CancellationToken cancellationToken)
    {
        await session.TellAsync($"{planned.Text}");
        if (!planned.IsPossible)
            return false;
        await session.Console.Error.WriteAsync("This cannot be undone. Continue? [y/N] ", cancellationToken);
        using StreamReader input = new(session.Console.Input, leaveOpen: true);
        return (await input.ReadLineAsync(cancellationToken))?.Trim() is "y" or "Y" or "yes";
    }
}
