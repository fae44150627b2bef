using System.Net;
using ShardForge.Metadata.Formation;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>Decides whether a node may serve. It does no I/O, and docs/internals/serving.md has its table.</summary>
/// <remarks>
/// <see cref="Next"/> is the only way from one state to another. The other functions turn the cluster's state and the peers' answers into
/// findings. <see cref="LocalMembership"/> holds the state, and the classes in <c>Node/Membership</c> ask the questions.
/// </remarks>
internal static class ServingRules
{
    /// <summary>Returns the state after a finding. The first refusal stands, so that its reason is the one that the user sees.</summary>
    public static ServingState Next(ServingState state, ServingFinding finding) => (state, finding) switch
    {
        (ServingState.Entering, ServingFinding.StoredMember) => ServingState.InDoubt,
        (ServingState.Entering, ServingFinding.Admitted) => ServingState.Opening,
        (ServingState.InDoubt, ServingFinding.Confirmed) => ServingState.Opening,
        (ServingState.Opening, ServingFinding.OldFeatureLevel) => ServingState.Upgrading,
        (ServingState.Upgrading, ServingFinding.LevelRaised) => ServingState.Opening,
        (ServingState.Opening, ServingFinding.ReplicasOpen) => ServingState.Serving,
        (ServingState.Opening or ServingState.Refused or ServingState.OldCopy, ServingFinding.Spare) => ServingState.Obsolete,
        (_, ServingFinding.StartFailed) when IsStarting(state) => ServingState.Failed,
        _ when IsRefused(state) => state,
        (_, ServingFinding.NotMember or ServingFinding.OtherCluster or ServingFinding.ClusterWentBack) => ServingState.Refused,
        (_, ServingFinding.OlderCopy) => ServingState.OldCopy,
        _ => state,
    };

    public static bool IsStarting(ServingState state) =>
        state is ServingState.Entering or ServingState.InDoubt or ServingState.Opening or ServingState.Upgrading;

    public static bool IsRefused(ServingState state) => state is ServingState.Refused or ServingState.OldCopy or ServingState.Obsolete;

    public static ServingFinding FindingOf(FormationRefusal refusal) => refusal switch
    {
        FormationRefusal.None => ServingFinding.None,
        FormationRefusal.RestoredCopy => ServingFinding.OlderCopy,
        _ => ServingFinding.NotMember,
    };

    /// <summary>Compares a directory with what the cluster's state has registered for its node.</summary>
    /// <param name="registered">The node in the cluster's state, or null for a client node.</param>
    /// <param name="own">The directory's present run, with the longest log that it can have reported.</param>
    public static FormationRefusal JudgeRegistration(NodeInfo? registered, DirectoryRun own) => registered switch
    {
        null => FormationRefusal.None,
        { IsRemoved: true } => FormationRefusal.NodeRemoved,
        _ when registered.InstanceId != Guid.Empty && registered.InstanceId != own.InstanceId => FormationRefusal.OtherInstance,
        _ when registered.OpenCounter > own.OpenCounter || registered.LogEnd > own.LogEnd => FormationRefusal.RestoredCopy,
        _ => FormationRefusal.None,
    };

    /// <summary>Tells what the refusal of a link says about this node, and whether it counts only if it lasts.</summary>
    /// <remarks>
    /// Only storage nodes have a say. A client node has no vote, and what it remembers does not outlast the cluster's return to earlier
    /// copies. A storage node may not know yet that this node is a replacement or has returned, and this run's own report of its log
    /// may have overtaken the handshake.
    /// </remarks>
    public static (FormationRefusal Reason, bool MayPass) JudgeRefusal(ClusterState state, PeerRefusal refusal, bool hasReportedLogEnd) =>
        refusal.Error.Code switch
        {
            _ when refusal.Error.RefusedBy != RefusedBy.Peer || state.FindNode(refusal.NodeId ?? "") is null => default,
            RefusalCode.StaleCopy => (FormationRefusal.RestoredCopy, hasReportedLogEnd),
            RefusalCode.InstanceConflict => (FormationRefusal.OtherInstance, true),
            RefusalCode.NodeRemoved => (FormationRefusal.NodeRemoved, true),
            _ => default,
        };

    /// <summary>Decides between the directory's cluster and the one to which the settings lead (R162).</summary>
    /// <param name="own">The directory's newest cluster state.</param>
    /// <param name="rival">The result of <see cref="NamedNodes.FindRival"/>.</param>
    /// <param name="isConfirmed">Whether something links the directory to the named nodes.</param>
    /// <param name="ownAddress">The node's address.</param>
    public static ServingFinding JudgeSettings(ClusterState own, SurveyedCluster? rival, bool isConfirmed, EndPoint? ownAddress)
    {
        if (rival is null)
            return isConfirmed ? ServingFinding.Confirmed : ServingFinding.None;

        // A single node in the place of a member does not wait for that cluster to regain its majority.
        bool isInPlaceOfMember = !own.HasSeveralNodes && ownAddress is not null && rival.State?.Knows(ownAddress) == true;
        return rival.IsServing || isInPlaceOfMember ? ServingFinding.OtherCluster : ServingFinding.None;
    }

    /// <summary>Whether a run that this node takes for an old copy is registered, and has a majority.</summary>
    public static bool HasClusterGoneBack(ClusterSurvey survey, HandshakeHello copy) => survey.Answers.Any(answer =>
        answer.View is { Standing: FormationStatus.Formed } view && view.InstanceId == copy.InstanceId
        && view.OpenCounter == copy.OpenCounter && view.Record?.FindNode(copy.NodeId)?.OpenCounter == copy.OpenCounter);

    /// <summary>Finds a directory of which a peer has accepted a copy that lacks what this node has seen, or returns null.</summary>
    /// <param name="own">The registered runs of other nodes that this node has stored.</param>
    /// <param name="told">Those of the peer. A run that a later one follows has its final log end.</param>
    public static DirectoryRun? FindFork(DirectoryRun[] own, DirectoryRun[] told) => own.GroupBy(static run => run.InstanceId)
        .Select(static runs => runs.Last()).FirstOrDefault(seen =>
            Array.Find(told, run => run.InstanceId == seen.InstanceId && run.OpenCounter == seen.OpenCounter) is { } same
            && (same.Run != seen.Run
                || (same.LogEnd < seen.LogEnd && Array.FindLast(told, run => run.InstanceId == seen.InstanceId) != same)));

    /// <summary>Whether the cluster has given up a directory and all its replicas (R139).</summary>
    /// <remarks>
    /// A refusal proves nothing, because an outdated peer may mean an earlier directory. The node's own state is at least as new as its
    /// admission, so a removal or a replacement that it shows is final.
    /// </remarks>
    public static bool IsGivenUp(ClusterState state, string nodeId, Guid instanceId, ReplicaId[] replicas, bool mayRejoin) =>
        state.FindNode(nodeId) is { } node
        && (node.IsRemoved ? mayRejoin : node.InstanceId != instanceId && node.InstanceId != Guid.Empty)
        && state.GoneOf(replicas).Count() == replicas.Length;

    /// <summary>Whether a directory that was given up has no last copy (R160), and no replacement runs that would keep it out.</summary>
    public static bool IsSpare(ClusterState state, string nodeId, bool hasReplicas, ClusterSurvey survey) =>
        !survey.IsUp(state, nodeId) && (!hasReplicas || state.Groups.All(each =>
            each.Group.Replicas.Any(replica => state.FindNode(replica.NodeId)!.Has(replica) && survey.IsUp(state, replica.NodeId))));
}
