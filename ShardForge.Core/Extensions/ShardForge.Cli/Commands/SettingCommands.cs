using System.CommandLine;

namespace ShardForge.Cli.Commands;

/// <summary>The commands for cluster-wide settings: <c>settings list|get|set|reset|history</c>.</summary>
internal static class SettingCommands
{
    public static Command Create(ToolHost host) =>
        new("settings", "Shows and changes the settings of the whole cluster.")
        {
            List(host), Get(host), Set(host), Reset(host), History(host),
        };

    private static ToolCommand List(ToolHost host) => host.RunOnNode(
        new("list", "Lists the settings that can be changed while the cluster runs.", "shardforge settings list --data /var/lib/orders"),
        static async (session, admin, token) =>
        {
            await session.Output.WriteListAsync(await admin.GetSettingsAsync(token), CliJson.Default.IReadOnlyListSettingValue,
                ["name", "value", "default", "allowed"],
                static setting => [setting.Name, setting.Value, setting.Default, setting.Range]);
            return ExitCode.Done;
        });

    private static ToolCommand Get(ToolHost host)
    {
        Argument<string> name = NameArgument();
        ToolCommand get = new("get", "Prints the value of a setting.", "shardforge settings get history.window --data /var/lib/orders")
        {
            name,
        };
        return host.RunOnNode(get, async (session, admin, token) =>
        {
            SettingValue setting = (await admin.GetSettingsAsync(token)).FirstOrDefault(known => known.Name == session.Get(name))
                ?? throw new InvalidOperationException(
                    $"The node knows no setting '{session.Get(name)}'; 'shardforge settings list' has them.");
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(setting, CliJson.Default.SettingValue);
            else
                await session.Output.WriteLineAsync(setting.Value);
            return ExitCode.Done;
        });
    }

    private static ToolCommand Set(ToolHost host)
    {
        Argument<string> name = NameArgument(), value = new("value") { Description = "Times as 2h or 02:00:00, sizes as 64MiB, or none." };
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand set = new("set", "Changes a setting, on all nodes and without a restart.",
            "shardforge settings set history.window 2h --data /var/lib/orders --dry-run")
        {
            name, value, dryRun,
        };
        return host.RunOnNode(set, async (session, admin, token) => await ActionCommands.TellAsync(session,
            await admin.SetSettingAsync(session.Get(name), session.Get(value), session.Get(dryRun), Caller, token)));
    }

    private static ToolCommand Reset(ToolHost host)
    {
        Argument<string> name = NameArgument();
        Option<bool> dryRun = ActionCommands.DryRunOption();
        ToolCommand reset = new(
            "reset", "Resets a setting to its default.", "shardforge settings reset history.window --data /var/lib/orders")
        {
            name, dryRun,
        };
        return host.RunOnNode(reset, async (session, admin, token) => await ActionCommands.TellAsync(session,
            await admin.SetSettingAsync(session.Get(name), value: null, session.Get(dryRun), Caller, token)));
    }

    private static ToolCommand History(ToolHost host)
    {
        Argument<string?> name = new("name") { Description = "Only this setting.", Arity = ArgumentArity.ZeroOrOne };
        name.CompletionSources.Add(Names);
        ToolCommand history = new("history", "Lists who changed which setting, the newest change first.",
            "shardforge settings history --data /var/lib/orders")
        {
            name,
        };
        return host.RunOnNode(history, async (session, admin, token) =>
        {
            await session.Output.WriteListAsync(await admin.GetSettingHistoryAsync(session.Find(name), token),
                CliJson.Default.IReadOnlyListSettingChange, ["changed", "name", "from", "to", "by"],
                static change => [Cell.Of(change.At), change.Name, change.OldValue ?? "default", change.NewValue ?? "default", change.By]);
            return ExitCode.Done;
        });
    }

    private static string Caller => $"{Environment.UserName} at {Environment.MachineName}";

    private static string[] Names => [.. ClusterSetting.All.Select(static setting => setting.Name)];

    private static Argument<string> NameArgument()
    {
        Argument<string> name = new("name") { Description = "The setting's name, from 'settings list'." };
        name.CompletionSources.Add(Names);
        return name;
    }
}
