using System.CommandLine;
using System.Text.Json.Serialization.Metadata;
using ShardForge.Admin;
using ShardForge.Cli.Sql;

namespace ShardForge.Cli.Commands;

/// <summary>The commands that show what SQL does: <c>statements</c>, <c>sessions</c>, <c>tables</c> and <c>events</c>.</summary>
internal static class ActivityCommands
{
    public static Command Statements(ToolHost host)
    {
        Option<int> limit = LimitOption();
        ToolCommand list = new("list", "Lists the SQL statements that have taken the most time, over all nodes.",
            "shardforge statements list --limit 10 --data /var/lib/orders")
        {
            limit,
        };
        host.RunOnNode(list, async (session, admin, token) => await WriteAsync(session,
            await admin.GetStatementsAsync(session.Get(limit), token), CliJson.Default.IReadOnlyListStatementOverview,
            ["total, ms", "calls", "mean, ms", "max, ms", "rows", "rows read", "round trips", "retries", "role", "database", "statement"],
            static each =>
            [
                Cell.Of(each.TotalMilliseconds), Cell.Of(each.Calls), Cell.Of(each.MeanMilliseconds), Cell.Of(each.MaxMilliseconds),
                Cell.Of(each.Rows), Cell.Of(each.RowsRead), Cell.Of(each.RoundTrips), Cell.Of(each.Retries), each.User, each.Database,
                each.Query,
            ]));
        Command slow = host.RunOnNode(
            new("slow", "Lists the recent slow SQL statements, newest first.", "shardforge statements slow --data /var/lib/orders"),
            static async (session, admin, token) => await WriteAsync(session,
                await admin.GetSlowStatementsAsync(token), CliJson.Default.IReadOnlyListSlowStatement,
                ["at", "ms", "node", "pid", "role", "database", "rows", "rows read", "error", "statement", "parameters"], static each =>
                [
                    Cell.Of(each.At), Cell.Of(each.Milliseconds), each.Node, Cell.Of(each.ProcessId), each.User, each.Database,
                    Cell.Of(each.Rows), Cell.Of(each.RowsRead), each.SqlState, each.Query, each.Parameters,
                ]));
        Command reset = host.RunOnNode(
            new("reset", "Discards the statement statistics of all nodes.", "shardforge statements reset --data /var/lib/orders"),
            static async (session, admin, token) => await ActionCommands.TellAsync(session, await admin.ResetStatementsAsync(token)));
        return new Command("statements", "Shows which SQL statements are expensive or slow.") { list, slow, reset };
    }

    public static Command Sessions(ToolHost host)
    {
        Command list = host.RunOnNode(
            new("list", "Lists the SQL sessions of all nodes, and who blocks whom.", "shardforge sessions list --data /var/lib/orders"),
            static async (session, admin, token) => await WriteAsync(session,
                await admin.GetSessionsAsync(token), CliJson.Default.IReadOnlyListSessionOverview,
                ["pid", "node", "role", "database", "application", "state", "since", "blocked by", "statement"], static each =>
                [
                    Cell.Of(each.ProcessId), each.Node, each.User, each.Database, each.Application, each.State, Cell.Of(each.QueryStart),
                    string.Join(' ', each.BlockedBy), each.Query,
                ]));
        return new Command("sessions", "Lists, cancels and terminates SQL sessions.")
        {
            list,
            Signal(host, "cancel", "Cancels the running statement of a session on any node."),
            Signal(host, "terminate", "Closes the connection of a PostgreSQL client on any node, and rolls back its transaction."),
        };
    }

    public static Command Databases(ToolHost host) => host.RunOnNode(
        new("databases", "Lists the SQL databases with their shards and nodes.", "shardforge databases --data /var/lib/orders"),
        static async (session, admin, token) => await WriteAsync(session,
            new ClusterListing<DatabaseOverview> { Items = await admin.GetDatabasesAsync(token) },
            CliJson.Default.IReadOnlyListDatabaseOverview, ["database", "placement", "slots", "shards", "leaders", "nodes"], static each =>
            [
                each.Name, each.IsByParent ? "by parent" : each.IsColocated ? "colocated" : "spread", $"{each.Home.First}-{each.Home.Last}",
                string.Join(' ', each.Shards), string.Join(' ', each.Leaders), string.Join(' ', each.Nodes),
            ]));

    public static Command Tables(ToolHost host)
    {
        Option<string?> database = DatabaseChoice.CreateOption();
        ToolCommand command = new(
            "tables", "Lists the SQL tables with their estimated sizes, the largest first.", "shardforge tables --data /var/lib/orders")
        {
            database,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            TableOverview[] tables = [.. (await admin.GetTablesAsync(session.Get(database), token))
                .OrderByDescending(static each => each.Bytes + each.IndexBytes)];
            ClusterListing<TableOverview> listing = new()
            {
                Items = tables,
                Warnings = tables is [{ Bytes: null }, ..] ? ["Sizes are unknown, because a shard did not answer."] : [],
            };
            return await WriteAsync(session, listing, CliJson.Default.IReadOnlyListTableOverview,
                ["schema", "table", "rows", "size", "indexes"], each =>
                [each.Schema, each.Name, Cell.Of(each.Rows), session.Output.Size(each.Bytes), session.Output.Size(each.IndexBytes)]);
        });
    }

    public static Command Events(ToolHost host)
    {
        Option<int> limit = LimitOption();
        ToolCommand command = new("events", "Lists the cluster's recent events, newest first: DDL, nodes, settings, backups and moves.",
            "shardforge events --limit 5000 --data /var/lib/orders | grep -i 'drop table'")
        {
            limit,
        };
        return host.RunOnNode(command, async (session, admin, token) => await WriteAsync(session,
            await admin.GetEventsAsync(session.Get(limit), token), CliJson.Default.IReadOnlyListClusterEvent,
            ["at", "kind", "by", "node", "database", "commit", "event"], static each =>
            [
                Cell.Of(each.At), each.Kind, each.User, each.Node, each.Database,
                each.CommitTimestamp is { } commit ? new Timestamp(commit).ToString() : null, each.Text,
            ]));
    }

    private static ToolCommand Signal(ToolHost host, string name, string description)
    {
        Argument<int> pid = new("pid") { Description = "The process id of the session." };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand command = new(name, description, $"shardforge sessions {name} 1073741825 --data /var/lib/orders") { pid, dryRun };
        host.RunOnNode(command, async (session, admin, token) => await ActionCommands.TellAsync(
            session, await admin.CancelSessionAsync(session.Get(pid), name == "terminate", session.Get(dryRun), token)));
        return command;
    }

    private static Option<int> LimitOption()
    {
        Option<int> limit = new("--limit") { Description = "The maximum number of lines.", DefaultValueFactory = static _ => 100 };
        limit.Validators.Add(static result =>
        {
            if (result.Tokens is [var given] && int.TryParse(given.Value, out int count) && count < 1)
                result.AddError("--limit must be at least 1.");
        });
        return limit;
    }

    /// <summary>Writes a list, and returns the exit code that says whether it is complete.</summary>
    private static async Task<int> WriteAsync<T>(
        Session session, ClusterListing<T> listing, JsonTypeInfo<IReadOnlyList<T>> type, string[] columns, Func<T, string?[]> row)
    {
        await session.Output.WriteListAsync(listing.Items, type, columns, item => Array.ConvertAll(row(item), Cell.Text));
        foreach (string warning in listing.Warnings)
            await session.TellAsync($"{warning}");
        return listing.Warnings.Count == 0 ? ExitCode.Done : ExitCode.Difference;
    }
}
