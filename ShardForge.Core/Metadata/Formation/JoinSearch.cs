using System.Net;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Metadata.Settings;

namespace ShardForge.Metadata.Formation;

/// <summary>Finds the members that an empty node asks to admit it, anew for each round of <see cref="ClusterJoin"/>.</summary>
/// <remarks>
/// The addresses in the settings decide which cluster that is. Once the node knows the cluster, any member will do. A node that would
/// replace a data directory which a group still needs asks nobody, and says what it waits for (R160).
/// </remarks>
/// <param name="options">The node's options.</param>
/// <param name="named">The addresses that the node's settings have, or those of its former peers.</param>
internal sealed class JoinSearch(MetadataOptions options, IReadOnlyList<EndPoint> named)
{
    private readonly ClusterInquiry _inquiry = new(options);
    private IReadOnlyList<EndPoint> _members = options.FormerMembers;
    private volatile string? _wait;

    /// <summary>Says which groups wait for the node's earlier data directory, or is null if none does.</summary>
    public string? Wait => _wait;

    /// <returns>The addresses to ask in this round, or null if the node's former peers are all empty, so that it forms a cluster.</returns>
    /// <exception cref="ConfigurationException">The addresses lead to two clusters, the cluster is gone, or it needs a key.</exception>
    public async Task<IReadOnlyList<EndPoint>?> NextAsync(CancellationToken cancellationToken)
    {
        ClusterSurvey survey = await _inquiry.SurveyAsync(named, cancellationToken).ConfigureAwait(false);
        if (HaveAllReturnedEmpty(survey))
        {
            // They wait for this node to form a cluster with them. Its first run knew of another one, so it does not do that unasked.
            return options.FormerPeers is not null ? null : throw new ConfigurationException("DataDirectory",
                $"Node {options.NodeId} was to join a cluster, but all its other nodes now have empty data directories too. Start them "
                + "with their earlier directories. To form a new, empty cluster instead, restart all nodes.");
        }

        SurveyedCluster? cluster = Choose(survey)
            ?? Choose(await _inquiry.SurveyAsync(_members.Except(named), cancellationToken).ConfigureAwait(false));
        if (cluster?.State is not { } state)
            return Ask([.. named.Union(_members)]);
        EncryptedNodes.CheckJoin(state, options.NodeId, options.IsEncrypted);
        _members = [.. state.AddressesExcept(options.NodeId)];
        if (state.FindNode(options.NodeId) is not { IsInMemory: false } earlier || earlier.InstanceId == options.InstanceId
            || InMemoryInstance.Is(options.InstanceId) || Replacement.FindHeld(state, earlier) is not [_, ..] held)
            return Ask(cluster.Addresses);

        // If the earlier directory answers, two nodes have one id, and the members say so.
        survey = await _inquiry.SurveyAsync([.. cluster.Addresses, .. state.AddressesExcept("")], cancellationToken).ConfigureAwait(false);
        if (survey.IsUp(state, options.NodeId))
            return Ask(cluster.Addresses);
        return Replacement.FindNeeded(state, earlier, node => survey.IsUp(state, node)) is [_, ..] needed
            ? Ask([], DescribeNeeded(state, earlier, needed, survey))
            : Ask(cluster.Addresses, $"It replaces its earlier data directory as soon as {Name(held)} can do without it.");
    }

    private IReadOnlyList<EndPoint> Ask(IReadOnlyList<EndPoint> addresses, string? wait = null)
    {
        _wait = wait;
        return addresses;
    }

    private bool HaveAllReturnedEmpty(ClusterSurvey survey) =>
        options.Join.Count == 0 && options.FormerMembers.Count == 0 && named.Count > 0 && survey.Answers.Count == named.Count
        && survey.Answers.All(answer => answer.View is { Standing: FormationStatus.Empty }
            || (options.FormerPeers is null && answer.View is { Standing: FormationStatus.Refused, Record: null }));

    /// <summary>Chooses the cluster with the most answers, so that one stray node keeps nobody out of a sound cluster (R135).</summary>
    private SurveyedCluster? Choose(ClusterSurvey survey)
    {
        SurveyedCluster[] clusters = [.. survey.Clusters.Where(static each => each.State is not null).OrderByDescending(Weigh)];
        if (clusters is [var first, var second, ..] && Weigh(first) == Weigh(second))
        {
            string setting = options.Role.List.Count > 0 ? "StorageNodes" : options.Members.Count > 1 ? "Members" : "Join";
            throw new ConfigurationException(setting, $"{setting} names different clusters: {first}, and {second}. "
                + $"Node {options.NodeId} joins none of them. Correct the list, and restart the node.");
        }

        return clusters.FirstOrDefault();

        static (int, bool) Weigh(SurveyedCluster cluster) => (cluster.NodeCount, cluster.State!.HasSeveralNodes);
    }

    private string DescribeNeeded(ClusterState state, NodeInfo earlier, IReadOnlyList<ShardId> needed, ClusterSurvey survey)
    {
        string[] down = [.. needed.SelectMany(shard => state.FindGroup(shard)!.Replicas).Select(static replica => replica.NodeId)
            .Where(node => node != options.NodeId && !survey.IsUp(state, node)).Distinct(StringComparer.Ordinal)];
        string others = down.Length == 0 ? "" : $", or bring back {string.Join(" and ", down)}";
        return $"Its data directory {options.Directory} is empty, and without its earlier one ({earlier.InstanceId}), {Name(needed)} "
            + $"would have no majority, or no copy. Nothing was given up. Mount that directory and restart the node{others}. If the data "
            + "is gone for good, give it up with `shardforge recover`, which builds a new cluster from the directories that are left, or "
            + "restore a backup.";
    }

    private static string Name(IReadOnlyList<ShardId> groups)
    {
        const int NamedMax = 20;
        IEnumerable<string> names = groups.Take(NamedMax)
            .Select(static shard => shard == ShardId.Metadata ? "the metadata group" : $"shard {shard.Value}");
        return string.Join(", ", groups.Count > NamedMax ? names.Append($"and {groups.Count - NamedMax:N0} more") : names);
    }
}
