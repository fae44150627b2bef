using ShardForge.Metadata.Formats;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Group;

/// <summary>A change of the metadata group's state, as its entries carry it.</summary>
/// <remarks><code>
/// entry            | proposer | command |
/// proposer         | replica id | sequence |          who waits for it: a replica that leads, and its count of proposals in this run
/// command          | kind 1 | version 1 | fields |
///   1 oracle window  | upper end timestamp |           timestamps below it may be handed out
///   2 register node  | id string | address string | instance guid | open counter | feature level |
///   3 raise level    | feature level |
///   4 remove node    | id string |
///   5 replace node   | id string | address string | old instance guid | new instance guid | open counter | feature level |
///   6 leave node     | id string |
///   7 add replica    | shard | placement epoch | node id string |
///   8 remove replica | shard | placement epoch | replica |
///   9 end change     | shard | replica |
///  10 cancel add     | shard | replica |
///  11 prefer leader  | shard | replica |
///  12 split shard    | shard | epoch | first slot of the child 2 |
///  13 end split      | shard | child |
///  14 log end        | id string | instance guid | open counter | log end |
///  15 end add        | shard | replica |
///  16 set hold       | hold | now timestamp | flag: it is renewed | name string of another that goes |      see ClusterStateCodec
///  17 drop hold      | name string |
///  18 set setting    | name string | optional value | flag | revision that it must have if flag | at timestamp | by string |
///  19 label node     | id string | labels string |
/// </code>
/// What has no size is a varint; pieces as in <see cref="MetadataWriter"/>. The log's record carries the checksum. A kind or version that
/// this build does not know is refused: the replica stops (R42). Commands may be proposed again after an unknown outcome: applied twice
/// they change nothing more.
/// <para>Versions: 1 of each kind (this one).</para></remarks>
internal abstract record MetadataCommand
{
    private const byte CommandVersion = 1;

    private enum Kind : byte
    {
        None = 0,
        OracleWindow = 1,
        RegisterNode = 2,
        RaiseFeatureLevel = 3,
        RemoveNode = 4,
        ReplaceNode = 5,
        LeaveNode = 6,
        AddReplica = 7,
        RemoveReplica = 8,
        EndChange = 9,
        CancelAdd = 10,
        PreferLeader = 11,
        SplitShard = 12,
        EndSplit = 13,
        LogEnd = 14,
        EndAdd = 15,
        SetHold = 16,
        DropHold = 17,
        SetSetting = 18,
        LabelNode = 19,
    }

    public byte[] Encode()
    {
        MetadataWriter writer = new();
        Write(writer);
        return writer.ToArray();
    }

    public void Write(MetadataWriter writer)
    {
        int start = writer.Written.Length;
        switch (this)
        {
            case OracleWindowCommand window:
                Head(Kind.OracleWindow).Number(window.UpperEnd.Value);
                break;
            case RegisterNodeCommand node:
                Head(Kind.RegisterNode).Text(node.NodeId).Text(node.Address).Guid(node.InstanceId).Number(node.OpenCounter)
                    .Number(node.SupportedFeatureLevel);
                break;
            case RaiseFeatureLevelCommand raise:
                Head(Kind.RaiseFeatureLevel).Number(raise.FeatureLevel);
                break;
            case RemoveNodeCommand remove:
                Head(Kind.RemoveNode).Text(remove.NodeId);
                break;
            case ReplaceNodeCommand replace:
                Head(Kind.ReplaceNode).Text(replace.NodeId).Text(replace.Address).Guid(replace.OldInstance).Guid(replace.InstanceId)
                    .Number(replace.OpenCounter)
                    .Number(replace.SupportedFeatureLevel);
                break;
            case LeaveNodeCommand leave:
                Head(Kind.LeaveNode).Text(leave.NodeId);
                break;
            case AddReplicaCommand add:
                Head(Kind.AddReplica).Number(add.Shard.Value).Number(add.PlacementEpoch).Text(add.NodeId);
                break;
            case RemoveReplicaCommand remove:
                Head(Kind.RemoveReplica).Number(remove.Shard.Value).Number(remove.PlacementEpoch).Number(remove.Replica.Value);
                break;
            case EndChangeCommand end:
                Head(Kind.EndChange).Number(end.Shard.Value).Number(end.Replica.Value);
                break;
            case CancelAddCommand cancel:
                Head(Kind.CancelAdd).Number(cancel.Shard.Value).Number(cancel.Replica.Value);
                break;
            case PreferLeaderCommand prefer:
                Head(Kind.PreferLeader).Number(prefer.Shard.Value).Number(prefer.Replica.Value);
                break;
            case SplitShardCommand split:
                Head(Kind.SplitShard).Number(split.Shard.Value).Number(split.Epoch.Value).UInt16(split.At.Value);
                break;
            case EndSplitCommand end:
                Head(Kind.EndSplit).Number(end.Shard.Value).Number(end.Child.Value);
                break;
            case LogEndCommand end:
                Head(Kind.LogEnd).Text(end.NodeId).Guid(end.InstanceId).Number(end.OpenCounter).Number(end.LogEnd);
                break;
            case EndAddCommand end:
                Head(Kind.EndAdd).Number(end.Shard.Value).Number(end.Replica.Value);
                break;
            case SetHoldCommand set:
                ClusterStateCodec.Write(Head(Kind.SetHold), set.Hold);
                writer.Number(set.Now.Value).Flag(set.IsRenewal).Text(set.Drops);
                break;
            case DropHoldCommand drop:
                Head(Kind.DropHold).Text(drop.Name);
                break;
            case SetSettingCommand set:
                Head(Kind.SetSetting).Text(set.Name).OptionalText(set.Value).Flag(set.IfRevision is not null);
                if (set.IfRevision is { } revision)
                    writer.Number(revision);
                writer.Number(set.At.Value).Text(set.By);
                break;
            case LabelNodeCommand label:
                Head(Kind.LabelNode).Text(label.NodeId).Text(label.Labels);
                break;
            default:
                throw new InvalidOperationException($"No encoding for {GetType().Name}.");
        }

        Invariant.Check(IsReadBack(writer.Written[start..]));

        MetadataWriter Head(Kind kind) => writer.Byte((byte)kind).Byte(CommandVersion);
    }

