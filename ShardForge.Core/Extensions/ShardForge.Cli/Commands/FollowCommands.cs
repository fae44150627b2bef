using System.CommandLine;
using System.Text.RegularExpressions;
using ShardForge.Follow;

namespace ShardForge.Cli.Commands;

/// <summary>Moves a live database, or keeps a standby: <c>follow</c> and <c>follow check|status|compare|finish|abandon</c>.</summary>
internal sealed partial class FollowCommands(ToolHost host)
{
    private const string FromVariable = "SHARDFORGE_FROM", ToVariable = "SHARDFORGE_TO";
    private const string Example = "--from postgresql://postgres@old-server/shop --to postgresql://shardforge@10.0.0.1,10.0.0.2/shop";

    private readonly Option<string?> _from = new("--from")
    {
        Description = $"The source's address. The default is the variable {FromVariable}, which is the place for one with a password.",
        HelpName = "address",
        Recursive = true,
    };

    private readonly Option<string?> _to = new("--to")
    {
        Description = $"The target's address. The default is the variable {ToVariable}.",
        HelpName = "address",
        Recursive = true,
    };

    private readonly Option<int> _jobs = new("--jobs", "-j")
    {
        Description = "How many tables are copied or compared in parallel.",
        DefaultValueFactory = static _ => 4,
        Recursive = true,
    };

    private readonly Option<string> _pgDump = new("--pg-dump")
    {
        Description = "The program that reads the schema. It must not be older than the source.",
        HelpName = "path",
        DefaultValueFactory = static _ => "pg_dump",
        Recursive = true,
    };

    private readonly Option<bool> _noOwner = Flag("--no-owner", "Take the schema without owners and privileges.", isRecursive: true);
    private readonly Option<bool> _overwrite = Flag("--overwrite", "Let the first copy delete the target's own rows.", isRecursive: true);

    private readonly Option<bool> _accept =
        Flag("--accept-differences", "Go on despite the differences that the check names, such as a missing index.", isRecursive: true);

    private readonly Option<string[]> _recopy = new("--recopy") { Description = "Copy a table anew, or '*' for all.", HelpName = "table" };

    /// <summary>Hides the passwords in a message about the arguments, which repeats those that were not understood.</summary>
    public static string HidePasswords(string message) => Password().Replace(message, "***");

    public Command Create()
    {
        Option<bool> once = Flag("--once", "End as soon as the target has caught up.");
        ToolCommand follow = new("follow", "Copies a live PostgreSQL or ShardForge database, and keeps applying its changes.",
            $"shardforge follow {Example}")
        {
            _from, _to, _jobs, _pgDump, _noOwner, _overwrite, _accept, _recopy, once, Check(), Status(), Compare(), Finish(), Abandon(),
        };
        return Run(follow, async (session, open, token) =>
        {
            await (session.Get(once) ? open().CatchUpAsync(token) : StayAsync(open(), token));
            return ExitCode.Done;
        });
    }

    private static Option<bool> Flag(string name, string description, bool isRecursive = false) =>
        new(name) { Description = description, Recursive = isRecursive };

    private static async Task StayAsync(Follower follower, CancellationToken cancellationToken)
    {
        try
        {
            await follower.RunAsync(cancellationToken);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            // This is how a follower is stopped. The same command goes on.
        }
    }

    private static string Address(Session session, Option<string?> option, string variable) =>
        (session.Get(option) ?? Environment.GetEnvironmentVariable(variable)) is { Length: > 0 } address ? address
            : throw new UsageException($"Give the database's address with {option.Name}, or in the variable {variable}.");

    private ToolCommand Check() => Run(
        new("check", "Lists what stands in the way, and changes nothing. A problem gives exit code 1.",
            $"shardforge follow check {Example}"),
        static async (session, open, token) =>
        {
            FollowCheck check = await open().CheckAsync(token);
            await (session.Output.IsJson ? session.Output.WriteJsonAsync(check, CliJson.Default.FollowCheck)
                : session.Output.WriteRowsAsync(["kind", "finding"], check.Problems.Select(static text => new[] { "problem", Show(text) })
                    .Concat(check.Notes.Select(static text => new[] { "note", Show(text) }))));
            await session.TellAsync($"The check has {(check.Problems.Count == 0 ? "passed" : "failed")}.");
            return check.Problems.Count == 0 ? ExitCode.Done : ExitCode.Difference;
        });

    private ToolCommand Status() => Run(
        new("status", "Shows how far the target is. It needs only --to.", "shardforge follow status --to postgresql://10.0.0.1/shop"),
        static async (session, open, token) =>
        {
            FollowStatus status = await open(needsSource: false).GetStatusAsync(token);
            await (session.Output.IsJson ? session.Output.WriteJsonAsync(status, CliJson.Default.FollowStatus)
                : session.Output.WriteRowsAsync(["phase", "running", "tables copied", "tables", "applied until", "slot"],
                [[
                    $"{status.Phase}".ToLowerInvariant(), status.IsRunning ? "yes" : "no", Cell.Of(status.TablesCopied),
                    Cell.Of(status.Tables), Cell.Of(status.AppliedUntil), status.Slot,
                ]]));
            return ExitCode.Done;
        });

