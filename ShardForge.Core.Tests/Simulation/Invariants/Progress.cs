using ShardForge.Metadata;
using ShardForge.Node;

namespace ShardForge.Tests.Simulation;

/// <summary>Each step of placement and each move must end. While a fault holds one up, a health problem must say so.</summary>
internal static class Progress
{
    /// <summary>Describes a step or a job that has not ended, or returns null. Backups are left out, because they recur.</summary>
    public static string? FindUnfinished(NodeRuntime node) => FindStep(node.ClusterState, []) ?? node.Transactions.Tasks.All
        .Where(static task => task is { IsRecurring: false, State: BackgroundTaskState.Running, Name: not "backup" })
        .Select(static job => $"its job '{job.Name} {job.Detail}' has not ended").FirstOrDefault();

    public static Task UntilStepsEndOrAreReportedAsync(IEnumerable<Machine> machines) =>
        World.UntilAsync("each step of placement has ended or is reported", () => World.FindAsync(machines, static machine =>
            machine.CallAsync(static node => Task.FromResult(
                node.Db is { } db ? FindStep(db.Node.ClusterState, db.GetStatus().ProblemDetails) : "it is closed"),
                otherwise: "it does not answer")));

    private static string? FindStep(ClusterState state, IReadOnlyList<HealthProblem> problems) =>
        state.Groups.Where(each => each.Group.Change is not null && !IsNamed(each.Shard, problems))
            .Select(static each => $"group {each.Shard} is in the step {each.Group.Change}")
            .Concat(state.Shards.Where(shard => shard.Split is not null && !IsNamed(shard.Shard, problems))
                .Select(static shard => $"shard {shard.Shard} is being split")).FirstOrDefault();

    private static bool IsNamed(ShardId shard, IReadOnlyList<HealthProblem> problems) => problems.Any(problem =>
        problem.Shards.Contains(shard.Value) || (problem.Kind == HealthProblemKinds.Placement
            && problem.Text.Contains(shard == ShardId.Metadata ? "metadata group" : $"shard {shard} ", StringComparison.Ordinal)));
}
