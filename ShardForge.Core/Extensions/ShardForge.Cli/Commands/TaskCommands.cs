using System.CommandLine;
using System.Text.Json;

namespace ShardForge.Cli.Commands;

/// <summary>The commands <c>tasks</c> and <c>tasks cancel</c>.</summary>
internal static class TaskCommands
{
    public static Command Create(ToolHost host)
    {
        Option<bool> all = new("--all") { Description = "Also list the recurring tasks that have no trouble." };
        ToolCommand command = new("tasks", "Lists the background work of all nodes, with its progress and errors.",
            "shardforge tasks --data /var/lib/orders --all")
        {
            all, Cancel(host),
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            BackgroundTaskStatus[] tasks = [.. (await admin.GetTasksAsync(token))
                .Where(task => session.Get(all) || task is not { IsRecurring: true, State: BackgroundTaskState.Running, Failures: 0 })];
            string[] columns = ["node", "id", "task", "state", "shard", "detail", "progress", "started", "last error"];
            await session.Output.WriteListAsync(tasks, CliJson.Default.IReadOnlyListBackgroundTaskStatus, columns, static task =>
            [
                task.Node, Cell.Of(task.Id), task.Name, JsonNamingPolicy.CamelCase.ConvertName(task.State.ToString()), Cell.Of(task.Shard),
                OneLine(task.Detail), Progress(task), Cell.Of(task.StartedAt), OneLine(task.LastError),
            ]);
            return ExitCode.Done;
        });
    }

    private static ToolCommand Cancel(ToolHost host)
    {
        Argument<string> node = new("node") { Description = "The node that runs the task." };
        Argument<long> id = new("id") { Description = "The task's id." };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand cancel = new("cancel", "Cancels a backup, restore, scrub or manual compaction.",
            "shardforge tasks cancel n1 1767225600001 --data /var/lib/orders")
        {
            node, id, dryRun,
        };
        return host.RunOnNode(cancel, async (session, admin, token) => await ActionCommands.TellAsync(session,
            await admin.CancelTaskAsync(session.Get(node), session.Get(id), session.Get(dryRun), token)));
    }

    private static string? Progress(BackgroundTaskStatus task) => task switch
    {
        { Done: null } => null,
        { Total: null } => $"{Cell.Of(task.Done)} {task.Unit}",
        _ => $"{Cell.Of(task.Done)} of {Cell.Of(task.Total)} {task.Unit}",
    };

    // A table's name may contain tabs, line breaks or escape sequences.
    private static string? OneLine(string? text) =>
        text is null ? null : new string([.. text.Select(static letter => char.IsControl(letter) ? ' ' : letter)]);
}
