using Aspire.Hosting.ApplicationModel;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using ShardForge;
using ShardForge.Admin;

namespace Aspire.Hosting;

/// <summary>Reports what <c>shardforge status</c> would. It asks the nodes through their directories, so they need no HTTP port.</summary>
internal sealed class ClusterHealthCheck(ShardForgeClusterResource cluster) : IHealthCheck
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(5);

    public async Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default)
    {
        ClusterOverview?[] answers = await Task.WhenAll(cluster.Ports.Keys.Select(node => AskAsync(node, cancellationToken)))
            .ConfigureAwait(false);

        // A node that is starting or cut off sees a worse cluster than the others, which name that node as a problem.
        if (answers.OfType<ClusterOverview>().MinBy(static answer => answer.Health) is not { } status)
            return HealthCheckResult.Unhealthy("No storage node answers. Each project with the role Storage has to call AddShardForge.");
        HealthStatus health = status.Health switch
        {
            ClusterHealth.Healthy => HealthStatus.Healthy,
            ClusterHealth.Degraded => HealthStatus.Degraded,
            _ => HealthStatus.Unhealthy,
        };
        return new HealthCheckResult(health, string.Join('\n', status.Problems.Prepend(status.Summary)));
    }

    private async Task<ClusterOverview?> AskAsync(string node, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_patience);
        try
        {
            if (await AdminConnection.TryOpenAsync(Path.Combine(cluster.DataDirectory, node), limit.Token).ConfigureAwait(false)
                is not { } admin)
            {
                return null;
            }

            await using (admin.ConfigureAwait(false))
                return await admin.GetStatusAsync(limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or IOException or OperationCanceledException)
        {
            return null;
        }
    }
}