    private bool IsReadBack(ReadOnlySpan<byte> written)
    {
        MetadataReader reader = new(written);
        MetadataCommand read = Read(ref reader);
        reader.ExpectEnd();
        return read == this;
    }

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    /// <exception cref="ConfigurationException">A kind or version of a newer build.</exception>
    /// <exception cref="InvalidDataException">The fields do not fit.</exception>
    public static MetadataCommand Read(ref MetadataReader reader)
    {
        byte kind = reader.Byte();
        byte version = reader.Byte();
        if (version != CommandVersion || (Kind)kind is < Kind.OracleWindow or > Kind.LabelNode)
        {
            throw new ConfigurationException("DataDirectory",
                $"The metadata group's log has a command of kind {kind} in version {version}, which this build does not know. Nothing was "
                + "skipped; open the node with a newer build.");
        }

        MetadataCommand command = (Kind)kind switch
        {
            Kind.OracleWindow => new OracleWindowCommand(new Timestamp(reader.Number())),
            Kind.RegisterNode => new RegisterNodeCommand(reader.Text(), reader.Text(), reader.Guid(), reader.Number(), reader.Int32()),
            Kind.RaiseFeatureLevel => new RaiseFeatureLevelCommand(reader.Int32()),
            Kind.RemoveNode => new RemoveNodeCommand(reader.Text()),
            Kind.ReplaceNode =>
                new ReplaceNodeCommand(reader.Text(), reader.Text(), reader.Guid(), reader.Guid(), reader.Number(), reader.Int32()),
            Kind.LeaveNode => new LeaveNodeCommand(reader.Text()),
            Kind.AddReplica => new AddReplicaCommand(new ShardId(reader.Int32()), reader.Number(), reader.Text()),
            Kind.RemoveReplica => new RemoveReplicaCommand(new ShardId(reader.Int32()), reader.Number(), new ReplicaId(reader.Number())),
            Kind.EndChange => new EndChangeCommand(new ShardId(reader.Int32()), new ReplicaId(reader.Number())),
            Kind.CancelAdd => new CancelAddCommand(new ShardId(reader.Int32()), new ReplicaId(reader.Number())),
            Kind.PreferLeader => new PreferLeaderCommand(new ShardId(reader.Int32()), new ReplicaId(reader.Number())),
            Kind.SplitShard => new SplitShardCommand(new ShardId(reader.Int32()), new Epoch(reader.Number()), new Slot(reader.UInt16())),
            Kind.EndSplit => new EndSplitCommand(new ShardId(reader.Int32()), new ShardId(reader.Int32())),
            Kind.SetHold => new SetHoldCommand(
                ClusterStateCodec.ReadHold(ref reader), new Timestamp(reader.Number()), reader.Flag(), reader.Text()),
            Kind.DropHold => new DropHoldCommand(reader.Text()),
            Kind.LabelNode => new LabelNodeCommand(reader.Text(), reader.Text()),
            Kind.SetSetting => new SetSettingCommand(reader.Text(), reader.OptionalText(), reader.Flag() ? reader.Number() : null,
                new Timestamp(reader.Number()), reader.Text()),
            Kind.EndAdd => new EndAddCommand(new ShardId(reader.Int32()), new ReplicaId(reader.Number())),
            _ => new LogEndCommand(reader.Text(), reader.Guid(), reader.Number(), reader.Number()),
        };
        reader.ExpectEnd();
        return command;
    }
}

/// <summary>Timestamps below <paramref name="UpperEnd"/> may be handed out (R01).</summary>
internal sealed record OracleWindowCommand(Timestamp UpperEnd) : MetadataCommand;

/// <summary>A node is in the cluster, at this address; its data directory was opened so many times (R38).</summary>
internal sealed record RegisterNodeCommand(string NodeId, string Address, Guid InstanceId, ulong OpenCounter, int SupportedFeatureLevel)
    : MetadataCommand;

