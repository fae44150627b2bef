using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli;

/// <summary>The console and common options that all commands share, with helpers that attach a command's action.</summary>
internal sealed class ToolHost(ToolConsole console)
{
    public ToolConsole Console => console;

    public CommonOptions Options { get; } = new();

    /// <summary>
    /// Sets a command's action, <paramref name="run"/>, which returns the exit code. An exception becomes a message and a failure code.
    /// </summary>
    public ToolCommand Run(ToolCommand command, Func<Session, CancellationToken, Task<int>> run)
    {
        command.SetAction((parsed, cancellationToken) => new Session(parsed, console, Options).RunAsync(run, cancellationToken));
        return command;
    }

    /// <summary>Sets the action of a command that works on a running node or on a stopped node's directory.</summary>
    public ToolCommand RunOn(ToolCommand command, Func<Session, Target, CancellationToken, Task<int>> run) =>
        Run(command, async (session, cancellationToken) =>
        {
            await using Target target = await session.OpenTargetAsync(cancellationToken);
            return await run(session, target, cancellationToken);
        });

    /// <summary>Sets the action of a command that needs a running node.</summary>
    public ToolCommand RunOnNode(ToolCommand command, Func<Session, IClusterAdmin, CancellationToken, Task<int>> run) =>
        RunOn(command, (session, target, cancellationToken) => run(session, target.Node, cancellationToken));
}
