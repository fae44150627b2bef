using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Previews and runs the actions that change the cluster, and records who asked for each.</summary>
internal sealed partial class ConsoleActions(Func<IClusterAdmin> admin, ShardForgeConsoleOptions options, ILogger logger)
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(5);

    public async Task<IResult> RunAsync(HttpContext context, string name)
    {
        if (!options.AllowActions)
            return ConsoleAccess.Forbid("The console is read-only without the option AllowActions. Nothing was changed.");
        string user = ConsoleAccess.UserOf(context);
        if (await ConsoleAnswer.TryReadAsync(context, ConsoleJson.Default.ActionRequest).ConfigureAwait(false) is not { } request
            || Find(name, request, user) is not (string what, Func<CancellationToken, Task<AdminAction>> run))
            return ConsoleAnswer.Malformed;

        return await ConsoleAnswer.RunAsync(context, s_limit, "The action has not finished after five minutes. It may still do so.",
            ConsoleJson.Default.AdminAction, token => !request.IsConfirmed ? run(token)
                : RecordAsync(user, what, () => run(token), static action => action.IsDone ? null : action.Text)).ConfigureAwait(false);
    }

    /// <summary>Runs something that changes the cluster, and records who asked for it and how it ended.</summary>
    /// <remarks>
    /// The request is recorded by itself, because an action can take effect although its caller gets no answer. The action does not wait
    /// for the history, because it may be the one that gives the cluster a leader again.
    /// </remarks>
    public async Task<T> RecordAsync<T>(string user, string what, Func<Task<T>> run, Func<T, string?> findFailure)
    {
        LogAction(logger, user, what.ReplaceLineEndings(" "));
        Task recording = admin().RecordActionAsync($"Asked in the console to {what}.", user, CancellationToken.None);
        string outcome = $"It is not known whether the request to {what} took effect.";
        try
        {
            T result = await run().ConfigureAwait(false);
            outcome = findFailure(result) is { } failure ? Failed(failure) : $"The request to {what} succeeded.";
            return result;
        }
        catch (Exception error) when (error is not (OperationCanceledException or OutcomeUnknownException))
        {
            outcome = Failed(error.Message);
            throw;
        }
        finally
        {
            await Task.WhenAll(recording, admin().RecordActionAsync(outcome, user, CancellationToken.None))
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        string Failed(string why) => $"The request to {what} failed. {why}";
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
            ("cancel", { ProcessId: { } id }) =>
                ($"cancel the statement of session {id}", token => admin().CancelSessionAsync(id, terminates: false, dryRun, token)),
            ("terminate", { ProcessId: { } id }) =>
                ($"terminate session {id}", token => admin().CancelSessionAsync(id, terminates: true, dryRun, token)),
            ("cancel-task", { Node: { } node, Task: { } id }) =>
                ($"cancel task {id} on node {node}", token => admin().CancelTaskAsync(node, id, dryRun, token)),

            // A backup goes on when the browser leaves or the request's time is up. The list of tasks can cancel it.
            ("back-up", _) =>
                ("back up now", token => admin().BackupNowAsync(full: false, dryRun, CancellationToken.None).WaitAsync(token)),
            _ => null,
        };
    }

    [LoggerMessage(11000, LogLevel.Information, "Console user {User} asked to {Action}.")]
    private static partial void LogAction(ILogger logger, string user, string action);
}

/// <summary>The arguments of an action. Unless it is confirmed, the action is only previewed (a dry run).</summary>
internal sealed record ActionRequest(bool IsConfirmed, string? Node, int? Shard, string? Name, string? Value, int? ProcessId, long? Task);
