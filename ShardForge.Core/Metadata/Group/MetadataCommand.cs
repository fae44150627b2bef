using ShardForge.Metadata.Formats;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Group;

/// <summary>A command that changes the metadata group's state, and its encoding in log entries.</summary>
/// <remarks><code>
/// entry            | proposer | command |
/// proposer         | replica id | sequence |          the proposing leader, and a counter of its proposals in this run
/// command          | kind 1 | version 1 | fields |
///   1 oracle window  | upper end timestamp |           timestamps below it may be issued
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
///  16 set hold       | hold | now timestamp | renewal flag | name string of a hold to drop |      see ClusterStateCodec
///  17 drop hold      | name string |
///  18 set setting    | name string | optional value | flag | expected revision if flag | at timestamp | by string |
///  19 label node     | id string | labels string |
///  20 begin lease    | id string | run | expected version of the lock leases |
///  21 end lease      | number |
///  22 list nodes     | id string | instance guid | open counter | own name string | list names |
///  23 stop node      | id string | instance guid | open counter | rejoin flag |
///  24 forget node    | id string | instance guid | open counter |
///  25 release shard  | shard |
/// </code>
/// A field without a size is a varint, and <see cref="MetadataWriter"/> defines the field types. The log record carries the checksum. An
/// unknown kind or version stops the replica (R42). Commands are idempotent, so they can be retried after an unknown outcome.
/// <para>Every kind has only version 1.</para>
/// </remarks>
internal closed record MetadataCommand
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
        BeginLockLease = 20,
        EndLockLease = 21,
        ListNodes = 22,
        StopNode = 23,
        ForgetNode = 24,
        ReleaseShard = 25,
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
            case ReleaseShardCommand release:
                Head(Kind.ReleaseShard).Number(release.Shard.Value);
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
            case BeginLockLeaseCommand begin:
                Head(Kind.BeginLockLease).Text(begin.NodeId).Number(begin.Run).Number(begin.IfVersion);
                break;
            case EndLockLeaseCommand end:
                Head(Kind.EndLockLease).Number(end.Number);
                break;
            case ListNodesCommand list:
                OfRun(Kind.ListNodes, list).Text(list.Name).Names(list.List);
                break;
            case StopNodeCommand stop:
                OfRun(Kind.StopNode, stop).Flag(stop.MayRejoin);
                break;
            case ForgetNodeCommand forget:
                OfRun(Kind.ForgetNode, forget);
                break;
            default:
                throw new InvalidOperationException($"No encoding for {GetType().Name}.");
        }

        Invariant.Check(IsReadBack(writer.Written[start..]));

        MetadataWriter Head(Kind kind) => writer.Byte((byte)kind).Byte(CommandVersion);
        MetadataWriter OfRun(Kind kind, DeploymentCommand run) => Head(kind).Text(run.NodeId).Guid(run.InstanceId).Number(run.OpenCounter);
    }

    private bool IsReadBack(ReadOnlySpan<byte> written)
    {
        MetadataReader reader = new(written);
        MetadataCommand read = Read(ref reader);
        reader.ExpectEnd();
        return read == this;
    }

    /// <summary>Decodes the output of <see cref="Encode"/>.</summary>
    /// <exception cref="ConfigurationException">The command has a kind or version from a newer build.</exception>
    /// <exception cref="InvalidDataException">The fields are malformed.</exception>
    public static MetadataCommand Read(ref MetadataReader reader)
    {
        byte kind = reader.Byte();
        byte version = reader.Byte();
        if (version != CommandVersion || (Kind)kind is < Kind.OracleWindow or > Kind.ReleaseShard)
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
            Kind.ReleaseShard => new ReleaseShardCommand(new ShardId(reader.Int32())),
            Kind.SplitShard => new SplitShardCommand(new ShardId(reader.Int32()), new Epoch(reader.Number()), new Slot(reader.UInt16())),
            Kind.EndSplit => new EndSplitCommand(new ShardId(reader.Int32()), new ShardId(reader.Int32())),
            Kind.SetHold => new SetHoldCommand(
                ClusterStateCodec.ReadHold(ref reader), new Timestamp(reader.Number()), reader.Flag(), reader.Text()),
            Kind.DropHold => new DropHoldCommand(reader.Text()),
            Kind.LabelNode => new LabelNodeCommand(reader.Text(), reader.Text()),
            Kind.BeginLockLease => new BeginLockLeaseCommand(reader.Text(), reader.Number(), reader.Number()),
            Kind.EndLockLease => new EndLockLeaseCommand(reader.Number()),
            Kind.ListNodes => new ListNodesCommand(reader.Text(), reader.Guid(), reader.Number(), reader.Text(), reader.Names()),
            Kind.StopNode => new StopNodeCommand(reader.Text(), reader.Guid(), reader.Number(), reader.Flag()),
            Kind.ForgetNode => new ForgetNodeCommand(reader.Text(), reader.Guid(), reader.Number()),
            Kind.SetSetting => new SetSettingCommand(reader.Text(), reader.OptionalText(), reader.Flag() ? reader.Number() : null,
                new Timestamp(reader.Number()), reader.Text()),
            Kind.EndAdd => new EndAddCommand(new ShardId(reader.Int32()), new ReplicaId(reader.Number())),
            _ => new LogEndCommand(reader.Text(), reader.Guid(), reader.Number(), reader.Number()),
        };
        reader.ExpectEnd();
        return command;
    }
}

