using System.Net;
using ShardForge.Metadata.Formation;

namespace ShardForge.Metadata.Members;

/// <summary>The other nodes that a node's settings name, and whether they are in its directory's cluster (R162). It does no I/O.</summary>
/// <param name="Setting">The setting that names them: <c>StorageNodes</c>, <c>Members</c> or <c>Join</c>.</param>
/// <param name="Others">Their addresses.</param>
/// <param name="NamesItself">Whether the setting has the node's own entry too.</param>
internal sealed record NamedNodes(string Setting, IReadOnlyList<EndPoint> Others, bool NamesItself)
{
    public const string Join = "Join";

    public static NamedNodes None { get; } = new(Join, [], NamesItself: false);

    /// <summary>The named addresses at which a member has answered in this run. They may be other names for its registered one.</summary>
    public IReadOnlyList<EndPoint> Heard { get; init; } = [];

    /// <summary>Whether the node must hear from a named node before it serves, because nothing links its directory to them.</summary>
    /// <remarks>
    /// A single node that names itself may be growing, so that no member can confirm it; see <see cref="LacksMajority"/>.
    /// </remarks>
    /// <param name="state">The directory's newest cluster state.</param>
    /// <param name="record">Its formation record, which may have a member's earlier address.</param>
    public bool NeedsConfirmation(ClusterState state, ClusterState record) =>
        AreStrangers(state, record) && (state.HasSeveralNodes || !NamesItself);

    /// <summary>
    /// Whether a single node that names itself must wait, because the silent nodes of its list could be the majority of another cluster.
    /// It may grow once a majority, with itself, has answered as empty or as its own cluster.
    /// </summary>
    public bool LacksMajority(ClusterSurvey survey, ClusterState state, ClusterState record)
    {
        int agreeing = 1 + survey.Answers.Select(static answer => answer.View).OfType<FormationView>()
            .Where(view => view.Record is null || view.Record.ClusterId == state.ClusterId)
            .DistinctBy(static view => view.InstanceId).Count();

        // Join may have another name for the node's own address.
        int named = Others.Count + (survey.ReachedItself ? 0 : 1);
        return NamesItself && !state.HasSeveralNodes && AreStrangers(state, record) && agreeing <= named / 2;
    }

    /// <summary>Finds another cluster to which the settings lead at least as well as to the node's own, or returns null.</summary>
    /// <remarks>
    /// The cluster with more answers wins. If one named node is down and another is a stray, the answers are even. The members'
    /// registered addresses then decide: the settings name three nodes of the sound cluster, and one of the stray's.
    /// </remarks>
    /// <param name="survey">The answers of the named nodes.</param>
    /// <param name="own">The directory's newest cluster state.</param>
    /// <param name="linked">The named addresses that were not asked, because a member is connected there.</param>
    /// <param name="isConfirmed">Whether the node counts for its own cluster; see <see cref="NeedsConfirmation"/>.</param>
    /// <param name="ownAddress">The node's address, which another cluster may have for a member.</param>
    public SurveyedCluster? FindRival(
        ClusterSurvey survey, ClusterState own, IReadOnlyList<EndPoint> linked, bool isConfirmed, EndPoint? ownAddress)
    {
        IReadOnlyList<EndPoint> answered = [.. linked, .. survey.Find(own.ClusterId)?.Addresses ?? []];
        (int, int, bool) weight =
            (answered.Count + (isConfirmed ? 1 : 0), CountNamed(own, [.. answered, .. Heard]) + 1, own.HasSeveralNodes);
        return survey.Clusters
            .Where(cluster => cluster.State?.ClusterId != own.ClusterId && !cluster.HasGivenUp && Weigh(cluster).CompareTo(weight) >= 0)
            .MaxBy(cluster => (cluster.IsServing, Weigh(cluster)));

        (int, int, bool) Weigh(SurveyedCluster cluster) => (
            cluster.NodeCount,
            CountNamed(cluster.State, cluster.Addresses) + (ownAddress is not null && cluster.State?.Knows(ownAddress) == true ? 1 : 0),
            cluster.State?.HasSeveralNodes == true);
    }

    // Join is often out of date, or has another name for a member's address, so it counts only for a directory that has always been alone.
    private bool AreStrangers(ClusterState state, ClusterState record) => Others.Count > 0
        && (Setting == Join ? state.Nodes.Count == 1 : !Others.Any(address => state.Knows(address) || record.Knows(address)));

    private int CountNamed(ClusterState? state, IReadOnlyList<EndPoint> answered) =>
        Others.Count(address => answered.Contains(address) || state?.Knows(address) == true);
}
