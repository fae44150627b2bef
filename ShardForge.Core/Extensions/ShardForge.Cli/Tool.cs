using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Invocation;
using System.CommandLine.Parsing;
using ShardForge.Cli.Commands;

namespace ShardForge.Cli;

/// <summary>
/// The entry point of the <c>shardforge</c> command: builds the command tree, parses the arguments and returns the exit code.
/// </summary>
/// <remarks>
/// A call goes from <see cref="Tool"/> to a file in <c>Commands</c>, then to a <see cref="Target"/> (a running node or a stopped node's
/// directory), and to <see cref="ToolOutput"/>. The logic of cluster operations is in <see cref="Admin.IClusterAdmin"/>, never here.
/// </remarks>
internal static class Tool
{
    /// <summary>The parser settings. Response files and option bundling are off, because a key may start with '@' or '-'.</summary>
    public static ParserConfiguration Parser { get; } = new() { ResponseFileTokenReplacer = null, EnablePosixBundling = false };

    public static async Task<int> RunAsync(string[] args, ToolConsole console)
    {
        RootCommand root = Build(console);
        ParseResult parsed = root.Parse(args, Parser);
        if (parsed.Action is ParseErrorAction)
        {
            foreach (ParseError error in parsed.Errors)
                await console.Error.WriteLineAsync($"shardforge: {FollowCommands.HidePasswords(error.Message)}");
            await console.Error.WriteLineAsync($"Try '{NameOf(parsed)} --help'.");
            return ExitCode.Usage;
        }

        InvocationConfiguration configuration = new()
        {
            Output = console.Output,
            Error = console.Error,
            EnableDefaultExceptionHandler = false,
        };
        if (parsed.CommandResult.Parent is CommandResult { Command.Name: "archive" })
            configuration.ProcessTerminationTimeout = ForegroundArchive.EndLimit;
        if (parsed.CommandResult.Command.Name is "serve" or "demo")
            configuration.ProcessTerminationTimeout = ServeCommand.StopLimit;
        int code = await parsed.InvokeAsync(configuration);
        return await console.TryFlushAsync() ? code : ExitCode.Failed;
    }

    public static RootCommand Build(ToolConsole console)
    {
        ToolHost host = new(console);
        RootCommand root = new("Administers a ShardForge cluster, through a node's data directory or its address.")
        {
            ServeCommand.Create(host),
            DemoCommand.Create(host),
            CertificatesCommand.Create(host),
            ClusterCommands.Status(host),
            ClusterCommands.Nodes(host),
            ClusterCommands.Shards(host),
            TaskCommands.Create(host),
            TopCommand.Create(host),
            ClusterCommands.Ping(host),
            ClusterCommands.Transactions(host),
            ClusterCommands.Locks(host),
            ActivityCommands.Sessions(host),
            ActivityCommands.Statements(host),
            ActivityCommands.Databases(host),
            ActivityCommands.Tables(host),
            ActivityCommands.Events(host),
            EntryCommands.Get(host),
            EntryCommands.Scan(host),
            EntryCommands.Put(host),
            EntryCommands.Delete(host),
            WatchCommand.Create(host),
            ClusterCommands.Locate(host),
            ImportCommand.Create(host),
            ExportCommand.Create(host),
            new FollowCommands(host).Create(),
            ActionCommands.Leader(host),
            ActionCommands.Shard(host),
            ActionCommands.Node(host),
            ActionCommands.Upgrade(host),
            SqlCommand.Create(host),
            SettingCommands.Create(host),
            BackupCommands.Backup(host),
            BackupCommands.Restore(host),
            ArchiveCommands.Create(host),
            BackupCommands.Holds(host),
            CheckCommand.Create(host),
            DirectoryCommands.Verify(host),
            DirectoryCommands.Compact(host),
            PurgeCommand.Create(host),
            ActionCommands.Adopt(host),
            DirectoryCommands.Repair(host),
            RecoverCommand.Create(host),
            DirectoryCommands.Inspect(host),
            BundleCommand.Create(host),
            CompletionCommand.Create(host),
        };
        host.Options.AddTo(root);

        // System.CommandLine's own help option would also match /h and /?, which are valid keys.
        foreach (HelpOption found in root.Options.OfType<HelpOption>().ToArray())
            root.Options.Remove(found);
        HelpOption help = new("--help", "-h") { Recursive = true };
        help.Action = new HelpWithExamples((HelpAction)help.Action!);
        root.Options.Add(help);
        return root;
    }

    private static string NameOf(ParseResult parsed)
    {
        List<string> names = [];
        for (SymbolResult? at = parsed.CommandResult; at is CommandResult command; at = at.Parent)
            names.Insert(0, command.Command is RootCommand ? "shardforge" : command.Command.Name);
        return string.Join(' ', names);
    }
}
