using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>purge</c>, which replaces the files of all nodes to erase deleted data, to encrypt, or to rotate keys.</summary>
internal static class PurgeCommand
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(250), s_quiet = TimeSpan.FromSeconds(2);

    public static Command Create(ToolHost host)
    {
        Option<string?> rate = new("--bytes-per-second")
        {
            Description = "The rate at which each node rewrites its data. The default is 64MiB.",
            HelpName = "size",
        };
        Option<bool> noWait = new("--no-wait") { Description = "Return as soon as the purge has started." };
        Option<bool> wait = new("--wait") { Description = "Wait until the running purge has ended." };
        ToolCommand purge = new("purge",
            "Rewrites the files of all nodes, until none has data from before. This erases deleted data, encrypts existing data and "
            + "rotates the data keys. The purge goes on if the command is interrupted.",
            "shardforge purge --data /var/lib/orders")
        {
            rate, noWait,
            host.RunOnNode(
                new("status", "Shows the progress of the latest purge, what it waits for, and the bytes under each key.",
                    "shardforge purge status --data /var/lib/orders") { wait },
                (session, admin, token) => ShowAsync(session, admin, session.Get(wait), token)),
            host.RunOnNode(
                new("cancel", "Stops the running purge. What it has rewritten stays so.", "shardforge purge cancel --data /var/lib/orders"),
                static async (session, admin, token) => await ActionCommands.TellAsync(session, await admin.CancelPurgeAsync(token))),
        };
        return host.RunOnNode(purge, async (session, admin, token) =>
        {
            AdminAction started = await admin.StartPurgeAsync(session.Get(rate) is { } text ? ParseRate(text) : null, token);
            if (session.Get(noWait))
                return await ActionCommands.TellAsync(session, started);
            await session.TellAsync($"{started.Text}");
            return await ShowAsync(session, admin, waits: true, token);
        });
    }

    private static long ParseRate(string text)
    {
        try
        {
            return SettingText.ParseBytes<long>(text) is > 0 and long bytes ? bytes : throw new FormatException("It must be above zero.");
        }
        catch (FormatException error)
        {
            throw new UsageException($"--bytes-per-second cannot be used: {error.Message}");
        }
    }

    private static async Task<int> ShowAsync(Session session, IClusterAdmin admin, bool waits, CancellationToken cancellationToken)
    {
        PurgeStatus status = await admin.GetPurgeAsync(cancellationToken);
        string[] told = [];
        for (long toldAt = TimeProvider.System.GetTimestamp(); waits && status.State == PurgeState.Running;)
        {
            if (TimeProvider.System.GetElapsedTime(toldAt) >= s_quiet)
            {
                string[] lines = [Summarize(session, status), .. status.Obstacles];
                foreach (string line in lines.Except(told, StringComparer.Ordinal))
                    await session.TellAsync($"{Cell.Text(line)}");
                (told, toldAt) = (lines, TimeProvider.System.GetTimestamp());
            }

            await Task.Delay(s_look, cancellationToken);
            status = await admin.GetPurgeAsync(cancellationToken);
        }

        if (session.Output.IsJson)
        {
            await session.Output.WriteJsonAsync(status, CliJson.Default.PurgeStatus);
        }
        else
        {
            await session.Output.WriteRowsAsync(["node", "done", "replicas", "rewritten", "keys"], status.Nodes.Select(node => (string?[])
            [
                node.Node, node.IsDone ? "yes" : "no", $"{Cell.Of(node.ReplicasDone)} of {Cell.Of(node.Replicas)}",
                session.Output.Size(node.RewrittenBytes),
                string.Join(", ", node.BytesByKey.Select(key => $"{key.Key}: {session.Output.Size(key.Value)}")),
            ]));
        }

        foreach (string line in status.Obstacles.Prepend(Summarize(session, status)))
            await session.TellAsync($"{Cell.Text(line)}");
        foreach (string view in status.MaterializedViews)
            await session.TellAsync($"The materialized view {Cell.Text(view)} keeps the rows of its last refresh, also deleted ones.");
        return waits && status.State == PurgeState.Cancelled ? ExitCode.Difference : ExitCode.Done;
    }

    private static string Summarize(Session session, PurgeStatus status) => status.State switch
    {
        PurgeState.None => "No purge has been started.",
        PurgeState.Done => "The purge is done: no node has a file with data from before its start.",
        PurgeState.Cancelled => "The purge was cancelled, and files from before its start may be left.",
        _ => $"{Cell.Of(status.Nodes.Sum(static node => node.ReplicasDone))} of {Cell.Of(status.Nodes.Sum(static node => node.Replicas))} "
            + $"replicas and {Cell.Of(status.Nodes.Count(static node => node.IsDone))} of {Cell.Of(status.Nodes.Count)} nodes are done, "
            + $"and {session.Output.Size(status.Nodes.Sum(static node => node.RewrittenBytes))} are rewritten.",
    };
}
