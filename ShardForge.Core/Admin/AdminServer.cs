using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>
/// Serves admin clients that arrive through the local pipe or the peer port. It limits their number and accepts none after shutdown.
/// </summary>
/// <remarks>Thread-safe. An idle session uses no thread.</remarks>
internal sealed partial class AdminServer(InProcessAdmin admin, string nodeId, ILogger logger, AuditLog audit) : IAsyncDisposable
{
    private const int SessionsMax = 32;

    private static readonly TimeSpan s_stopLimit = TimeSpan.FromSeconds(5), s_refusalLimit = TimeSpan.FromSeconds(1);

    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _gate = new();
    private readonly HashSet<Task> _sessions = [];
    private readonly LentStores _stores = new();

    /// <summary>Serves one client until it disconnects. Never throws. The caller keeps ownership of the streams.</summary>
    /// <param name="input">The stream of requests.</param>
    /// <param name="output">The stream for replies, which may be the same stream.</param>
    /// <param name="administrator">Who the client is.</param>
    public async Task ServeAsync(Stream input, Stream output, AuditActor administrator)
    {
        audit.Administrator = administrator;
        TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
        bool hasPlace;
        lock (_gate)
        {
            if (_stopping.IsCancellationRequested)
                return;
            hasPlace = _sessions.Count < SessionsMax;
            _sessions.Add(ended.Task);
        }

        try
        {
            if (hasPlace)
                await new AdminSession(input, output, admin, _stores, Note, audit).ServeAsync(_stopping.Token).ConfigureAwait(false);
            else
                await RefuseAsync(output).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // A failed client connection does not affect the node.
            LogBroken(logger, nodeId, error.Message);
        }
        finally
        {
            lock (_gate)
                _sessions.Remove(ended.Task);
            ended.SetResult();
        }
    }

    /// <summary>Cancels all sessions and waits for them for a limited time. Safe to call twice.</summary>
    public async ValueTask DisposeAsync()
    {
        // Cancel before copying the list, so that no session can start after the copy.
        await _stopping.CancelAsync().ConfigureAwait(false);
        Task[] sessions;
        lock (_gate)
            sessions = [.. _sessions];
        await Task.WhenAll(sessions).WaitAsync(s_stopLimit, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task RefuseAsync(Stream output)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(_stopping.Token);
        limit.CancelAfter(s_refusalLimit);
        OverloadedException error = new(
            $"{SessionsMax} programs administer node {nodeId} at the moment, and no more are accepted. Nothing was done.");
        await AdminFrame.Of(AdminFrameKind.Failure, AdminFailure.Of(error), AdminJson.Default.AdminFailure).WriteAsync(output, limit.Token)
            .ConfigureAwait(false);
    }

    private void Note(AdminRequest request)
    {
        if (!request.DryRun && request.Command is AdminCommand.MoveLeader or AdminCommand.SplitShard or AdminCommand.RemoveNode)
            LogAsked(logger, nodeId, request.Command, request.Shard, request.Node is null ? null : LogText.Escape(request.Node));
    }

    [LoggerMessage(EventId = 1100, Level = LogLevel.Information,
        Message = "Node {Node}: an administrator asks for {Command} (shard {Shard}, node {Target})")]
    private static partial void LogAsked(ILogger logger, string node, AdminCommand command, int? shard, string? target);

    [LoggerMessage(EventId = 1101, Level = LogLevel.Debug, Message = "Node {Node}: the connection of an administrator ended: {Reason}")]
    private static partial void LogBroken(ILogger logger, string node, string reason);
}