/// <summary>Allows the oracle to issue timestamps below <paramref name="UpperEnd"/> (R01).</summary>
internal sealed record OracleWindowCommand(Timestamp UpperEnd) : MetadataCommand;

/// <summary>Adds a node to the cluster, or updates its address, open counter and feature level (R38).</summary>
internal sealed record RegisterNodeCommand(string NodeId, string Address, Guid InstanceId, ulong OpenCounter, int SupportedFeatureLevel)
    : MetadataCommand;

/// <summary>Raises the cluster's feature level, if every node supports the new one (R42).</summary>
internal sealed record RaiseFeatureLevelCommand(int FeatureLevel) : MetadataCommand;

/// <summary>Removes a node that has no replicas.</summary>
internal sealed record RemoveNodeCommand(string NodeId) : MetadataCommand;

/// <summary>Replaces a node's data directory with an empty one (R38). The replicas in the old directory are lost.</summary>
internal sealed record ReplaceNodeCommand(string NodeId, string Address, Guid OldInstance, Guid InstanceId, ulong OpenCounter,
    int SupportedFeatureLevel) : MetadataCommand;

/// <summary>Starts decommissioning a node: its replicas are moved away, and then it is removed.</summary>
internal sealed record LeaveNodeCommand(string NodeId) : MetadataCommand;

/// <summary>Starts adding a replica on a node. The replica gets its id now, and becomes a member once it has caught up.</summary>
internal sealed record AddReplicaCommand(ShardId Shard, ulong PlacementEpoch, string NodeId) : MetadataCommand;

/// <summary>Starts removing a replica from its group.</summary>
internal sealed record RemoveReplicaCommand(ShardId Shard, ulong PlacementEpoch, ReplicaId Replica) : MetadataCommand;

/// <summary>
/// Records that the group has committed a replica's addition. The command does nothing if the addition was cancelled meanwhile, because the
/// replica must then still be removed.
/// </summary>
internal sealed record EndAddCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>Records that the group has committed its pending membership change. This is used for removals.</summary>
internal sealed record EndChangeCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>Cancels the addition of a replica by turning it into a removal, whether or not the group has added it yet.</summary>
internal sealed record CancelAddCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>Sets a shard's preferred leader.</summary>
internal sealed record PreferLeaderCommand(ShardId Shard, ReplicaId Replica) : MetadataCommand;

/// <summary>Sets <see cref="ShardInfo.IsReleased"/>.</summary>
internal sealed record ReleaseShardCommand(ShardId Shard) : MetadataCommand;

