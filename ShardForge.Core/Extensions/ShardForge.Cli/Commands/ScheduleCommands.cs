using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>The commands <c>backup status</c> and <c>backup now</c>, which use the store that the cluster's settings name.</summary>
internal static class ScheduleCommands
{
    public static Command Status(ToolHost host) => host.RunOnNode(
        new("status", "Shows the scheduled backups and the times that can be restored. A problem gives exit code 1.",
            "shardforge backup status --data /var/lib/orders"),
        static async (session, admin, token) =>
        {
            BackupOverview overview = await admin.GetBackupsAsync(token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(overview, CliJson.Default.BackupOverview);
            else
                await WriteAsync(session, overview);
            List<string> problems = [.. overview.Problems, .. overview.Backups.Where(static backup => backup.Problem is not null)
                .Select(static backup => $"{backup.Name} does not restore. {backup.Problem}")];
            if (overview.ListingError is { } error)
                problems.Add($"The backups could not be listed. {error}");
            foreach (string problem in problems)
                await session.TellAsync($"{problem}");
            return problems.Count == 0 ? ExitCode.Done : ExitCode.Difference;
        });

    public static Command Now(ToolHost host)
    {
        Option<bool> full = new("--full") { Description = "Take a full backup. It may change the chain's cluster or passphrase." };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand now = new("now", "Makes a backup in the store of the scheduled backups.",
            "shardforge backup now --data /var/lib/orders")
        {
            full, dryRun,
        };
        return host.RunOnNode(now, async (session, admin, token) =>
            await ActionCommands.TellAsync(session, await admin.BackupNowAsync(session.Get(full), session.Get(dryRun), token)));
    }

    private static async Task WriteAsync(Session session, BackupOverview overview)
    {
        if (overview.Store is null)
        {
            await session.TellAsync($"No backups are scheduled. To begin, set backup.store to the name of a store of the nodes.");
            return;
        }

        string next = overview.RunningOn is { } node ? $"Node {node} is making a backup."
            : $"The next backup is due at {Cell.Of(overview.NextDue) ?? "an unknown time"}.";
        string archive = overview.IsArchiving ? "on" : "off";
        await session.TellAsync($"Chain {overview.Chain} in store {overview.Store}, with the archive {archive}. {next}");
        string[] columns = ["name", "kind", "as of", "keys", "bytes", "encrypted"];
        await session.Output.WriteRowsAsync(columns, overview.Backups.Select(backup => (string?[])
        [
            backup.Name, backup.IsFull ? "full" : "increment", Cell.Of(backup.At), Cell.Of(backup.Keys), session.Output.Size(backup.Bytes),
            backup.IsEncrypted ? "yes" : "no",
        ]));
        foreach (RestorableRange range in overview.Restorable.Where(static range => range.Until > range.From))
            await session.TellAsync($"Any time from {Cell.Of(range.From)} to {Cell.Of(range.Until)} can be restored.");
    }
}
