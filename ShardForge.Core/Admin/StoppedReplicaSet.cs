using ShardForge.Admin.Recovery;
using ShardForge.Backup;
using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Admin;

/// <summary>
/// The replicas of a stopped node, opened over <see cref="OverlayFileSystem"/> and replayed to the end of the log, without Raft.
/// </summary>
/// <remarks>
/// An engine's files end at its last flush. Later writes exist only in the node's log, and are applied in memory here. Uncommitted entries
/// are applied too, since only the running cluster can tell them from committed ones.
/// </remarks>
internal sealed class StoppedReplicaSet(TimeProvider time, StoppedDisks disks, IObjectStore? coldStore) : IAsyncDisposable
{
    private const long ReadBytes = 4 * 1024 * 1024;

    /// <summary>The allowance for a cluster clock that was ahead of this machine's, so that the last writes are still visible.</summary>
    private static readonly TimeSpan s_clockSlack = TimeSpan.FromSeconds(10);

    private readonly List<(ShardReplica Replica, StoppedReplica Overview)> _replicas = [];
    private readonly StorageResources _resources = CreateResources(coldStore);

    /// <summary>The replicas, with what a recovery needs to know of their logs.</summary>
    public List<ReplayedReplica> Replayed { get; } = [];

    /// <summary>Creates the resources of an offline tool. Without a store, cold SSTables open, but only their stubs can be read.</summary>
    public static StorageResources CreateResources(IObjectStore? coldStore) =>
        new(new StorageResourceOptions { BlockCacheBytes = 64 * 1024 * 1024 })
        {
            Cold = ColdTier.Offline(coldStore is null ? null : new ColdStore(coldStore)),
        };

    public static async Task<StoppedReplicaSet> OpenAsync(
        StoppedDirectory directory, NodeIdentity identity, ClusterState? state, TimeProvider time, IObjectStore? coldStore,
        CancellationToken cancellationToken)
    {
        StoppedDisks disks = new(directory);
        StoppedReplicaSet set = new(time, disks, coldStore);
        IFileSystem files = directory.CreateOverlay();
        NodeLog log = StoppedLog.Open(files, directory, identity.NodeId);
        try
        {
            foreach (IReplicaLog replica in log.Replicas)
            {
                ReplicaDescriptor descriptor = ReplicaDescriptor.Decode(log.GetDescriptor(replica.Replica).Span);
                if (descriptor.Shard != ShardId.Metadata && state is not null && disks.FindReplica(replica) is { } path)
                    await set.AddAsync(log, replica, descriptor, files, path, identity, state, cancellationToken).ConfigureAwait(false);
            }

            return set;
        }
        catch
        {
            await set.DisposeAsync().ConfigureAwait(false);
            throw;
        }
        finally
        {
            await log.KillAsync().ConfigureAwait(false);
        }
    }

    /// <summary>The replica that holds a key.</summary>
    public ShardReplica Find(ReadOnlySpan<byte> key, ClusterState state)
    {
        foreach ((ShardReplica replica, _) in _replicas)
        {
            if (replica.AppliedShape.Contains(key))
                return replica;
        }

        ShardInfo shard = state.ShardOf(state.Settings.PartitionRule.SlotOf(key));
        string nodes = string.Join(", ", shard.Group.Replicas.Select(static replica => replica.NodeId));
        throw new InvalidOperationException($"The key is in shard {shard.Shard.Value}, of which this node has no replica; {nodes} have.");
    }

    /// <summary>The timestamp to read at for a requested time, or for the latest state if none is given.</summary>
    public Timestamp ReadTimestampOf(ShardReplica replica, DateTimeOffset? at)
    {
        Timestamp moment =
            new((((ulong)(at ?? time.GetUtcNow() + s_clockSlack).ToUnixTimeMilliseconds() + 1) << Timestamp.CounterBits) - 1);
        return at is null || moment >= replica.HistoryLimit ? moment
            : throw new HistoryGoneException(
                $"Shard {replica.Shard.Value} keeps history from {replica.HistoryLimit.Time:O} on; {at:O} is before that.");
    }

