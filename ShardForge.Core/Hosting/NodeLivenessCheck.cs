using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace ShardForge.Hosting;

/// <summary>
/// The liveness check: fails only if restarting the process would help, because the node was stopped, its write-ahead log has failed,
/// or it was removed and would return as a client node. Failures of other nodes do not affect it.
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
        try
        {
            cluster.GetStatus();
            if (cluster.Node is { Config.Role: { List.Count: > 0, Own: null, IsClient: false }, Metadata.Rejection: { } rejection })
                return rejection.Message;
            return cluster.Node.LogFailure is { } failure
                ? $"The log of {cluster.NodeId} accepts no writes until a restart: {failure.Message}"
                : null;
        }
        catch (ObjectDisposedException)
        {
            return "The node is stopped.";
        }
    }
}
