namespace ShardForge.Metadata.Members;

/// <summary>Whether a node may serve with its data directory. <see cref="ServingRules.Next"/> has the transitions.</summary>
internal enum ServingState
{
    /// <summary>The directory is empty. The node forms or joins a cluster, or looks for one as a client node.</summary>
    Entering,

    /// <summary>The directory is a member's. The node only answers inquiries, until the named nodes confirm its cluster (R162).</summary>
    InDoubt,

    /// <summary>The node is a member, dials its peers, and opens its replicas.</summary>
    Opening,

    /// <summary>The node opens no shard until the feature level of an old cluster is raised (R195).</summary>
    Upgrading,

    /// <summary>The replicas are open, and vote.</summary>
    Serving,

    /// <summary>An error has ended the start.</summary>
    Failed,

    /// <summary>The node neither votes nor serves for the rest of this run.</summary>
    Refused,

    /// <summary>The node is refused, and its directory remembers that in later runs (R38).</summary>
    OldCopy,

    /// <summary>The directory is emptied, and the node starts again as a new one (R139).</summary>
    Obsolete,
}
