using System.Net;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>Compares the cluster of the node's data directory with the one to which its settings lead (R162).</summary>
/// <remarks>
/// <code>
/// the named nodes                         at the start               later
/// are the directory's members             serves                     serves
/// are silent or empty                     waits, unless it may grow  serves
/// are in a cluster that does not serve    waits                      serves, and reports them
/// are in a cluster that serves            gives up                   gives up
/// </code>
/// <see cref="NamedNodes"/> weighs the answers. Of two single nodes that name each other, the one that starts later gives up.
/// </remarks>
internal sealed class ClusterCheck(NodeCore core, NamedNodes named)
{
    /// <summary>The pause between two rounds while the node waits to serve.</summary>
    public static readonly TimeSpan PauseAtStart = TimeSpan.FromMilliseconds(250);

    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(2);

    private readonly Dictionary<EndPoint, string> _members = [];        // who has answered where; the rounds do not overlap
    private volatile NamedNodes _named = named;
    private volatile HealthProblem[] _problems = [];
    private volatile HealthProblem? _wait;

    /// <summary>Why the node does not serve yet, or null if it does not wait for the named nodes.</summary>
    public HealthProblem? Wait => _wait;

    /// <summary>The other clusters that the last round has found.</summary>
    public IEnumerable<HealthProblem> FindProblems() => _problems;

    public static NamedNodes NamedBy(ShardForgeConfig config)
    {
        if (config.Role.List.Count > 0)
            return new(nameof(config.StorageNodes), config.Role.Others, config.Role.Own is not null);
        if (config.Members.Count > 0)
        {
            return new(nameof(config.Members),
                [.. config.Members.Where(member => member.Key != config.NodeId).Select(static member => member.Value)], NamesItself: true);
        }

        EndPoint[] others = [.. config.Join.Where(each => !each.Equals(config.ListenEndPoint) && !each.Equals(config.AdvertisedEndPoint))];
        return new(NamedNodes.Join, others, others.Length < config.Join.Count);
    }

    /// <summary>Whether the node has to ask the named nodes before it serves.</summary>
    public bool IsInDoubt(ClusterState state, ClusterState record) =>
        _named.Others.Count > 0 && (!state.HasSeveralNodes || _named.NeedsConfirmation(state, record));

    /// <summary>Asks the named nodes once, and returns whether the node may serve.</summary>
    /// <exception cref="ConfigurationException">The settings lead to another cluster.</exception>
    public async Task<bool> TryConfirmAsync(ClusterState state, ClusterState record, CancellationToken cancellationToken)
    {
        ClusterSurvey survey = await core.Metadata.SurveyAsync(_named.Others, cancellationToken).ConfigureAwait(false);

        // An empty node that asks to join shows that this one is growing.
        if (survey.ReachedItself || core.Metadata.WasAskedToAdmit)
            _named = _named with { NamesItself = true };
        bool isConfirmed = !_named.NeedsConfirmation(state, record) || state.Nodes.Any(node => survey.IsUp(state, node.NodeId));
        bool mayServe = Judge(survey, state, linked: [], isConfirmed) is null && isConfirmed;
        _wait = mayServe ? null : DescribeWait(state);
        return mayServe;
    }

