using System.CommandLine;
using ShardForge.Admin;
using ShardForge.Backup;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The commands <c>backup create|list|verify|prune</c>, <c>restore</c>, and <c>holds</c>, which shows the holds on history.
/// </summary>
/// <remarks>
/// The node accesses a folder itself, but reaches an object store through this process. Listing, verifying and pruning need no node.
/// </remarks>
internal static class BackupCommands
{
    private const string PassphraseVariable = "SHARDFORGE_PASSPHRASE";
    private const double DaysMax = 100_000;

    public static Command Backup(ToolHost host) => new("backup", "Creates, lists, verifies and prunes backups.")
    {
        ScheduleCommands.Status(host), ScheduleCommands.Now(host), Create(host), List(host), Verify(host), Prune(host),
    };

    public static Command Restore(ToolHost host)
    {
        Argument<string> store = StoreArgument();
        Option<string> chain = ChainOption();
        Option<DateTimeOffset?> at = TimeOption.CreateOption(host);
        Option<string?> prefix = new("--prefix") { Description = "Only keys with this prefix. The range must be empty." };
        Option<string[]> tables = new("--tables")
        {
            Description = "Only these SQL tables, which the cluster must not have.",
            AllowMultipleArgumentsPerToken = true,
        };
        Option<string?> database = new("--database")
        {
            Description = "Only this SQL database, which the cluster must not have. With --tables, the database of those.",
            HelpName = "name",
        };
        Option<string?> into = new("--into") { Description = "The name that the database has in the cluster.", HelpName = "name" };
        Option<bool> accept = new("--accept-differences")
        {
            Description = "Restore although something has to be left out. Without it, the command names that and changes nothing.",
        };
        ToolCommand restore = new("restore", "Restores a backup chain into an empty cluster or key range.",
            "shardforge restore /mnt/backup --chain nightly --data /var/lib/orders",
            "shardforge restore /mnt/backup --chain nightly --tables orders order_lines --data /var/lib/orders",
            "shardforge restore /mnt/backup --chain nightly --at 2026-05-04T10:00:00Z --prefix order/ --data /var/lib/orders")
        {
            store, chain, at, prefix, tables, database, into, accept,
        };
        return host.RunOnNode(restore, async (session, admin, token) =>
        {
            if (session.Get(prefix) is not null && session.Get(tables) is { Length: > 0 })
                throw new UsageException("Give --prefix or --tables, and not both.");
            if (session.Get(prefix) is not null && (session.Get(database) ?? session.Get(into)) is not null)
                throw new UsageException("Give --prefix or --database, and not both.");
            using ProgressLine? progress = ProgressLine.Open(session.Console);
            RestoreOptions options = new()
            {
                Progress = progress,
                Chain = session.Get(chain)!,
                At = session.Get(at),
                Tables = session.Get(tables) ?? [],
                Database = session.Get(database),
                TargetDatabase = session.Get(into),
                AcceptDifferences = session.Get(accept),
                Range = session.Get(prefix) is { } start ? KeyRange.Prefix(KeyText.Parse(start)) : KeyRange.All,
                Encryption = FindEncryption(),
            };
            using StoreAddress place = new(session.Get(store));
            RestoreInfo done = await (place.Folder is { } folder ? admin.RestoreAsync(folder, options, token)
                : admin.RestoreAsync(place.Open(), options, token));
            progress?.Dispose();
            Backup result = new(
                options.Chain, "", IsFull: false, done.Timestamp.Time, done.Timestamp.ToString(), done.TotalKeys, done.TotalBytes);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(result with { Warnings = done.Warnings }, CliJson.Default.Backup);
            foreach (string warning in done.Warnings)
                await session.TellAsync($"{warning}");
            await session.TellAsync($"{done.TotalKeys:N0} keys as of {done.Timestamp.Time:O} are back.");
            return ExitCode.Done;
        });
    }

