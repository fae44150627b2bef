using System.CommandLine;
using ShardForge.Admin;
using ShardForge.Backup;

namespace ShardForge.Cli.Commands;

/// <summary>Continuous archiving for point-in-time recovery: <c>archive start|status|stop</c>.</summary>
internal static class ArchiveCommands
{
    public static Command Create(ToolHost host) =>
        new("archive", "Archives every change to a store, for point-in-time recovery.")
        {
            Start(host), Status(host), Stop(host),
        };

    private static ToolCommand Start(ToolHost host)
    {
        Argument<string> store = BackupCommands.StoreArgument();
        Option<string> chain = BackupCommands.ChainOption();
        Option<bool> stay = new("--stay")
        {
            Description = "Run until Ctrl+C or 'archive stop', and resume after node restarts. Always on for S3 and Azure.",
        };
        Option<bool> unencrypted = BackupCommands.UnencryptedOption();
        ToolCommand start = new("start", "Starts archiving. Run it on each node: one uploads, and the others stand by.",
            "shardforge archive start /mnt/backup --chain nightly --data /var/lib/orders",
            "shardforge archive start s3://backups/orders --chain nightly --data /var/lib/orders")
        {
            store, chain, stay, unencrypted,
        };
        return host.RunOnNode(start, async (session, admin, token) =>
        {
            ArchiveOptions options = new()
            {
                Chain = session.Get(chain)!,
                Encryption = BackupCommands.FindEncryption(),
                Unencrypted = session.Get(unencrypted),
            };
            using StoreAddress place = new(session.Get(store));
            if (session.Get(stay) || place.Folder is not { } folder)
            {
                ForegroundArchive archive = new(session, place.Open(), place.Folder ?? session.Get(store), options);
                return await TellEndAsync(session, await archive.RunAsync(admin, token));
            }

            await admin.StartArchiveAsync(folder, options, token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(await admin.GetArchivesAsync(token), CliJson.Default.IReadOnlyListArchiveStatus);
            await session.TellAsync(
                $"Changes go to {folder} until the node stops. With a full backup of the chain, any later time can be restored.");
            return ExitCode.Done;
        });
    }

    private static ToolCommand Status(ToolHost host) => host.RunOnNode(
        new("status", "Shows the latest restorable time. A problem gives exit code 1.", "shardforge archive status --data /var/lib/orders"),
        static async (session, admin, token) =>
        {
            IReadOnlyList<ArchiveStatus> archives = await admin.GetArchivesAsync(token);
            await session.Output.WriteListAsync(archives, CliJson.Default.IReadOnlyListArchiveStatus,
                ["chain", "store", "restorable until", "problem"],
                static archive => [archive.Chain, archive.Store, Cell.Of(archive.RestorableUntil), archive.Problem]);
            return archives.Any(static archive => archive.Problem is not null) ? ExitCode.Difference : ExitCode.Done;
        });

    private static ToolCommand Stop(ToolHost host)
    {
        Option<string> chain = BackupCommands.ChainOption();
        ToolCommand stop = new("stop", "Uploads the rest, and stops.", "shardforge archive stop --chain nightly --data /var/lib/orders")
        {
            chain,
        };
        return host.RunOnNode(stop, async (session, admin, token) =>
            await TellEndAsync(session, await admin.StopArchiveAsync(session.Get(chain)!, token)));
    }

    private static async Task<int> TellEndAsync(Session session, ArchiveStatus ended)
    {
        if (session.Output.IsJson)
            await session.Output.WriteJsonAsync(ended, CliJson.Default.ArchiveStatus);
        if (ended.RestorableUntil is null)
            await session.TellAsync($"No moment is known to be restorable from this archive. 'shardforge backup verify' tells more.");
        else
            await session.TellAsync($"Any moment up to {Cell.Of(ended.RestorableUntil)} can be restored.");
        if (ended.Problem is null)
            return ExitCode.Done;
        await session.TellAsync($"What came later cannot be restored: {ended.Problem}");
        return ExitCode.Difference;
    }
}
