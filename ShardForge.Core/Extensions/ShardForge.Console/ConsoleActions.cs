using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Previews and runs the actions that change the cluster, and logs who asked for each.</summary>
internal sealed partial class ConsoleActions(Func<IClusterAdmin> admin, ShardForgeConsoleOptions options, ILogger logger)
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(2);

    public async Task<IResult> RunAsync(HttpContext context, string name)
    {
        if (!options.AllowActions)
            return ConsoleAccess.Forbid("The console is read-only without the option AllowActions. Nothing was changed.");
        string user = ConsoleAccess.UserOf(context);
        if (await ConsoleAnswer.TryReadAsync(context, ConsoleJson.Default.ActionRequest).ConfigureAwait(false) is not { } request
            || Find(name, request, user) is not (string what, Func<CancellationToken, Task<AdminAction>> run))
            return ConsoleAnswer.Malformed;

        // The request is logged before it runs, because an action can take effect although its caller gets no answer.
        if (request.IsConfirmed)
            LogAction(logger, user, what.ReplaceLineEndings(" "));
        return await ConsoleAnswer.RunAsync(context, s_limit, "The action has not finished after two minutes. It may still do so.",
            ConsoleJson.Default.AdminAction, run).ConfigureAwait(false);
    }

    private (string What, Func<CancellationToken, Task<AdminAction>> Run)? Find(string name, ActionRequest request, string user)
    {
        bool dryRun = !request.IsConfirmed;
        return (name, request) switch
        {
            ("drain", { Node: { } node }) => ($"drain node {node}", token => admin().DrainNodeAsync(node, ends: false, dryRun, token)),
            ("undrain", { Node: { } node }) => ($"undrain node {node}", token => admin().DrainNodeAsync(node, ends: true, dryRun, token)),
            ("remove", { Node: { } node }) => ($"remove node {node}", token => admin().RemoveNodeAsync(node, dryRun, token)),
            ("move-leader", { Shard: { } shard, Node: { } node }) =>
                ($"move the leader of shard {shard} to {node}", token => admin().MoveLeaderAsync(shard, node, dryRun, token)),
            ("split", { Shard: { } shard }) => ($"split shard {shard}", token => admin().SplitShardAsync(shard, dryRun, token)),
            ("set", { Name: { } setting, Value: { } value }) =>
                ($"set {setting} to {value}", token => admin().SetSettingAsync(setting, value, dryRun, user, token)),
            ("reset", { Name: { } setting }) =>
                ($"reset {setting}", token => admin().SetSettingAsync(setting, value: null, dryRun, user, token)),
            _ => null,
        };
    }

    [LoggerMessage(9100, LogLevel.Information, "Console user {User} asked to {Action}.")]
    public static partial void LogAction(ILogger logger, string user, string action);
}

/// <summary>The arguments of an action. Unless it is confirmed, the action is only previewed (a dry run).</summary>
internal sealed record ActionRequest(bool IsConfirmed, string? Node, int? Shard, string? Name, string? Value, int? ProcessId);