/// <summary>Starts splitting a shard (R40), by assigning ids to the child and to a replica on each of the parent's nodes.</summary>
internal sealed record SplitShardCommand(ShardId Shard, Epoch Epoch, Slot At) : MetadataCommand;

/// <summary>Records that the parent has committed the split, so that the child now serves its slots.</summary>
internal sealed record EndSplitCommand(ShardId Shard, ShardId Child) : MetadataCommand;

/// <summary>Records the durable end of a node's log (R38). A node sends this at startup and at each segment roll.</summary>
internal sealed record LogEndCommand(string NodeId, Guid InstanceId, ulong OpenCounter, ulong LogEnd) : MetadataCommand;

/// <summary>Creates, changes or renews a hold on history (R54).</summary>
/// <param name="Hold">The hold's new value.</param>
/// <param name="Now">The cluster time. Holds that have expired by then are dropped.</param>
/// <param name="IsRenewal">Whether the hold must still exist with the same timestamp (R56).</param>
/// <param name="Drops">The name of another hold to drop atomically, or empty.</param>
internal sealed record SetHoldCommand(HistoryHold Hold, Timestamp Now, bool IsRenewal, string Drops) : MetadataCommand;

/// <summary>Drops a hold on history.</summary>
internal sealed record DropHoldCommand(string Name) : MetadataCommand;

/// <summary>Sets a node's labels; see <see cref="NodeLabels"/>.</summary>
internal sealed record LabelNodeCommand(string NodeId, string Labels) : MetadataCommand;

/// <summary>Gives a node a new lock lease (R100), if the list of leases still has the version that the node has seen.</summary>
internal sealed record BeginLockLeaseCommand(string NodeId, ulong Run, ulong IfVersion) : MetadataCommand;

/// <summary>Ends a lock lease, so that no transaction which has held a lock under it can commit any more (R101).</summary>
internal sealed record EndLockLeaseCommand(ulong Number) : MetadataCommand;

/// <summary>Changes a cluster setting.</summary>
/// <param name="Name">The setting's name.</param>
/// <param name="Value">The value as returned by <see cref="ClusterSetting.Normalize"/>, or null to restore the default.</param>
/// <param name="IfRevision">The revision that the setting must have (0 if it was never changed), or null for an unconditional
/// change.</param>
/// <param name="At">A cluster timestamp that is unique to this command.</param>
/// <param name="By">Who made the change.</param>
internal sealed record SetSettingCommand(string Name, string? Value, ulong? IfRevision, Timestamp At, string By) : MetadataCommand;

/// <summary>The result of an applied command. The values are sent on the wire and must never be reused.</summary>
internal enum MetadataOutcome : byte
{
    None = 0,

    /// <summary>The command took effect, or had already done so.</summary>
    Ok = 1,

    /// <summary>The node id belongs to another data directory (R38).</summary>
    OtherInstance = 2,

    /// <summary>The node's open counter or log end is lower than before, so it runs on a restored copy of its directory (R38).</summary>
    RestoredCopy = 3,

    /// <summary>The node still hosts replicas.</summary>
    NodeHasReplicas = 4,

    /// <summary>The node does not exist.</summary>
    UnknownNode = 5,

    /// <summary>A node does not support the feature level.</summary>
    LevelNotKnown = 6,

    /// <summary>The node was removed from the cluster.</summary>
    NodeRemoved = 7,

    /// <summary>The command was planned for an earlier state, so nothing was changed. The caller should read the state again.</summary>
    Outdated = 8,

    /// <summary>The shard does not exist.</summary>
    UnknownShard = 9,

    /// <summary>The node is the last active one.</summary>
    LastNode = 10,

    /// <summary>There are too many shards, or the split point is not inside the shard.</summary>
    CannotSplit = 11,

    /// <summary>The limit on the number of holds is reached.</summary>
    TooManyHolds = 12,
}
