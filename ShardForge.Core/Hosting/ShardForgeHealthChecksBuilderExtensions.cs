using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace ShardForge.Hosting;

/// <summary>Adds readiness and liveness checks for the node to the application's health checks.</summary>
public static class ShardForgeHealthChecksBuilderExtensions
{
    /// <summary>
    /// Adds a check that reports <see cref="ClusterStatus.Health"/> of the node that <c>AddShardForge</c> registered, with its problems.
    /// </summary>
    /// <param name="builder">The application's health checks.</param>
    /// <param name="name">Name of the check.</param>
    /// <param name="failureStatus">The status to report for an unhealthy or draining node, or null for unhealthy. Any other degraded
    /// node is reported as degraded.</param>
    /// <param name="tags">Tags of the check.</param>
    /// <returns><paramref name="builder"/>.</returns>
    /// <remarks>
    /// Use this for a readiness probe. It contacts no other node and reads no disk, so it may be called often. For a probe that restarts
    /// the process, use <see cref="AddShardForgeLiveness"/>.
    /// </remarks>
    public static IHealthChecksBuilder AddShardForge(
        this IHealthChecksBuilder builder, string name = "shardforge", HealthStatus? failureStatus = null, IEnumerable<string>? tags = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        return builder.Add(new HealthCheckRegistration(
            name, static provider => new NodeHealthCheck(provider.GetRequiredService<ShardForgeCluster>()), failureStatus, tags));
    }

    /// <summary>
    /// Adds a check that fails only if restarting the process would help: the node was stopped, or its write-ahead log has failed. Other
    /// nodes and their quorum do not affect it.
    /// </summary>
    /// <param name="builder">The application's health checks.</param>
    /// <param name="name">Name of the check.</param>
    /// <param name="failureStatus">The status to report on failure, or null for unhealthy.</param>
    /// <param name="tags">Tags of the check.</param>
    /// <returns><paramref name="builder"/>.</returns>
    /// <remarks>
    /// For a liveness probe. A web host answers probes only once it has started: let it start while the node waits
    /// (<see cref="ShardForgeHostingOptions.WaitUntilReady"/>).
    /// </remarks>
    public static IHealthChecksBuilder AddShardForgeLiveness(
        this IHealthChecksBuilder builder, string name = "shardforge-live", HealthStatus? failureStatus = null, IEnumerable<string>? tags = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        return builder.Add(new HealthCheckRegistration(
            name, static provider => new NodeLivenessCheck(provider.GetRequiredService<ShardForgeCluster>()), failureStatus, tags));
    }
}