/// <summary>Every node knows this level (R42).</summary>
internal sealed record RaiseFeatureLevelCommand(int FeatureLevel) : MetadataCommand;

/// <summary>A node without replicas leaves.</summary>
internal sealed record RemoveNodeCommand(string NodeId) : MetadataCommand;

/// <summary>An empty data directory takes the place of a node's earlier one (R38): the replicas of that one are lost.</summary>
internal sealed record ReplaceNodeCommand(string NodeId, string Address, Guid OldInstance, Guid InstanceId, ulong OpenCounter,
    int SupportedFeatureLevel) : MetadataCommand;

/// <summary>A node is to leave: its replicas are moved away, then it is removed.</summary>
internal sealed record LeaveNodeCommand(string NodeId) : MetadataCommand;

/// <summary>A group gets another replica, on that node: it is given its id, and is added once it is level.</summary>
internal sealed record AddReplicaCommand(ShardId Shard, ulong PlacementEpoch, string NodeId) : MetadataCommand;

/// <summary>A group loses a replica.</summary>
internal sealed record RemoveReplicaCommand(ShardId Shard, ulong PlacementEpoch, ReplicaId Replica) : MetadataCommand;

/// <summary>The group's leader has added the replica: it is committed there. Nothing where the step was cancelled meanwhile: then it is yet
/// to be taken out.</summary>
internal sealed record EndAddCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>The group's leader has carried the change out, whichever it was; for removals.</summary>
internal sealed record EndChangeCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>A replica is not to be added after all: whether it was by now or not, it is taken out.</summary>
internal sealed record CancelAddCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>The shard's preferred leader is this replica: it leads whenever it can.</summary>
internal sealed record PreferLeaderCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>A shard is to be split (R40): the child is given its id, and a replica beside each of the parent's.</summary>
internal sealed record SplitShardCommand(ShardId Shard, Epoch Epoch, Slot At) : MetadataCommand;

/// <summary>The split is committed in the parent: the child serves the slots it got.</summary>
internal sealed record EndSplitCommand(ShardId Shard, ShardId Child) : MetadataCommand;

/// <summary>How far the log of a node is durable in its present run (R38); told at the start, and at each change of segment.</summary>
internal sealed record LogEndCommand(string NodeId, Guid InstanceId, ulong OpenCounter, ulong LogEnd) : MetadataCommand;

/// <summary>A hold on history is taken, changed or renewed (R54).</summary>
/// <param name="Hold">As it is to be.</param>
/// <param name="Now">By the cluster's clock: what has expired by then goes.</param>
/// <param name="IsRenewal">Only if it is there still, at the same moment (R56).</param>
/// <param name="Drops">Another hold, which ends in the same step; empty: none.</param>
internal sealed record SetHoldCommand(HistoryHold Hold, Timestamp Now, bool IsRenewal, string Drops) : MetadataCommand;

/// <summary>A hold ends.</summary>
internal sealed record DropHoldCommand(string Name) : MetadataCommand;

/// <summary>A node says where it is and what it has: see <see cref="NodeLabels"/>.</summary>
internal sealed record LabelNodeCommand(string NodeId, string Labels) : MetadataCommand;

/// <summary>A setting of the cluster is changed.</summary>
/// <param name="Name">Of the setting.</param>
/// <param name="Value">As <see cref="ClusterSetting.Normalize"/> gives it; null: its default again.</param>
/// <param name="IfRevision">Only if that was its last change; 0: only if it was never changed. Null: in any case.</param>
/// <param name="At">By the cluster's clock; no other command has it.</param>
/// <param name="By">Who.</param>
internal sealed record SetSettingCommand(string Name, string? Value, ulong? IfRevision, Timestamp At, string By) : MetadataCommand;

/// <summary>How a command ended once it was applied. On the wire: never give a number a second meaning.</summary>
internal enum MetadataOutcome : byte
{
    None = 0,

    /// <summary>Applied, or it was so already.</summary>
    Ok = 1,

    /// <summary>The node id belongs to another data directory (R38).</summary>
    OtherInstance = 2,

    /// <summary>The node has a lower open counter, or an earlier end of its log, than before: a restored copy of its directory
    /// (R38).</summary>
    RestoredCopy = 3,

    /// <summary>The node still hosts replicas.</summary>
    NodeHasReplicas = 4,

    /// <summary>No such node.</summary>
    UnknownNode = 5,

    /// <summary>Not every node knows that level.</summary>
    LevelNotKnown = 6,

    /// <summary>The node was taken out of the cluster.</summary>
    NodeRemoved = 7,

    /// <summary>It was thought out for another state: nothing was changed. Look at the state as it is now.</summary>
    Outdated = 8,

    /// <summary>No such shard.</summary>
    UnknownShard = 9,

    /// <summary>No other node would be left.</summary>
    LastNode = 10,

    /// <summary>Too many shards, or the shard has too few slots to be split.</summary>
    CannotSplit = 11,

    /// <summary>There are as many holds on history as there may be.</summary>
    TooManyHolds = 12,
}
