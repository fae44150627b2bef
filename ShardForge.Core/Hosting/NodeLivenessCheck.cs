using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace ShardForge.Hosting;

/// <summary>
/// The liveness check: fails only if restarting the process would help, because the node was stopped or its write-ahead log has failed.
/// Other nodes do not affect it.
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
