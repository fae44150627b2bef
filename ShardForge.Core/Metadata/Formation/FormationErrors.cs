using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Formation;

/// <summary>Turns the reasons for refusing a node into the exceptions that its user sees.</summary>
internal static class FormationErrors
{
    /// <summary>
    /// Like <see cref="Refused"/>, for a node that is not a member yet. If the node is empty and the cluster knows its id with another data
    /// directory, the result signals that it may replace that directory.
    /// </summary>
    public static Exception RefusedAtFormation(FormationRefusal refusal, FormationSettings settings, string reason) =>
        MayJoin(refusal, settings) && settings.LostCluster == Guid.Empty ? new ReplacementException(reason)
            : Refused(refusal, settings.NodeId, reason);

    private static bool MayJoin(FormationRefusal refusal, FormationSettings settings) => refusal switch
    {
        FormationRefusal.OtherInstance => true,
        FormationRefusal.UnknownNode => settings.ListedAs is not null,
        FormationRefusal.NodeRemoved => settings.ListedAs is not null || InMemoryInstance.Is(settings.InstanceId),
        _ => false,
    };

    /// <summary>
    /// The reason why a node did not answer, for the list of awaited nodes. The inner exception is used if it is more specific.
    /// </summary>
    public static string WhyNoAnswer(ShardForgeException error) =>
        error.InnerException is IOException or Network.PeerRefusedException ? error.InnerException.Message : error.Message;

    public static ConfigurationException Refused(FormationRefusal refusal, string nodeId, string reason) => refusal switch
    {
        FormationRefusal.OtherCluster =>
            new("ClusterName", $"Node {nodeId} reached another cluster: {reason}. It did not join, and nothing was changed there."),
        FormationRefusal.OtherMembers =>
            new("Members",
                $"Node {nodeId} cannot form a cluster: {reason}. All initial members must have the same Members. Nothing was formed."),
        FormationRefusal.WrongNode =>
            new("Members", $"Node {nodeId} cannot form a cluster: {reason}. Nothing was formed."),
        FormationRefusal.UnknownNode =>
            new("Members",
                $"Node {nodeId} is not a member of the existing cluster: {reason}. To add the node, leave Members empty and "
            + "set Join, or give all nodes StorageNodes instead."),
        FormationRefusal.OtherInstance =>
            new("DataDirectory",
                $"Node {nodeId} is known to the cluster with another data directory: {reason}. Two nodes have one id: the one with the "
                + "other directory is connected, or has replaced this node. This node does not join, and forms no cluster of its own. "
                + "Give it another NodeId, or stop the other. A replaced directory is emptied at its next start, if every shard has a "
                + "replica on a running node."),
        FormationRefusal.RestoredCopy =>
            new("DataDirectory",
                $"Node {nodeId} runs on an older copy of its data directory: {reason}. Another copy has run since, so the node does not "
                + "take part, and nothing was erased. Start it with the directory that it used last. If that is lost, move this one away, "
                + "start the node with an empty directory, and keep this one until the node is ready. If the other copy was a snapshot "
                + "that was started by mistake, keep this directory: it may have writes that the cluster lacks, and `shardforge recover` "
                + "can read them. If all nodes were restored from snapshots, delete the file peer-runs in each directory, and start the "
                + "newest snapshots first."),
        FormationRefusal.NodeRemoved => new("DataDirectory",
            $"Node {nodeId} was removed from the cluster: {reason}. Restarted with Join or StorageNodes, it starts as a new node, if every "
            + "shard has a replica on a running node."),
        FormationRefusal.FeatureLevel =>
            new("DataDirectory", $"Node {nodeId} is too old for the cluster's feature level: {reason}. Open it with a newer build."),
        _ => new("Members", $"Node {nodeId} was refused for a reason that this build does not know ({(byte)refusal}): {reason}."),
    };

    /// <summary>Maps the outcome of a rejected registration to a refusal.</summary>
    public static FormationRefusal RefusalOf(MetadataOutcome outcome) => outcome switch
    {
        MetadataOutcome.OtherInstance => FormationRefusal.OtherInstance,
        MetadataOutcome.RestoredCopy => FormationRefusal.RestoredCopy,
        MetadataOutcome.NodeRemoved => FormationRefusal.NodeRemoved,
        MetadataOutcome.LevelNotKnown => FormationRefusal.FeatureLevel,
        _ => throw new InvariantViolatedException($"A registration ended with {outcome}."),
    };
}