    public static Command Holds(ToolHost host)
    {
        ToolCommand list = new(
            "list", "Lists the holds that keep old versions beyond the history window.", "shardforge holds list --data /var/lib/orders");
        host.RunOnNode(list, static async (session, admin, token) =>
        {
            IReadOnlyList<HoldStatus> holds = (await admin.GetStatusAsync(token)).Holds;
            await session.Output.WriteListAsync(holds, CliJson.Default.IReadOnlyListHoldStatus,
                ["name", "since", "age", "expires", "keeps", "costs", "node", "for"],
                hold =>
                [
                    hold.Name, Cell.Of(hold.Since), Cell.Of(session.Console.Time.GetUtcNow() - hold.Since), Cell.Of(hold.Expires),
                    hold.KeepsValues ? "values" : "deletes", session.Output.Size(hold.Bytes), hold.NodeId, hold.Reason,
                ]);
            return ExitCode.Done;
        });
        Argument<string> name = new("name") { Description = "The hold's name, from 'holds list'." };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand drop = new("drop", "Drops a hold. Its versions may be deleted, and a backup that needs them fails.",
            "shardforge holds drop archive/nightly --data /var/lib/orders")
        {
            name, dryRun,
        };
        host.RunOnNode(drop, async (session, admin, token) =>
        {
            string wanted = session.Get(name);
            ClusterOverview status = await admin.GetStatusAsync(token);
            string? what = status.Holds.FirstOrDefault(hold => hold.Name == wanted)?.Reason;
            if (what is null && status.Problems.Any(problem => problem.Contains($"'{wanted}'", StringComparison.Ordinal)))
                what = "a restore that has not ended";
            bool drops = what is not null && !session.Get(dryRun);
            if (drops)
                await admin.DropHoldAsync(wanted, token);
            return await ActionCommands.TellAsync(session, new AdminAction
            {
                IsDone = drops,
                IsPossible = what is not null,
                Text = what is null ? $"There is no hold {wanted}." : $"{wanted}, for {what}, {(drops ? "has ended" : "would end")}.",
            });
        });
        return new Command("holds", "Shows and ends holds on history.") { list, drop };
    }

    private static ToolCommand Create(ToolHost host)
    {
        Argument<string> store = StoreArgument();
        Option<string> chain = ChainOption();
        Option<bool> full = new("--full") { Description = "Take a full backup. It may change the cluster or passphrase." };
        Option<long?> rate = new("--rate")
        {
            Description = "The rate limit in MiB per second (default 64), or 0 for none.",
            CustomParser = ArgumentParsers.As<long?>(static text => ParseRate(text)),
        };
        Option<bool> unencrypted = UnencryptedOption();
        ToolCommand create = new("create", $"Makes a backup. With the variable {PassphraseVariable} it is encrypted.",
            "shardforge backup create /mnt/backup --chain nightly --data /var/lib/orders",
            "shardforge backup create s3://backups/orders --chain nightly --data /var/lib/orders")
        {
            store, chain, full, rate, unencrypted,
        };
        return host.RunOnNode(create, async (session, admin, token) =>
        {
            using ProgressLine? progress = ProgressLine.Open(session.Console);
            BackupOptions options = new()
            {
                Chain = session.Get(chain)!,
                Full = session.Get(full),
                Unencrypted = session.Get(unencrypted),
                Encryption = FindEncryption(),
                Progress = progress,
            };
            if (session.Get(rate) is { } bytes)
                options = options with { BytesPerSecond = bytes };
            using StoreAddress place = new(session.Get(store));
            BackupInfo made = await (place.Folder is { } folder ? admin.BackupAsync(folder, options, token)
                : admin.BackupAsync(place.Open(), options, token));
            progress?.Dispose();
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(Cli.Backup.Of(made), CliJson.Default.Backup);
            else
                await session.Output.WriteLineAsync(made.Name);
            await session.TellAsync($"{made.Keys:N0} keys as of {made.Timestamp.Time:O}.");
            return ExitCode.Done;
        });
    }

    private static long ParseRate(string text)
    {
        try
        {
            return SettingText.ParseSize(text.Any(char.IsLetter) ? text : $"{text}MiB") ?? 0;
        }
        catch (FormatException)
        {
            throw new UsageException($"--rate is in MiB per second, or has a unit, as in 512KiB or 1Gi. '{text}' is neither.");
        }
    }

    private static ToolCommand List(ToolHost host)
    {
        Argument<string> store = StoreArgument();
        Option<string?> chain = new("--chain") { Description = "List only this chain." };
        ToolCommand list = new("list", "Lists backups. Needs no node and no passphrase.", "shardforge backup list /mnt/backup")
        {
            store, chain,
        };
        return host.Run(list, async (session, token) =>
        {
            List<Backup> backups = [];
            using StoreAddress place = new(session.Get(store));
            try
            {
                await foreach (BackupInfo backup in Backups.ListAsync(place.OpenExisting(), session.Get(chain), token))
                    backups.Add(Cli.Backup.Of(backup));
            }
            catch (CorruptionException)
            {
                // Still list the other backups, which a user who has lost one needs to see.
                await WriteListAsync(session, backups);
                throw;
            }

            await WriteListAsync(session, backups);
            return ExitCode.Done;
        });
    }

    private static async Task WriteListAsync(Session session, List<Backup> backups)
    {
        await session.Output.WriteListAsync(
            backups, CliJson.Default.IReadOnlyListBackup, ["chain", "name", "kind", "as of", "keys", "bytes", "encrypted"],
            backup =>
            [
                backup.Chain, backup.Name, backup.IsFull ? "full" : "increment", Cell.Of(backup.At), Cell.Of(backup.Keys),
                session.Output.Size(backup.Bytes), backup.IsEncrypted == true ? "yes" : "no",
            ]);
        foreach (Backup backup in backups.Where(static backup => backup.Problem is not null))
            await session.TellAsync($"{backup.Chain}/{backup.Name} does not restore. {backup.Problem}");
    }

