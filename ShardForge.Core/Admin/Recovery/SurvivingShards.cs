using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Storage;

namespace ShardForge.Admin.Recovery;

/// <summary>A surviving data directory, with its replicas replayed.</summary>
internal sealed record Survivor(StoppedDirectory Directory, string NodeId, ClusterState State, IReadOnlyList<ReplayedReplica> Replicas);

/// <summary>A replica of a stopped node, with the facts from its Raft log.</summary>
/// <param name="Replica">The replica, with its log applied.</param>
/// <param name="Applied">The last entry that is applied.</param>
/// <param name="LogEnd">The last entry of the log, which is later if the replay stopped before a split.</param>
/// <param name="Configurations">The newest configuration, and the one before it if the newest may not be committed.</param>
internal sealed record ReplayedReplica(
    ShardReplica Replica, (Term, LogIndex) Applied, (Term, LogIndex) LogEnd, IReadOnlyList<IReadOnlyList<RaftMember>> Configurations);

/// <summary>The most advanced surviving replica of a shard.</summary>
internal sealed class SurvivingShard(Survivor node, ReplayedReplica source, bool isComplete)
{
    public Survivor Node => node;

    public ShardReplica Replica => source.Replica;

    public IStorageEngine Engine => source.Replica.Engine;

    public IReadOnlyList<RaftMember> Members => source.Configurations[0];

    /// <summary>Whether the replica has every entry that was ever committed.</summary>
    public bool IsComplete => isComplete;

    /// <summary>The timestamp up to which the replica has a version or a lock for every write (R13, R28).</summary>
    public Timestamp Closed { get; } = Timestamp.Later(source.Replica.ClosedTimestamp, source.Replica.HistoryLimit);

    /// <summary>The timestamp of the newest version or lock.</summary>
    public Timestamp NewestWrite { get; set; }

    /// <summary>The latest time at which the replica is known to have followed its leader.</summary>
    /// <remarks>
    /// An entry that the replica lacks was appended after <see cref="NewestWrite"/> was issued. So nothing up to that timestamp, in any
    /// shard, can have read what the entry wrote.
    /// </remarks>
    public Timestamp Reached => Timestamp.Later(Closed, NewestWrite);

    /// <summary>Whether something suggests that later entries were committed without the replica.</summary>
    public bool IsBehind { get; set; }
}

/// <summary>Chooses the replica from which each hash slot is recovered.</summary>
internal sealed class SurvivingShards
{
    private readonly SurvivingShard?[] _owners = new SurvivingShard?[Slot.Count];

    public SurvivingShards(IReadOnlyList<Survivor> nodes, ClusterState state)
    {
        (Nodes, State) = (nodes, state);
        IEnumerable<SurvivingShard> chosen = nodes.SelectMany(static node => node.Replicas.Select(replica => (node, replica)))
            .GroupBy(static each => each.replica.Replica.Shard).Select(static group => Choose([.. group])).OfType<SurvivingShard>();

        // A parent that has missed a split still claims the slots of its child, whose epoch is higher.
        foreach (SurvivingShard shard in chosen.OrderBy(static shard => shard.Replica.AppliedShape.Epoch))
        {
            SlotRange slots = shard.Replica.AppliedShape.Slots;
            for (int slot = slots.First; slot <= slots.Last; slot++)
            {
                _owners[slot]?.IsBehind = true;
                _owners[slot] = shard;
            }
        }

        All = [.. _owners.OfType<SurvivingShard>().Distinct()];
    }

    public IReadOnlyList<Survivor> Nodes { get; }

    /// <summary>The newest metadata that any survivor has. The shards' own logs may be ahead of it.</summary>
    public ClusterState State { get; }

    /// <summary>The replicas that own at least one slot, in slot order.</summary>
    public IReadOnlyList<SurvivingShard> All { get; }

    /// <summary>Returns the source of a slot, or null if no replica of it has survived.</summary>
    public SurvivingShard? OwnerOf(int slot) => _owners[slot];

    public SurvivingShard? OwnerOf(ReadOnlySpan<byte> key) => _owners[State.Settings.PartitionRule.SlotOf(key).Value];

    /// <summary>Returns the timestamp up to which the shards are certain to have their part of every transaction.</summary>
    public Timestamp LowestClosed(SurvivingShard? except) =>
        All.Where(shard => shard != except && !shard.IsComplete).Select(static shard => shard.Closed).DefaultIfEmpty(Timestamp.Max).Min();

    /// <summary>Visits a shard's own records of one kind, without those that a split has left in its engine.</summary>
    public void Visit(SurvivingShard shard, KeySpace space, RecordVisitor visit, CancellationToken cancellationToken)
    {
        byte[] buffer = [];
        using SpaceCursor cursor = new(shard.Engine, space);
        while (cursor.MoveNext())
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (buffer.Length < cursor.Key.Length)
                buffer = new byte[2 * cursor.Key.Length];
            if (!MvccKey.TryReadUserKey(cursor.Key, space, buffer, out int keyBytes, out int prefixBytes))
                throw new InvalidDataException(
                    $"The replica of shard {shard.Replica.Shard.Value} in {shard.Node.Directory.Path} is corrupt.");
            if (OwnerOf(buffer.AsSpan(0, keyBytes)) == shard)
                visit(buffer.AsSpan(0, keyBytes), cursor.Key[prefixBytes..], cursor.Value);
        }
    }

    // Raft's election rule: of any majority, the log with the highest last term and index has every committed entry.
    private static SurvivingShard? Choose((Survivor Node, ReplayedReplica Replica)[] replicas)
    {
        (Survivor node, ReplayedReplica best) = replicas.MaxBy(static each => each.Replica.Applied);

        // An empty replica was still waiting for its snapshot.
        if (best.Replica.AppliedIndex.Value == 0)
            return null;
        HashSet<ReplicaId> survived = [.. replicas.Select(static each => each.Replica.Replica.Replica)];
        bool isComplete = best.Applied == replicas.Max(static each => each.Replica.LogEnd)
            && best.Configurations.All(members => members.Count(member => !survived.Contains(member.Replica)) <= members.Count / 2);
        return new SurvivingShard(node, best, isComplete);
    }
}

/// <summary>Receives a record's user key, the rest of its engine key, and its value.</summary>
internal delegate void RecordVisitor(ReadOnlySpan<byte> key, ReadOnlySpan<byte> suffix, ReadOnlySpan<byte> value);