    /// <summary>Asks the named nodes until the node may serve.</summary>
    /// <exception cref="ConfigurationException">The settings lead to another cluster.</exception>
    public async Task ConfirmAsync(ClusterState state, ClusterState record, CancellationToken cancellationToken)
    {
        while (!await TryConfirmAsync(state, record, cancellationToken).ConfigureAwait(false))
            await Task.Delay(PauseAtStart, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Keeps asking the named nodes that are not connected as members, and all members while none is connected.</summary>
    public async Task RunAsync()
    {
        if (_named.Others.Count == 0 && core.Config.ListenEndPoint is null)
            return;
        try
        {
            while (core.Metadata is { Rejection: null, State: var state })
            {
                EndPoint[] linked = [.. _named.Others.Where(address => IsLinked(state, address))];
                ClusterSurvey survey = await core.Metadata.SurveyAsync(_named.Others.Except(linked), core.Stopping).ConfigureAwait(false);
                foreach (SurveyAnswer answer in survey.Find(state.ClusterId)?.Answers ?? [])
                    _members[answer.Address] = answer.View!.NodeId;
                _named = _named with { Heard = [.. _members.Keys] };
                Judge(survey, state, linked, isConfirmed: true);
                await LoopTime.NextRoundAsync(s_pause, core.Stopping).ConfigureAwait(false);

                // Its peers refuse the links of a node that was removed or replaced, but still tell it the state that says so.
                if (!core.IsClient && state.HasSeveralNodes && !core.Network.ConnectedNodes.Any(node => state.FindNode(node) is not null))
                    await core.Metadata.InquireAsync(waitsForAll: false, core.Stopping).ConfigureAwait(false);
            }
        }
        catch (ConfigurationException otherCluster)
        {
            core.Metadata.Reject(otherCluster);
        }
        catch (OperationCanceledException) when (core.Stopping.IsCancellationRequested)
        {
            // The node stops.
        }
    }

    private bool IsLinked(ClusterState state, EndPoint address) => state.Nodes.Any(node => !node.IsRemoved
        && (node.IsAt(address) || _members.GetValueOrDefault(address) == node.NodeId) && core.IsReachable(node.NodeId));

    /// <summary>Notes the other clusters that have answered, and returns the one that outweighs the node's own, if any.</summary>
    private SurveyedCluster? Judge(ClusterSurvey survey, ClusterState state, IReadOnlyList<EndPoint> linked, bool isConfirmed)
    {
        _problems = [.. survey.Clusters.Where(cluster => cluster.State?.ClusterId != state.ClusterId).Select(cluster =>
            HealthProblem.Degraded(HealthProblemKinds.OtherCluster, core.NodeId,
                $"{_named.Setting} of node {core.NodeId} names a node of another cluster: {cluster}, and this node in cluster "
                + $"{state.ClusterId}. Neither cluster was changed.",
                "Correct the list, or stop the nodes of the cluster that you do not want, and move their data directories away."))];
        SurveyedCluster? rival = _named.FindRival(survey, state, linked, isConfirmed, core.Own?.Value);

        // A single node in the place of a member does not wait for that cluster to regain its majority.
        bool isInPlaceOfMember = !state.HasSeveralNodes && core.Own?.Value is { } address && rival?.State?.Knows(address) == true;
        bool givesUp = rival is not null && (rival.IsServing || isInPlaceOfMember);
        return !givesUp ? rival : throw new ConfigurationException(_named.Setting,
            $"The data directory of node {core.NodeId} is of cluster {state.ClusterId}, but {_named.Setting} leads to another: {rival}. "
            + $"The node takes no writes, and nothing was erased. {DescribeWaysOut()}");
    }

    private HealthProblem DescribeWait(ClusterState state)
    {
        IEnumerable<string> failures = _named.Others.Select(core.Network.FailureAt).OfType<Exception>().Select(static each => each.Message);
        return HealthProblem.Unhealthy(HealthProblemKinds.NotMember, core.NodeId,
            $"The data directory of node {core.NodeId} is of cluster {state.ClusterId}, and the node waits until it knows that "
            + $"{_named.Setting} ({string.Join(", ", _named.Others.Select(EndPointText.Format))}) leads to the same. "
            + string.Join(' ', failures.Take(3)), $"Start those nodes. If they are another cluster, decide: {DescribeWaysOut()}");
    }

    private string DescribeWaysOut() =>
        $"If the directory is the right one, correct {_named.Setting} or stop the other cluster, and restart the node. A node that ran "
        + $"alone opens without {_named.Setting}. To use the other cluster instead, move the data directory away.";
}
