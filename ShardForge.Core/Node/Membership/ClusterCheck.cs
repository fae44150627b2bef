using System.Net;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Members;
using ShardForge.Network;
using ShardForge.Node.Monitoring;

namespace ShardForge.Node.Membership;

/// <summary>Compares the cluster of the node's data directory with the one to which its settings lead (R162).</summary>
/// <remarks>
/// It only asks. <see cref="NamedNodes"/> weighs the answers, and <see cref="ServingRules"/> decides. While the node serves, it also
/// asks the peers that it takes for old copies whether a majority has accepted them (R38).
/// </remarks>
internal sealed class ClusterCheck(NodeCore core, NamedNodes named)
{
    /// <summary>The pause between two rounds while the node waits to serve.</summary>
    public static readonly TimeSpan PauseAtStart = TimeSpan.FromMilliseconds(250);

    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(2);

    private readonly Dictionary<EndPoint, string> _members = [];        // who has answered where; the rounds do not overlap
    private volatile NamedNodes _named = named;
    private volatile HealthProblem[] _problems = [];
    private volatile HealthProblem? _wait, _fork;

    /// <summary>Why the node does not serve yet, or null if it does not wait for the named nodes.</summary>
    public HealthProblem? Wait => _wait;

    /// <summary>The other clusters that the last round has found, and an old copy that has served during this run.</summary>
    public IEnumerable<HealthProblem> FindProblems() => _fork is { } fork ? [fork, .. _problems] : _problems;

    /// <summary>Reports for the rest of the run that a majority has accepted an old copy of a node's directory.</summary>
    /// <remarks>Raft may not notice: both sides may have used the same terms, and a restarted replica forgets its commit index.</remarks>
    public void NoteFork(string nodeId, string why) => _fork = HealthProblem.Degraded(HealthProblemKinds.LogsDiverged, core.NodeId,
        $"The logs may have diverged: a majority has run with an older copy of the data directory of node {nodeId}, and may lack writes "
        + $"that node {core.NodeId} has acknowledged ({why}).", NodeProblems.DivergenceRemedy);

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

