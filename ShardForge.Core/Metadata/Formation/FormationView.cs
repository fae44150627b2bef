using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Formation;

/// <summary>The formation status that a node reports. The values are sent on the wire and must never be reused.</summary>
internal enum FormationStatus : byte
{
    None = 0,

    /// <summary>The node has no data and belongs to no cluster.</summary>
    Empty = 1,

    /// <summary>The node is a member, and its formation record is durable.</summary>
    Formed = 2,

    /// <summary>The node was a member, but its record is missing, so it must not be treated as empty.</summary>
    RecordLost = 3,

    /// <summary>The node is writing a record, so it is neither empty nor a member yet.</summary>
    Recording = 4,

    /// <summary>The node was refused, and takes no part for the rest of its run.</summary>
    Refused = 5,

    /// <summary>The node only asks for the current cluster state, which the response has in place of the record.</summary>
    Inquiring = 6,

    /// <summary>In the response to an inquiry, the node is a member that takes no writes for now.</summary>
    Waiting = 7,
}

/// <summary>The reason why a node cannot be a member. The values are sent on the wire and must never be reused.</summary>
internal enum FormationRefusal : byte
{
    None = 0,

    /// <summary>The cluster names differ.</summary>
    OtherCluster = 1,

    /// <summary>Two unformed nodes list different initial members.</summary>
    OtherMembers = 2,

    /// <summary>The cluster is already formed and does not include the node.</summary>
    UnknownNode = 3,

    /// <summary>The node id is known with another data directory: the node was wiped, or two nodes have one id (R38).</summary>
    OtherInstance = 4,

    /// <summary>The node was removed from the cluster.</summary>
    NodeRemoved = 5,

    /// <summary>A different node answers at a member's address.</summary>
    WrongNode = 6,

    /// <summary>The node runs on an older, restored copy of its data directory (R38).</summary>
    RestoredCopy = 7,

    /// <summary>The node's build does not support the cluster's feature level (R42).</summary>
    FeatureLevel = 8,
}

/// <summary>
/// A node's description of itself during formation, sent both as a poll and as the response. Only a response carries the record.
/// </summary>
internal sealed record FormationView : FormationMessage
{
    public required string ClusterName { get; init; }

    public required string NodeId { get; init; }

    public required Guid InstanceId { get; init; }

    public required ulong OpenCounter { get; init; }

    public required int SupportedFeatureLevel { get; init; }

    /// <summary>The sorted ids of the initial members in the node's configuration.</summary>
    public required IReadOnlyList<string> Members { get; init; }

    public required FormationStatus Standing { get; init; }

    /// <summary>The formation record, if the sender has it and it lists the receiver.</summary>
    public ClusterState? Record { get; init; }

    /// <summary>In a response, the reason why the polling node cannot be a member.</summary>
    public FormationRefusal Refusal { get; init; }
}

/// <summary>A request to join an existing cluster as a node without replicas.</summary>
internal sealed record JoinRequest : FormationMessage
{
    public required string ClusterName { get; init; }

    public required RegisterNodeCommand Node { get; init; }
}

/// <summary>
/// The response to a join request: a state that includes the node, or a refusal. If it has neither, the node should retry.
/// </summary>
internal sealed record JoinAnswer(ClusterState? State, FormationRefusal Refusal, string ClusterName) : FormationMessage;
