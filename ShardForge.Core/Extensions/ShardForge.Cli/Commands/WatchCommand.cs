using System.CommandLine;
using System.Text.Json;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>watch</c>, which prints the change feed as changes are committed.</summary>
internal static class WatchCommand
{
    public static Command Create(ToolHost host)
    {
        Argument<KeyRange> prefix = EntryCommands.PrefixArgument();
        Option<int?> limit = EntryCommands.LimitOption("Stop after this many changes, instead of at Ctrl+C.");
        ToolCommand command = new("watch", "Prints every change of keys, as it is committed. With --json one document in each line.",
            "shardforge watch user/ --data /var/lib/orders",
            "shardforge watch --json --data /var/lib/orders")
        {
            prefix, limit,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            long left = session.Get(limit) ?? long.MaxValue;
            if (left == 0)
                return ExitCode.Done;
            await foreach (ChangeSet set in admin.WatchAsync(session.Get(prefix), FeedPosition.Now, token))
            {
                foreach (KeyChange change in set.Changes)
                {
                    await session.Output.WriteLineAsync(session.Output.IsJson ? ToJson(set, change) : ToLine(set, change));
                    if (--left == 0)
                        return ExitCode.Done;
                }

                await session.Console.Output.FlushAsync(token);
            }

            return ExitCode.Done;
        });
    }

    private static string ToLine(ChangeSet set, KeyChange change) => change.Value is { } value
        ? $"{Cell.Of(set.CommittedAt)}\tput\t{KeyText.Show(change.Key)}\t{KeyText.Show(value)}"
        : $"{Cell.Of(set.CommittedAt)}\tdelete\t{KeyText.Show(change.Key)}";

    private static string ToJson(ChangeSet set, KeyChange change) => JsonSerializer.Serialize(
        new Change(set.CommittedAt, KeyText.ShowLines(change.Key), change.Value is null ? null : KeyText.ShowLines(change.Value)),
        CliJson.Plain.Change);
}