    private static ToolCommand Verify(ToolHost host)
    {
        Argument<string> store = StoreArgument();
        Option<string> chain = ChainOption();
        Option<BackupCheck> check = new("--check")
        {
            Description = "files, content or restore.",
            DefaultValueFactory = static _ => BackupCheck.Content,
        };
        ToolCommand verify = new("verify", "Verifies a backup chain. Corruption gives exit code 1. Needs no node.",
            "shardforge backup verify /mnt/backup --chain nightly --check restore")
        {
            store, chain, check,
        };
        return host.Run(verify, async (session, token) =>
        {
            using StoreAddress place = new(session.Get(store));
            BackupVerification found = await Backups.VerifyAsync(
                place.Open(), session.Get(chain)!, session.Get(check), FindEncryption(), token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(found, CliJson.Default.BackupVerification);
            else if (!found.IsSound)
                await session.Output.WriteRowsAsync(["problem"], found.Problems.Select(static problem => new string?[] { problem }));
            foreach (string warning in found.Warnings)
                await session.TellAsync($"{warning}");
            await session.TellAsync($"The chain {session.Get(chain)!} is {(found.IsSound ? "sound." : $"damaged. {found.Problems[0]}")}");
            return found.IsSound ? ExitCode.Done : ExitCode.Difference;
        });
    }

    private static ToolCommand Prune(ToolHost host)
    {
        Argument<string> store = StoreArgument();
        Option<string> chain = ChainOption();
        Option<int?> count = new("--keep-count") { Description = "Keep this many full backups and all that depends on them." };
        Option<double?> days = new("--keep-for")
        {
            Description = "Keep every time in this many days restorable.",
            HelpName = "days",
            CustomParser = ArgumentParsers.AsTime(TimeSpan.FromDays(1),
                static count => count is >= 0 and <= DaysMax, "--keep-for is in days, and zero or more."),
        };
        Option<bool> force = new("--force") { Description = "Delete immediately, even corrupt backups and a cluster's last one." };
        ToolCommand prune = new("prune", "Deletes old backups, but never the last restorable one. Needs no node.",
            "shardforge backup prune /mnt/backup --chain nightly --keep-for 30")
        {
            store, chain, count, days, force,
        };
        return host.Run(prune, async (session, token) =>
        {
            if (session.Get(count) is null && session.Get(days) is null)
                throw new UsageException("Say what stays: --keep-count or --keep-for.");
            if (session.Get(count) < 0)
                throw new UsageException("--keep-count is zero or more.");
            BackupRetention retention = new()
            {
                Force = session.Get(force),
                Encryption = FindEncryption(),
                KeepCount = session.Get(count),
                KeepFor = session.Get(days) is { } kept ? TimeSpan.FromDays(kept) : null,
            };
            using StoreAddress place = new(session.Get(store));
            IObjectStore opened = place.OpenExisting();
            if (!await opened.ListAsync($"{session.Get(chain)}/", token).AnyAsync(token))
                throw new InvalidOperationException($"The store has no chain '{session.Get(chain)}'. Nothing was removed.");
            int removed = await Backups.PruneAsync(opened, session.Get(chain)!, retention, token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(new PruneResult(removed), CliJson.Default.PruneResult);
            await session.TellAsync($"{removed:N0} backups were taken off the list.");
            await TellBrokenAsync(session, opened, session.Get(chain)!, token);
            return ExitCode.Done;
        });
    }

    private static async Task TellBrokenAsync(Session session, IObjectStore store, string chain, CancellationToken cancellationToken)
    {
        try
        {
            await foreach (BackupInfo backup in Backups.ListAsync(store, chain, cancellationToken))
            {
                if (backup.Problem is not null)
                    await session.TellAsync($"{chain}/{backup.Name} does not restore. {backup.Problem}");
            }
        }
        catch (CorruptionException error)
        {
            await session.TellAsync($"{error.Message}");
        }
    }

    public static Argument<string> StoreArgument() => new("store")
    {
        Description = "A folder (as the node sees it, if a node is needed), s3://bucket/prefix or azure://container/prefix.",
        CustomParser = ArgumentParsers.As<string>(StoreAddress.Check),
    };

    public static Option<string> ChainOption() =>
        new("--chain") { Description = "The name of the backup chain, e.g. nightly.", Required = true };

    public static Option<bool> UnencryptedOption() =>
        new("--unencrypted") { Description = "Write plain text although the node's data is encrypted." };

    // The passphrase is not an option, because arguments appear in the shell history and the process list.
    public static BackupEncryption? FindEncryption() => Environment.GetEnvironmentVariable(PassphraseVariable) switch
    {
        null => null,
        "" => throw new UsageException($"The variable {PassphraseVariable} is set, and is empty. Nothing was done. Give it the "
            + "passphrase, or unset it for backups that are not encrypted."),
        string passphrase => BackupEncryption.FromPassphrase(passphrase),
    };
}
