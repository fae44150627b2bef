namespace ShardForge.Metadata.Members;

/// <summary>What a node has learned from its directory, its settings or its peers' answers that can change its serving state.</summary>
internal enum ServingFinding
{
    /// <summary>Nothing follows from the answers yet.</summary>
    None,

    /// <summary>The directory has a formation record.</summary>
    StoredMember,

    /// <summary>The node has formed or joined a cluster, or has found it as a client node.</summary>
    Admitted,

    /// <summary>The settings lead to the directory's cluster, or name no other node.</summary>
    Confirmed,

    /// <summary>The cluster's feature level is lower than this build serves.</summary>
    OldFeatureLevel,

    LevelRaised,

    ReplicasOpen,

    /// <summary>An error has kept the node from entering its cluster or opening its replicas.</summary>
    StartFailed,

    /// <summary>The cluster does not admit the node, has removed it, or knows it with another directory.</summary>
    NotMember,

    /// <summary>The settings lead to another cluster, or former peers show that the node has formed a second one.</summary>
    OtherCluster,

    /// <summary>A client node has seen a storage node get further than the directory with which it serves now.</summary>
    ClusterWentBack,

    /// <summary>The directory lacks a run or a part of the log that the cluster has seen, now or in an earlier run.</summary>
    OlderCopy,

    /// <summary>The node was removed or replaced, and no group needs its replicas (R160).</summary>
    Spare,
}
