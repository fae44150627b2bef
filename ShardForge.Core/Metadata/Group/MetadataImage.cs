using ShardForge.Metadata.Formats;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Group;

/// <summary>The immutable replicated state of the metadata group at one log index. Applying a command creates a new image.</summary>
/// <remarks><code>
/// image | format 1 | applied index | applied term | oracle window timestamp | cluster state | lock leases, in format 2 |
/// </code>
/// The numbers are varints, and the enclosing file carries the checksum. Format 2 is written once a lock lease has begun.
/// </remarks>
internal sealed partial record MetadataImage(LogIndex AppliedIndex, Term AppliedTerm, Timestamp OracleWindow, ClusterState State)
{
    private const byte FormatVersion = 2, WithoutLeases = 1;

    /// <summary>The lock leases (R100). They are not in <see cref="State"/>, because they reach the nodes with the timestamps.</summary>
    public LockLeases Leases { get; init; } = LockLeases.None;

    /// <summary>The initial image of a founding replica: the formation record at log index 0.</summary>
    public static MetadataImage OfFormation(ClusterState record) => new(default, default, Timestamp.Zero, record);

    public byte[] Encode()
    {
        MetadataWriter writer = new();
        writer.Byte(Leases.Version > 0 ? FormatVersion : WithoutLeases)
            .Number(AppliedIndex.Value).Number(AppliedTerm.Value).Number(OracleWindow.Value);
        ClusterStateCodec.Write(writer, State);
        if (Leases.Version > 0)
            LockLeasesCodec.Write(writer, Leases);
        return writer.ToArray();
    }

    /// <summary>Decodes the output of <see cref="Encode"/>, and throws <see cref="InvalidDataException"/> for anything else.</summary>
    public static MetadataImage Decode(ReadOnlySpan<byte> bytes)
    {
        MetadataReader reader = new(bytes);
        byte format = reader.Byte();
        if (format is < WithoutLeases or > FormatVersion)
            throw new InvalidDataException($"An image of format {format}; this build reads formats {WithoutLeases} to {FormatVersion}.");
        MetadataImage image =
            new(new LogIndex(reader.Int64()), new Term(reader.Int64()), new Timestamp(reader.Number()), ClusterStateCodec.Read(ref reader));
        if (format > WithoutLeases)
            image = image with { Leases = LockLeasesCodec.Read(ref reader) };
        reader.ExpectEnd();
        return image;
    }

    /// <summary>Returns the image after a command. The function is deterministic, so every replica gets the same result.</summary>
    public MetadataImage Apply(MetadataCommand command, out MetadataOutcome outcome)
    {
        outcome = command is BeginLockLeaseCommand lease && lease.IfVersion != Leases.Version ? MetadataOutcome.Outdated
            : MetadataOutcome.Ok;
        return command switch
        {
            OracleWindowCommand window => this with { OracleWindow = Timestamp.Later(OracleWindow, window.UpperEnd) },
            BeginLockLeaseCommand begin => outcome == MetadataOutcome.Ok ? this with { Leases = Leases.Begin(begin.NodeId, begin.Run) }
                : this,
            EndLockLeaseCommand end => this with { Leases = Leases.End(end.Number) },
            RegisterNodeCommand register => Changed(Register(register, out outcome)),
            RaiseFeatureLevelCommand raise => Changed(Raise(raise, out outcome)),
            RemoveNodeCommand remove => Changed(Remove(remove, out outcome)),
            ReplaceNodeCommand replace => Changed(Replace(replace, out outcome)),
            LeaveNodeCommand leave => Changed(Leave(leave, out outcome)),
            AddReplicaCommand add => Changed(Add(add, out outcome)),
            RemoveReplicaCommand remove => Changed(Remove(remove, out outcome)),
            EndChangeCommand end => Changed(End(end, out outcome)),
            EndAddCommand end => Changed(End(end, out outcome)),
            LogEndCommand end => Changed(NoteLogEnd(end, out outcome)),
            CancelAddCommand cancel => Changed(Cancel(cancel, out outcome)),
            PreferLeaderCommand prefer => Changed(Prefer(prefer, out outcome)),
            ReleaseShardCommand release => Changed(Release(release, out outcome)),
            SplitShardCommand split => Changed(Split(split, out outcome)),
            EndSplitCommand end => Changed(End(end, out outcome)),
            SetHoldCommand set => Changed(Set(set, out outcome)),
            DropHoldCommand drop => Changed(Drop(drop, out outcome)),
            DeploymentCommand deployment => Changed(deployment.Apply(State, out outcome)),
            LabelNodeCommand label => Changed(Label(label, out outcome)),
            SetSettingCommand set =>
                Changed(State.ChangedSettings.With(set, out outcome) is { } table ? State with { ChangedSettings = table } : null),
        };
    }

