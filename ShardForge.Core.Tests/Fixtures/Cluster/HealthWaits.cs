using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>Waits for health problems and other conditions that take several background rounds.</summary>
internal static class HealthWaits
{
    public static readonly TimeSpan Patience = TimeSpan.FromMinutes(2);

    /// <summary>A cluster in memory whose timeouts are so long that a busy machine changes no leader and fails no call.</summary>
    public static ShardForgeTestClusterOptions Calm { get; } = new()
    {
        Durable = false,
        ShardCount = 3,
        ElectionTimeout = TimeSpan.FromSeconds(3),
        OperationTimeout = Patience,
        ReadyTimeout = Patience,
    };

    /// <summary>Like <see cref="Calm"/>, but with elections that are quick enough to kill nodes.</summary>
    public static ShardForgeTestClusterOptions Mortal { get; } = Calm with { ElectionTimeout = TimeSpan.FromMilliseconds(300) };

    public static HealthProblem? FindProblem(this ShardForgeCluster node, string kind) =>
        node.GetStatus().ProblemDetails.FirstOrDefault(problem => problem.Kind == kind);

    public static async Task<HealthProblem> UntilProblemAsync(
        this ShardForgeCluster node, string kind, Func<HealthProblem, bool>? fits = null)
    {
        HealthProblem? found = null;
        await TestData.UntilAsync(
            () => (found = node.GetStatus()
                .ProblemDetails.FirstOrDefault(each => each.Kind == kind && fits?.Invoke(each) != false)) != null,
            Patience, $"{node.NodeId} reports {kind}");
        return found!;
    }

    public static Task UntilHealthyAsync(this ShardForgeCluster node) =>
        TestData.UntilAsync(() =>
            node.GetStatus() is { Health: ClusterHealth.Healthy, Problems: [] }, Patience, $"{node.NodeId} is healthy");

    public static async Task EventuallyAsync(Func<Task<bool>> condition, string what)
    {
        using CancellationTokenSource limit = new(Patience);
        while (!await condition())
        {
            Assert.That(limit.IsCancellationRequested, Is.False, what);
            await Task.Delay(50);
        }
    }
}
