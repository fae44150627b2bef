using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace ShardForge.Hosting;

/// <summary>
/// The liveness check: fails only if the node will not serve again without a restart, because it was stopped or has stopped itself, its
/// write-ahead log has failed, or its cluster has removed or refused it. It passes while the node waits for others or catches up.
/// </summary>
internal sealed class NodeLivenessCheck(ShardForgeCluster cluster) : IHealthCheck
{
    public Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        string? fault = FindFault();
        return Task.FromResult(
            fault is null ? HealthCheckResult.Healthy($"{cluster.NodeId} runs.")
            : new HealthCheckResult(context.Registration.FailureStatus, fault));
    }

    private string? FindFault()
    {
        if (cluster.Node.Fault is { } fault)
            return fault;
        try
        {
            cluster.GetStatus();
            if (cluster.Node.FinalFailure is { } final)
                return final.Message;

            // A log that has found the heap full is opened again within moments.
            return cluster.Node.LogFailure is { InnerException: not OutOfMemoryException } failure
                ? $"The log of {cluster.NodeId} accepts no writes until a restart: {failure.Message}"
                : null;
        }
        catch (ObjectDisposedException)
        {
            return "The node is stopped.";
        }
    }
}