    private MetadataImage Changed(ClusterState? changed) =>
        changed is null ? this : this with { State = changed with { Version = State.Version + 1 } };

    private ClusterState? Register(RegisterNodeCommand command, out MetadataOutcome outcome)
    {
        NodeInfo registered = new()
        {
            NodeId = command.NodeId,
            Address = command.Address,
            InstanceId = command.InstanceId,
            OpenCounter = command.OpenCounter,
            SupportedFeatureLevel = command.SupportedFeatureLevel,
        };
        NodeInfo? known = State.FindNode(command.NodeId);
        if (known is not null && known.InstanceId != Guid.Empty && known.InstanceId != command.InstanceId)
        {
            outcome = MetadataOutcome.OtherInstance;
            return null;
        }

        if (known is { IsRemoved: true })
        {
            outcome = MetadataOutcome.NodeRemoved;
            return null;
        }

        if (known is not null && known.OpenCounter > command.OpenCounter)
        {
            outcome = MetadataOutcome.RestoredCopy;
            return null;
        }

        if (command.SupportedFeatureLevel < State.FeatureLevel)
        {
            outcome = MetadataOutcome.LevelNotKnown;
            return null;
        }

        if (known is not null)
            registered = registered with
            {
                IsLeaving = known.IsLeaving,
                FirstReplica = known.FirstReplica,
                LogEnd = known.LogEnd,
                Labels = known.Labels,
                Listing = known.Listing,
                Stop = known.OpenCounter == command.OpenCounter ? known.Stop : null,
            };
        outcome = MetadataOutcome.Ok;
        return registered == known ? null : State with { Nodes = With(State.Nodes, registered) };
    }

    private ClusterState? NoteLogEnd(LogEndCommand command, out MetadataOutcome outcome)
    {
        NodeInfo? known = State.FindNode(command.NodeId);
        outcome = known is null ? MetadataOutcome.UnknownNode
            : known.IsRemoved ? MetadataOutcome.NodeRemoved
            : known.InstanceId != command.InstanceId ? MetadataOutcome.OtherInstance
            // Reports of one run may arrive out of order, so only a new run's log end can reveal a restored copy.
            : command.OpenCounter < known.OpenCounter || (command.OpenCounter > known.OpenCounter && command.LogEnd < known.LogEnd)
                ? MetadataOutcome.RestoredCopy
            : MetadataOutcome.Ok;
        // The log end of an unregistered run is checked but not stored, because a later report could overtake the one from its start.
        return outcome != MetadataOutcome.Ok || command.OpenCounter != known!.OpenCounter || command.LogEnd <= known.LogEnd ? null
            : State with { Nodes = With(State.Nodes, known with { LogEnd = command.LogEnd }) };
    }

    private ClusterState? Raise(RaiseFeatureLevelCommand command, out MetadataOutcome outcome)
    {
        foreach (NodeInfo node in State.Nodes)
        {
            if (!node.IsRemoved && node.SupportedFeatureLevel < command.FeatureLevel)
            {
                outcome = MetadataOutcome.LevelNotKnown;
                return null;
            }
        }

        outcome = MetadataOutcome.Ok;
        return command.FeatureLevel > State.FeatureLevel ? State with { FeatureLevel = command.FeatureLevel } : null;
    }

    private ClusterState? Remove(RemoveNodeCommand command, out MetadataOutcome outcome)
    {
        NodeInfo? node = State.FindNode(command.NodeId);
        if (node is null)
        {
            outcome = MetadataOutcome.UnknownNode;
            return null;
        }

        if (State.HasReplicasOn(command.NodeId))
        {
            outcome = MetadataOutcome.NodeHasReplicas;
            return null;
        }

        outcome = MetadataOutcome.Ok;
        return node.IsRemoved ? null : State with { Nodes = With(State.Nodes, node with { IsRemoved = true, IsLeaving = false }) };
    }

    private ClusterState? Label(LabelNodeCommand command, out MetadataOutcome outcome)
    {
        NodeInfo? node = State.FindNode(command.NodeId);
        outcome = node is null ? MetadataOutcome.UnknownNode : MetadataOutcome.Ok;
        return node is null || node.Labels == command.Labels ? null
            : State with { Nodes = With(State.Nodes, node with { Labels = command.Labels }) };
    }

    /// <summary>Returns the sorted node list with <paramref name="node"/> inserted or replaced.</summary>
    private static List<NodeInfo> With(IReadOnlyList<NodeInfo> nodes, NodeInfo node)
    {
        List<NodeInfo> changed = [.. nodes.Where(other => other.NodeId != node.NodeId)];
        int at = changed.FindIndex(other => string.CompareOrdinal(other.NodeId, node.NodeId) > 0);
        changed.Insert(at < 0 ? changed.Count : at, node);
        return changed;
    }
}