    public IEnumerable<ScanEntry> Scan(KeyRange range, bool reverse, DateTimeOffset? at)
    {
        IComparer<byte[]> order = reverse ? Comparer<byte[]>.Create(static (x, y) => ByteOrder.Instance.Compare(y, x)) : ByteOrder.Instance;
        PriorityQueue<(MvccCursor Cursor, ShardShape Shape), byte[]> next = new(order);
        List<MvccCursor> cursors = [];
        try
        {
            foreach ((ShardReplica replica, _) in _replicas)
            {
                MvccCursor cursor = new(replica.Engine, range, ReadTimestampOf(replica, at), reverse, snapshot: null);
                cursors.Add(cursor);
                Move(cursor, replica.AppliedShape);
            }

            while (next.TryDequeue(out (MvccCursor Cursor, ShardShape Shape) first, out byte[]? key))
            {
                DateTimeOffset? expiresAt = first.Cursor.Expiry.IsZero ? null : first.Cursor.Expiry.Time;
                yield return new ScanEntry(key, first.Cursor.Value.ToArray()) { ExpiresAt = expiresAt };
                Move(first.Cursor, first.Shape);
            }
        }
        finally
        {
            cursors.ForEach(static cursor => cursor.Dispose());
        }

        void Move(MvccCursor cursor, ShardShape shape)
        {
            while (cursor.MoveNext())
            {
                // Skip keys left over from a split, which belong to another shard.
                if (shape.Hides(cursor.Key))
                    continue;
                next.Enqueue((cursor, shape), cursor.Key.ToArray());
                return;
            }
        }
    }

    public IReadOnlyList<StoppedReplica> Describe() =>
        [.. _replicas.Select(static replica => replica.Overview).OrderBy(static replica => replica.Slots.First)];

    public IReadOnlyList<string> DescribeGaps(ClusterState? state, string nodeId)
    {
        List<string> gaps = [.. disks.Missing.Select(static disk => disk.Reason)];
        if (state is null)
            return gaps;
        int missing = state.Shards.Count(shard => !_replicas.Exists(replica => replica.Replica.Shard == shard.Shard));
        if (missing > 0)
            gaps.Add($"{missing:N0} of {state.Shards.Count:N0} shards have no replica on node {nodeId}: their keys are not here.");
        if (state.Nodes.Count(static node => !node.IsRemoved) > 1)
            gaps.Add($"Node {nodeId} was one of several: this is what it knew when it stopped, and others may have gone on.");
        int locks = _replicas.Sum(static replica => replica.Overview.Locks);
        if (locks > 0)
            gaps.Add($"{locks:N0} keys are locked by transactions whose outcome only the running cluster can tell; their values from "
                + "before are shown.");
        return gaps;
    }

    public async ValueTask DisposeAsync()
    {
        foreach ((ShardReplica replica, _) in _replicas)
            await replica.DisposeAsync().ConfigureAwait(false);
        _replicas.Clear();
        _resources.Dispose();
    }

