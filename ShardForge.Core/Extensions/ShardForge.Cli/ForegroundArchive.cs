using ShardForge.Admin;
using ShardForge.Backup;

namespace ShardForge.Cli;

/// <summary>Runs continuous archiving through this process, reconnecting after node restarts, until it is stopped or interrupted.</summary>
internal sealed class ForegroundArchive(Session session, IObjectStore store, string storeName, ArchiveOptions options)
{
    /// <summary>How long the node may take to upload the pending changes after an interrupt.</summary>
    public static readonly TimeSpan EndLimit = TimeSpan.FromSeconds(40);

    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(1);

    /// <returns>The archive's final status.</returns>
    public async Task<ArchiveStatus> RunAsync(IClusterAdmin node, CancellationToken interrupted)
    {
        for (bool wasLost = false; ; wasLost = true)
        {
            try
            {
                if (wasLost)
                    await WaitForNodeAsync(node, interrupted);
                await session.TellAsync($"Changes go to {storeName} for as long as this command runs. Ctrl+C ends it.");
                return await SendAsync(node, interrupted);
            }
            catch (Exception error) when (!interrupted.IsCancellationRequested && (IsLoss(error) || (wasLost && IsTransient(error))))
            {
                await session.TellAsync($"The archive waits, and the cluster keeps the changes meanwhile: {error.Message}");
            }
        }
    }

    private static bool IsLoss(Exception error) => error is OutcomeUnknownException or ShardForgeException { IsTransient: true };

    // After a first success these errors count as transient: the store may be down, or the node may not have noticed the lost connection
    // yet.
    private static bool IsTransient(Exception error) => error is ShardForgeException or IOException or InvalidOperationException;

    private static async Task WaitForNodeAsync(IClusterAdmin node, CancellationToken interrupted)
    {
        while (true)
        {
            await Task.Delay(s_pause, interrupted);
            try
            {
                if (await node.GetStatusAsync(interrupted) is { Health: not ClusterHealth.Unhealthy } status
                    && !status.ProblemDetails.Any(static problem => problem.Kind == HealthProblemKinds.NoLeader))
                    return;
            }
            catch (Exception error) when (IsTransient(error))
            {
                // The node is not back yet.
            }
        }
    }

    private async Task<ArchiveStatus> SendAsync(IClusterAdmin node, CancellationToken interrupted)
    {
        using CancellationTokenSource givenUp = new();
        Task<ArchiveStatus> running = node.RunArchiveAsync(store, storeName, options, givenUp.Token);
        try
        {
            return await running.WaitAsync(interrupted);
        }
        catch (OperationCanceledException) when (interrupted.IsCancellationRequested)
        {
            givenUp.CancelAfter(EndLimit);
            return await node.StopArchiveAsync(options.Chain, givenUp.Token);
        }
        finally
        {
            await givenUp.CancelAsync();
            await ((Task)running).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
