using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Apply;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node.Disks;
using ShardForge.Node.Repair;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Node;

/// <summary>The open replicas of this node: its shard replicas and, if it has one, its replica of the metadata group.</summary>
/// <remarks>Opened and closed by one caller at a time for each replica (<see cref="ReplicaHosting"/>). Read by any thread.</remarks>
internal sealed class OpenReplicas(NodeCore core, ShardMaps maps, ReplicaSettings settings, SplitChildren children)
    : ILocalReplicas, ILocalReads
{
    private readonly ReplicaTable _shards = new();
    private readonly ConcurrentDictionary<ShardId, IRaftGroup> _groups = new();     // the metadata group too

    public ICollection<ShardReplica> Shards => _shards.All;

    /// <summary>The Raft groups in which this node takes part, the metadata group among them.</summary>
    public IEnumerable<KeyValuePair<ShardId, IRaftGroup>> Groups => _groups;

    public ShardReplica? FindShard(ShardId shard) => _shards.Find(shard);

    /// <summary>Set before a replica serves its first request.</summary>
    public RowLockRecovery? RowLockRecovery { get; set; }

    /// <summary>Null until the SQL engine has started.</summary>
    public SequenceServer? Sequences { get; set; }

    /// <summary>See <see cref="ShardReplicaOptions.IsLeadershipMoving"/>. Set before a replica is opened.</summary>
    public Func<ShardId, bool>? IsLeadershipMoving { get; set; }

    /// <summary>See <see cref="ShardReplicaOptions.FindOutcome"/>. Set before a replica is opened.</summary>
    public Func<OperationId, Timestamp?>? FindOutcome { get; set; }

    /// <summary>See <see cref="ShardReplicaOptions.KeyLeaseHolders"/>. Set before a replica is opened.</summary>
    public CatalogLeaseRevocation? CatalogLeases { get; set; }

    public IRaftGroup? FindGroup(ShardId shard) => _groups.GetValueOrDefault(shard);

    IShardReplica? ILocalReplicas.Find(ShardId shard) => FindShard(shard);

    /// <inheritdoc/>
    public bool TryGetNow(ReadOnlySpan<byte> key, out byte[]? value)
    {
        value = null;
        return maps.Current is { } map && map.Find(key) is var route && _shards.Find(route.Shard) is { } replica
            && replica.TryGetNow(key, route.Epoch, out value) && !core.Stopping.IsCancellationRequested;
    }

    /// <summary>Whether this node leads and serves the key's shard, as far as it knows.</summary>
    public bool IsLedHere(ReadOnlyMemory<byte> key) => FindServing(key) is not null;

    /// <summary>The term in which this node leads and serves the key's shard, or null if it does not.</summary>
    public Term? FindLeadership(ReadOnlyMemory<byte> key) => FindServing(key)?.Status.Term;

    /// <inheritdoc cref="TransactionContext.FindPosition"/>
    public ShardPosition? FindPosition(ReadOnlyMemory<byte> key) =>
        FindServing(key) is { } replica ? new(replica.Shard, replica.AppliedIndex) : null;

    private ShardReplica? FindServing(ReadOnlyMemory<byte> key) =>
        maps.Current is { } map && FindShard(map.Find(key.Span).Shard) is { IsServing: true } replica ? replica : null;

    /// <summary>Opens a replica that has a log: its engine, then its group. A failed open leaves nothing open.</summary>
    /// <param name="log">The replica's Raft log.</param>
    /// <param name="record">The state with which the cluster was formed, or as of which this node has joined.</param>
    /// <param name="isNew">Whether the replica has never taken part in its group.</param>
    /// <param name="cancellationToken">Cancels the open.</param>
    public async Task OpenAsync(IReplicaLog log, ClusterState record, bool isNew, CancellationToken cancellationToken)
    {
        ReplicaDescriptor descriptor = ReplicaDescriptor.Decode(core.Directory.Log.GetDescriptor(log.Replica).Span);
        if (descriptor.Shard == ShardId.Metadata)
        {
            FlushDirectories(core.Disks.Home, log);
            await OpenMetadataAsync(log, record, isNew, cancellationToken).ConfigureAwait(false);
            return;
        }

        Disk disk = core.Disks.Locate(log, isNew);
        OutvotedReplica.CheckBeforeOpen(core, descriptor.Shard, disk.DirectoryOf(log.Replica), log.Generation);
        FlushDirectories(disk, log);
        NewChild? child = children.Take(log.Replica);
        ShardReplicaOptions options = settings.Of(log.Replica, log.Generation, descriptor, record.Settings, children) with
        {
            HurryDecision = primary => FindServing(primary)?.HurryDecision(primary),
            IsLeadershipMoving = () => IsLeadershipMoving!(descriptor.Shard),
            Tasks = core.Tasks,
            FindRowLocks = slots => RowLockRecovery!.RecoverAsync(slots),
            LockHolders = RowLockRecovery,
            ListRowLocks = (slots, holders) => RowLockRecovery!.CollectAsync(slots, holders),
            DrawKeys = (draws, slots, cancellation) =>
                Sequences is null ? default : KeyDraws.ServeAsync(Sequences, draws, slots, cancellation),
            IsOpenHere = transaction => RowLockRecovery!.IsOpenHere(transaction),
            FindOutcome = FindOutcome,
            KeyLeaseHolders = CatalogLeases,
        };
        ShardReplica replica = child?.Engine is { } engine
            ? await ShardReplica.OpenAsync(options, engine).ConfigureAwait(false)
            : await ShardReplica.OpenAsync(options, cancellationToken).ConfigureAwait(false);
        _shards.Put(replica);
        ReplicaId preferred = child?.FirstLeader
            ?? (isNew ? record : core.Metadata.State).FindShard(descriptor.Shard)?.PreferredLeader ?? default;
        StateMachineGate gate = new(replica);
        IRaftGroup shardGroup;
        try
        {
            RaftGroupOptions openedAs = core.Disks.On(disk, GroupOptions(log.Replica, preferred, isNew)) with
            {
                RetainedLogDirectory = core.Config.DataDirectory is null ? null : options.Directory,
                SnapshotBytes = () => replica.EngineStatistics is { } size ? size.DiskBytes + size.ColdBytes : 0,
            };
            shardGroup = await core.Raft.OpenGroupAsync(descriptor.Shard, log, gate, openedAs, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            // The open may be retried, so the engine must be closed first.
            _shards.Remove(replica);
            await replica.DisposeAsync().ConfigureAwait(false);
            throw;
        }

        _groups[descriptor.Shard] = shardGroup;
        replica.Attach(shardGroup);
        gate.Open();
    }

    // A killed process may have created or renamed entries without an fsync. They are visible, but a power failure would undo them.
    private void FlushDirectories(Disk disk, IReplicaLog log)
    {
        IFileSystem files = core.Location.Files;
        if (!files.DirectoryExists(disk.DirectoryOf(log.Replica)))
            return;
        string[] directories = [disk.DirectoryOf(log.Replica, log.Generation), disk.DirectoryOf(log.Replica), disk.ShardsDirectory];
        foreach (string directory in directories.Where(files.DirectoryExists))
            files.FlushDirectory(directory);
    }

    private async Task OpenMetadataAsync(IReplicaLog log, ClusterState record, bool isNew, CancellationToken cancellationToken)
    {
        MetadataReplica metadata = core.Metadata.OpenReplica(log.Replica, log.Generation, log.CompactedIndex);
        StateMachineGate metadataGate = new(metadata);
        IRaftGroup group;
        try
        {
            group = await core.Raft.OpenGroupAsync(ShardId.Metadata, log, metadataGate,
                GroupOptions(log.Replica, PreferredOracleOf(isNew ? record : core.Metadata.State), isNew), cancellationToken)
                .ConfigureAwait(false);
        }
        catch
        {
            await core.Metadata.CloseReplicaAsync().ConfigureAwait(false);
            throw;
        }

        _groups[ShardId.Metadata] = group;
        core.Metadata.Attach(group);
        metadataGate.Open();
    }

    private static RaftGroupOptions GroupOptions(ReplicaId replica, ReplicaId preferred, bool isNew) => new()
    {
        IsNew = isNew,
        IsPreferredFirstLeader = isNew && replica == preferred,
        IsPreferredAfterRestart = isNew || preferred.IsNone ? null : replica == preferred,
    };

    // Until the load is known, the oracle belongs with the shard of the default database (R127).
    private static ReplicaId PreferredOracleOf(ClusterState state) =>
        (state.MetadataGroup.ReplicaOn(HomeLayout.PreferredNodeOf(state.ShardOf(new Slot(HomeCells.OfDefault.First))))
            ?? state.MetadataGroup.Replicas[0]).Replica;

    /// <summary>Closes a replica's Raft group and then its state machine. Its log and files are kept.</summary>
    public async Task CloseAsync(ShardId shard, ReplicaId replica)
    {
        if (_groups.TryGetValue(shard, out IRaftGroup? group) && group.LocalReplica == replica)
        {
            _groups.TryRemove(new KeyValuePair<ShardId, IRaftGroup>(shard, group));
            await core.EndStepAsync($"group {shard}", group.DisposeAsync).ConfigureAwait(false);
        }

        if (shard == ShardId.Metadata && core.Metadata.Replica?.Replica == replica)
            await core.EndStepAsync("metadata", core.Metadata.CloseReplicaAsync).ConfigureAwait(false);
        if (_shards.Find(shard) is { } hosted && hosted.Replica == replica)
        {
            _shards.Remove(hosted);
            await core.EndStepAsync($"shard {shard}", hosted.DisposeAsync).ConfigureAwait(false);
        }
    }
}
