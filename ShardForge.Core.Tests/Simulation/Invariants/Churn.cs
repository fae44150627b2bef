using ShardForge.Metadata;
using ShardForge.Metadata.Group;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that the placement does not copy a shard again and again (R127).</summary>
internal static class Churn
{
    /// <summary>The load is good for six copies in a run. The rest is for repairs, and for nodes that come and go.</summary>
    private const int CopiesMax = 16;

    private static readonly Dictionary<(SimulatedProcess Planner, string Step), int> s_copies = [];

    public static void Reset() => s_copies.Clear();

    [Hook(typeof(MetadataLog), nameof(MetadataLog.Placed), Kind = HookKind.Observes)]
    public static void CountCopy(object logger, string node, string step, MetadataOutcome outcome)
    {
        if (outcome != MetadataOutcome.Ok || !step.StartsWith(nameof(AddReplicaCommand), StringComparison.Ordinal))
            return;
        (SimulatedProcess, string) ofShard = (Scheduler.Current.Process, step.Split(',')[0]);
        if ((s_copies[ofShard] = s_copies.GetValueOrDefault(ofShard) + 1) > CopiesMax)
            Invariants.Fail($"has planned more than {CopiesMax} copies of one shard, the last with {step}");
    }
}