    private ToolCommand Compare() => Run(
        new("compare", "Compares all rows, while writers go on. A difference gives exit code 1.", $"shardforge follow compare {Example}"),
        static async (session, open, token) =>
        {
            IReadOnlyList<TableComparison> tables = await open().CompareAsync(token);
            await session.Output.WriteListAsync(tables, CliJson.Default.IReadOnlyListTableComparison,
                ["table", "source rows", "target rows", "equal", "examples"], static table =>
                [
                    Show(table.Table), Cell.Of(table.SourceRows), Cell.Of(table.TargetRows), table.IsEqual ? "yes" : "no",
                    Show(string.Join("; ", table.Examples)),
                ]);
            int different = tables.Count(static table => !table.IsEqual);
            await session.TellAsync($"{tables.Count - different:N0} of {tables.Count:N0} tables are equal.");
            return different == 0 ? ExitCode.Done : ExitCode.Difference;
        });

    private ToolCommand Finish()
    {
        Option<bool> ask = Flag("--ask", "Prepare all while the application runs, and then wait for a line on standard input.");
        Option<bool> reverse = Flag("--reverse", "Keep the target's changes from now on, for a follower with --from and --to swapped.");
        Option<bool> stay = Flag("--stay", "With --reverse: be that follower.");
        Option<bool> force = Flag("--force", "Do without the source, and give up the changes that have not arrived.");
        ToolCommand finish = new("finish", "Waits for the last change, sets the sequences and drops the slot. Stop the writers first.",
            $"shardforge follow finish --ask --reverse {Example}")
        {
            ask, reverse, stay, force,
        };
        return Run(finish, async (session, open, token) =>
        {
            if (session.Get(stay) && !session.Get(reverse))
                throw new UsageException("--stay needs --reverse.");
            if (session.Get(force) && (session.Get(reverse) || session.Get(ask)))
                throw new UsageException("--force does without the source, so it takes neither --reverse nor --ask.");
            await open(needsSource: !session.Get(force)).FinishAsync(new FinishOptions
            {
                Reverse = session.Get(reverse),
                Force = session.Get(force),
                StopWriters = session.Get(ask) ? stopping => AskAsync(session, stopping) : null,
            }, token);
            if (session.Get(stay))
                await StayAsync(open(isReverse: true), token);
            else if (session.Get(reverse))
                await session.TellAsync($"Now run 'shardforge follow' with --from and --to swapped. A slot keeps the changes for it.");
            return ExitCode.Done;
        });

        static async Task AskAsync(Session session, CancellationToken cancellationToken)
        {
            await session.TellAsync($"The target has caught up. Stop the application's writes, and then press Enter.");
            using StreamReader input = new(session.Console.Input, leaveOpen: true);
            if (await Task.Run(input.ReadLine, cancellationToken).WaitAsync(cancellationToken) is null)
                throw new InvalidOperationException("The input has ended without a line, so nothing was finished.");
        }
    }

    private ToolCommand Abandon()
    {
        Option<bool> force = Flag("--force", "Do without the source, whose slot then stays.");
        Option<string?> slot = new("--slot") { Description = "Drop this slot, whose target is gone.", HelpName = "name" };
        ToolCommand abandon = new("abandon", "Stops following, and drops the slot. The target keeps its tables.",
            $"shardforge follow abandon {Example}")
        {
            force, slot,
        };
        return Run(abandon, async (session, open, token) =>
        {
            await (session.Get(slot) is { } name ? Follower.DropSlotAsync(Address(session, _from, FromVariable), name, token)
                : open(needsSource: !session.Get(force)).AbandonAsync(session.Get(force), token));
            return ExitCode.Done;
        });
    }

    private ToolCommand Run(ToolCommand command, Func<Session, Opener, CancellationToken, Task<int>> run) =>
        host.Run(command, async (session, token) =>
        {
            using CopyBar bar = new(session.Console);
            try
            {
                return await run(session, (needsSource, isReverse) => Open(session, bar, needsSource, isReverse), token);
            }
            catch (FollowCheckException failed)
            {
                bar.Say($"shardforge: {string.Join('\n', failed.Message.Split('\n').Select(Show))}");
                return ExitCode.Difference;
            }
        });

    private Follower Open(Session session, CopyBar bar, bool needsSource, bool isReverse)
    {
        string? from = needsSource ? Address(session, _from, FromVariable) : null;
        string to = Address(session, _to, ToVariable);
        try
        {
            return new Follower(new FollowOptions
            {
                Source = isReverse ? to : from,
                Target = isReverse ? from! : to,
                Jobs = session.Get(_jobs),
                PgDump = session.Get(_pgDump)!,
                NoOwner = session.Get(_noOwner),
                Overwrite = session.Get(_overwrite),
                AcceptDifferences = session.Get(_accept),
                Recopy = session.Get(_recopy) ?? [],
                Log = message => bar.Say(Show(message)),
                Progress = bar,
            });
        }
        catch (ArgumentException error)
        {
            throw new UsageException(error.Message);
        }
    }

    // Names and keys are users' text, which must neither break a line nor reach the terminal as an escape sequence.
    private static string Show(string text) => string.Concat(text.Select(static letter => char.IsControl(letter) ? '?' : letter));

    [GeneratedRegex(@"(?<=://[^:/@\s]*:).*(?=@)|(?<=\b(password|pwd)\s*=).*(?=')",
        RegexOptions.IgnoreCase | RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Password();

    private delegate Follower Opener(bool needsSource = true, bool isReverse = false);
}