    private async Task AddAsync(
        NodeLog nodeLog, IReplicaLog log, ReplicaDescriptor descriptor, IFileSystem files, string directory, NodeIdentity identity,
        ClusterState state, CancellationToken cancellationToken)
    {
        ShardReplica replica = await ShardReplica.OpenAsync(new ShardReplicaOptions
        {
            Shard = descriptor.Shard,
            Replica = log.Replica,
            NodeId = identity.NodeId,
            Directory = directory,
            Generation = log.Generation,
            StorageEngine = EngineOf(identity.Engine, directory),
            Resources = _resources,
            FileSystem = files,
            PartitionRule = state.Settings.PartitionRule,
            Slots = descriptor.Slots,
            Epoch = descriptor.Epoch,
            Timestamps = new NoOracle(),
            Children = new MadeBefore(),
        }, cancellationToken).ConfigureAwait(false);
        LogIndex recovered = replica.AppliedIndex;
        try
        {
            while (replica.AppliedIndex < log.LastIndex)
            {
                LogIndex first = replica.AppliedIndex.Next;
                using ReplicaLogLease lease = log.Read(first, log.LastIndex, ReadBytes);
                CommittedEntry[] entries = new CommittedEntry[lease.Entries.Length];
                for (int i = 0; i < entries.Length; i++)
                {
                    ReplicaLogEntry entry = lease.Entries.Span[i];
                    entries[i] = new CommittedEntry(new LogIndex(first.Value + i), entry.Term, entry.Kind, entry.Payload);
                }

                int split = Array.FindIndex(entries, entry => IsSplitWithoutChild(entry, nodeLog, identity.NodeId, state));
                await replica.ApplyAsync(entries.AsMemory(0, split < 0 ? entries.Length : split), cancellationToken).ConfigureAwait(false);
                if (split >= 0)
                    break;
            }
        }
        catch
        {
            await replica.DisposeAsync().ConfigureAwait(false);
            throw;
        }

        (LogIndex changedAt, ReadOnlyMemory<byte> members) = log.LastConfiguration;
        List<IReadOnlyList<RaftMember>> configurations = [RaftConfiguration.Decode(members.Span).Members];
        if (changedAt > recovered && changedAt > log.CompactedIndex)
            configurations.Add(RaftConfiguration.Decode(log.ConfigurationAt(changedAt.Previous).Span).Members);
        Term term = log.TermAt(replica.AppliedIndex) ?? log.LastTerm;
        Replayed.Add(new ReplayedReplica(replica, (term, replica.AppliedIndex), (log.LastTerm, log.LastIndex), configurations));
        SlotRange slots = replica.AppliedShape.Slots;
        _replicas.Add((replica, new StoppedReplica
        {
            Shard = descriptor.Shard.Value,
            Slots = new SlotSpan(slots.First, slots.Last),
            LastEntry = log.LastIndex.Value,
            EntriesToApply = log.LastIndex.Value - recovered.Value,
            Bytes = replica.EngineStatistics is { } engine ? engine.DiskBytes + engine.ColdBytes : 0,
            Locks = replica.LocksSeenBefore(long.MaxValue).Count,
        }));
    }

    // The node stopped before it applied this split. Applying it here would hide half of the keys, which no child has taken over.
    private static bool IsSplitWithoutChild(CommittedEntry entry, NodeLog log, string nodeId, ClusterState state)
    {
        if (!ReplicaSplits.IsSplit(entry))
            return false;
        ShardEntryReader reader = new(entry.Payload.Span);
        return reader.MoveNext() && SplitSpec.Decode(reader.Payload).ReplicaOn(nodeId) is { } child && !log.WasCreated(child.Replica)
            && !state.IsGone(child.Replica) && child.Replica.Value >= (state.FindNode(nodeId)?.FirstReplica.Value ?? 0);
    }

    private static IStorageEngineFactory EngineOf(string name, string directory)
    {
        if (name is AddOnEngines.RocksDbName)
            return AddOnEngines.RocksDbFor(directory).CopyOnWrite;
        foreach (IStorageEngineFactory factory in new[] { StorageEngines.Lsm(), StorageEngines.InMemory() })
        {
            if (string.Equals(factory.Name, name, StringComparison.Ordinal))
                return factory;
        }

        throw new InvalidOperationException(
            $"The storage engine '{name}' cannot be read without modifying its files. Start the node and query it instead.");
    }

    /// <summary>
    /// A child host that does nothing. A replayed split has already created its child, which is opened from its own log and directory.
    /// </summary>
    private sealed class MadeBefore : IChildHost
    {
        public ValueTask CreateAsync(ShardReplica parent, SplitSpec split, SlotRange slots, RaftMember own, LogIndex index, Term term,
            CancellationToken cancellationToken) => ValueTask.CompletedTask;
    }

    /// <summary>Nothing is written, so nothing needs a timestamp.</summary>
    private sealed class NoOracle : ITimestampSource
    {
        public Timestamp LastKnown => default;

        public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken) =>
            ValueTask.FromException<Timestamp>(new InvalidOperationException("A stopped node has no oracle."));
    }
}
