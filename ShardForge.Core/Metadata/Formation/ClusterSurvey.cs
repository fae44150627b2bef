using System.Net;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>What the nodes at some addresses have answered to one round of a <see cref="ClusterInquiry"/>.</summary>
/// <param name="Answers">The answers, without those of addresses that were silent or are the asking node's own.</param>
internal sealed record ClusterSurvey(IReadOnlyList<SurveyAnswer> Answers)
{
    public static ClusterSurvey None { get; } = new([]);

    /// <summary>Whether the asking node has answered at one of the addresses.</summary>
    public bool ReachedItself { get; init; }

    /// <summary>The clusters that have answered. The nodes with another cluster name do not tell their state, and count as one.</summary>
    public IEnumerable<SurveyedCluster> Clusters => Answers
        .Where(static answer => answer.View is null or { Record: not null })
        .GroupBy(static answer => answer.View?.Record!.ClusterId)
        .Select(static cluster => new SurveyedCluster([.. cluster]));

    public SurveyedCluster? Find(Guid clusterId) => Clusters.FirstOrDefault(cluster => cluster.State?.ClusterId == clusterId);

    /// <summary>Whether a member has answered from its registered data directory, and takes part in its cluster.</summary>
    public bool IsUp(ClusterState state, string nodeId) => state.FindNode(nodeId) is { } node && Answers.Any(answer =>
        answer.View is { Standing: not FormationStatus.Refused } view && view.NodeId == nodeId && view.InstanceId == node.InstanceId);
}

/// <summary>One node's answer to an inquiry.</summary>
/// <param name="Address">The address that was asked.</param>
/// <param name="View">The node's description of itself, or null if it has refused the asking node's cluster name.</param>
/// <param name="Refusal">The text of that refusal, which has both names.</param>
internal sealed record SurveyAnswer(EndPoint Address, FormationView? View, string? Refusal = null);

/// <summary>The answers of one cluster's nodes.</summary>
internal sealed record SurveyedCluster(IReadOnlyList<SurveyAnswer> Answers)
{
    /// <summary>The newest state that one of the nodes knows, or null for a cluster with another name.</summary>
    public ClusterState? State => Answers.Select(static answer => answer.View?.Record).MaxBy(static state => state?.Version);

    public IReadOnlyList<EndPoint> Addresses => [.. Answers.Select(static answer => answer.Address)];

    /// <summary>The number of nodes that have answered. One node may have answered at several addresses.</summary>
    public int NodeCount => Answers.DistinctBy(static answer => (object?)answer.View?.InstanceId ?? answer.Address).Count();

    /// <summary>Whether the cluster takes writes. One with another name does not say, so two answers count as that.</summary>
    public bool IsServing => State is null ? NodeCount > 1 : Answers.Any(static answer => answer.View!.Standing == FormationStatus.Formed);

    /// <summary>Whether all its nodes that have answered have given up serving, for the rest of their runs.</summary>
    public bool HasGivenUp => Answers.All(static answer => answer.View?.Standing == FormationStatus.Refused);

    /// <summary>Names the cluster and one of its addresses, as in "10.0.0.1:7400 is in cluster 3fa85f64-…".</summary>
    public override string ToString() => State is { } state
        ? $"{EndPointText.Format(Answers[0].Address)} is in cluster {state.ClusterId}"
        : $"{EndPointText.Format(Answers[0].Address)} is in a cluster with another name ({Answers[0].Refusal})";
}