    /// <summary>Asks the named nodes once. Resumes a member that is in doubt if they allow it, or rejects it.</summary>
    public async Task TryResumeAsync(CancellationToken cancellationToken)
    {
        if (core.Metadata is not { Membership.State: ServingState.InDoubt, LastKnown: { } stored })
            return;
        (ServingFinding finding, ClusterSurvey survey) =
            await AskAsync(stored, core.Metadata.Record, cancellationToken).ConfigureAwait(false);
        if (finding != ServingFinding.Confirmed)
            return;
        core.Metadata.Resume();

        // A copy from before the cluster grew needs no vote but its own, so the members get their chance to refuse it first.
        if (!stored.HasSeveralNodes && core.Metadata.Adopt(survey))
            await core.Metadata.WaitForPeersAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Asks the named nodes until a client node may serve.</summary>
    /// <exception cref="ConfigurationException">The settings lead to another cluster.</exception>
    public async Task ConfirmAsync(ClusterState state, CancellationToken cancellationToken)
    {
        while ((await AskAsync(state, state, cancellationToken).ConfigureAwait(false)).Finding != ServingFinding.Confirmed)
        {
            core.ThrowIfRejected();
            await Task.Delay(PauseAtStart, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Runs until the node stops or is refused.</summary>
    public Task RunAsync() => _named.Others.Count == 0 && core.Config.ListenEndPoint is null && !core.IsClient ? Task.CompletedTask
        : core.Tasks.RepeatAsync(
            new("cluster check", s_pause, CheckAsync) { StartsAtOnce = true, IsDone = () => core.Metadata.Rejection is not null },
            core.Stopping);

    private async Task<(ServingFinding Finding, ClusterSurvey Survey)> AskAsync(
        ClusterState state, ClusterState record, CancellationToken cancellationToken)
    {
        ClusterSurvey survey = await core.Metadata.SurveyAsync(_named.Others, cancellationToken).ConfigureAwait(false);

        // An empty node that asks to join shows that this one is growing.
        if (survey.ReachedItself || core.Metadata.WasAskedToAdmit)
            _named = _named with { NamesItself = true };
        bool isConfirmed = !_named.NeedsConfirmation(state, record) || state.Nodes.Any(node => survey.IsUp(state, node.NodeId));
        ServingFinding finding = Judge(survey, state, linked: [], isConfirmed);
        if (finding == ServingFinding.Confirmed && _named.LacksMajority(survey, state, record))
            finding = ServingFinding.None;
        _wait = finding == ServingFinding.None ? DescribeWait(state) : null;
        return (finding, survey);
    }

    /// <summary>Asks the named nodes that are not connected as members, and all members while none is connected.</summary>
    private async Task CheckAsync()
    {
        ClusterState state = core.Metadata.State;
        await CheckCopiesAsync(state).ConfigureAwait(false);
        EndPoint[] linked = [.. _named.Others.Where(address => IsLinked(state, address))];
        ClusterSurvey survey = await core.Metadata.SurveyAsync(_named.Others.Except(linked), core.Stopping).ConfigureAwait(false);
        foreach (SurveyAnswer answer in survey.Find(state.ClusterId)?.Answers ?? [])
            _members[answer.Address] = answer.View!.NodeId;
        _named = _named with { Heard = [.. _members.Keys] };
        if (Judge(survey, state, linked, isConfirmed: true) == ServingFinding.OtherCluster || core.IsClient)
            return;

        // Its peers refuse the links of a node that was removed or replaced, but still tell it the state that says so. A copy from
        // before the cluster grew learns of its peers only from their state.
        if (!state.HasSeveralNodes)
            core.Metadata.Adopt(survey);
        else if (!core.Network.ConnectedNodes.Any(node => state.FindNode(node) is not null))
            await core.Metadata.InquireAsync(waitsForAll: false, core.Stopping).ConfigureAwait(false);
    }

    /// <summary>Finds out whether a majority serves with a directory that is older than this node has seen.</summary>
    private async Task CheckCopiesAsync(ClusterState state)
    {
        IEnumerable<EndPoint> addresses =
            core.Policy.Copies.Select(copy => EndPointText.Parse(state.FindNode(copy.Hello.NodeId)?.Address ?? "")).OfType<EndPoint>();
        ClusterSurvey survey = await core.Metadata.SurveyAsync(addresses, core.Stopping).ConfigureAwait(false);
        if (core.Policy.Copies.FirstOrDefault(copy => copy.IsConfirmed && ServingRules.HasClusterGoneBack(survey, copy.Hello))
            is not ({ } hello, var why, _))
        {
            return;
        }

        if (core.IsClient)
        {
            core.Metadata.Reject(ServingFinding.ClusterWentBack, new(nameof(ShardForgeConfig.StorageNodes),
                $"The cluster of client node {core.NodeId} has gone back to older copies of its data directories: {why}. What this "
                + "process has read and cached may no longer exist, so it does not serve. Restart it."));
            return;
        }

        NoteFork(hello.NodeId, why);
    }

    private bool IsLinked(ClusterState state, EndPoint address) => state.Nodes.Any(node => !node.IsRemoved
        && (node.IsAt(address) || _members.GetValueOrDefault(address) == node.NodeId) && core.IsReachable(node.NodeId));

    /// <summary>Notes the other clusters that have answered, and rejects the node if one of them wins.</summary>
    private ServingFinding Judge(ClusterSurvey survey, ClusterState state, IReadOnlyList<EndPoint> linked, bool isConfirmed)
    {
        _problems = [.. survey.Clusters.Where(cluster => cluster.State?.ClusterId != state.ClusterId).Select(cluster =>
            HealthProblem.Degraded(HealthProblemKinds.OtherCluster, core.NodeId,
                $"{_named.Setting} of node {core.NodeId} names a node of another cluster: {cluster}, and this node in cluster "
                + $"{state.ClusterId}. Neither cluster was changed.",
                "Correct the list, or stop the nodes of the cluster that you do not want, and move their data directories away."))];
        SurveyedCluster? rival = _named.FindRival(survey, state, linked, isConfirmed, core.Own?.Value);
        ServingFinding finding = ServingRules.JudgeSettings(state, rival, isConfirmed, core.Own?.Value);
        if (finding == ServingFinding.OtherCluster)
        {
            core.Metadata.Reject(finding, new(_named.Setting,
                $"The data directory of node {core.NodeId} is of cluster {state.ClusterId}, but {_named.Setting} leads to another: "
                + $"{rival}. The node takes no writes, and nothing was erased. {DescribeWaysOut()}"));
        }

        return finding;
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
