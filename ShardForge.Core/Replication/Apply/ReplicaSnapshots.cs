using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;

namespace ShardForge.Replication.Apply;

/// <summary>Writes and installs Raft snapshots of a replica, and loads its in-memory state from a newly opened engine.</summary>
/// <remarks>The Raft group calls these methods while it applies no entries.</remarks>
internal sealed class ReplicaSnapshots(
    ReplicaCore core, ReplicaLocks locks, EndedOperations ended, ChangeBuffer changes, VacantRanges vacant, ExpiredDeletes expired,
    SplitCleanup remains, ReplicaSplits splits, Proposals proposals) : ReplicaPart(core)
{
    private const int CopyBytesTarget = 4 * 1024 * 1024;

    /// <summary>Writes a checkpoint of the engine at exactly the applied index, which the checkpoint also stores.</summary>
    public async ValueTask<LogIndex> WriteAsync(string directory, CancellationToken cancellationToken)
    {
        await Core.Engine.Current.FlushAsync(cancellationToken).ConfigureAwait(false);
        await Core.Engine.Current.CheckpointAsync(directory, cancellationToken).ConfigureAwait(false);
        return Core.Applied.Index;
    }

    /// <summary>Copies the replica's state into another engine, for replicas without a directory.</summary>
    public async ValueTask CopyToAsync(IStorageEngine target, CancellationToken cancellationToken)
    {
        StorageBatch batch = new();
        using IStorageIterator iterator = Core.Engine.Current.Scan(KeyRange.All);
        while (iterator.MoveNext())
        {
            batch.Put(iterator.Key, iterator.Value);
            if (batch.Encoded.Length < CopyBytesTarget)
                continue;
            await target.WriteAsync(batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
            batch.Clear();
        }

        if (batch.Count > 0)
            await target.WriteAsync(batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Switches to a snapshot that was received into a generation's directory.</summary>
    public async ValueTask InstallAsync(long generation, LogIndex index, CancellationToken cancellationToken)
    {
        EngineHandle installed = await EngineGenerations.OpenAsync(Options, generation, cancellationToken).ConfigureAwait(false);
        try
        {
            // Readers also use in-memory state: locks, range, history limit and closed timestamp. Refuse them until all of it matches the
            // new engine.
            await Core.Engine.CloseAsync().ConfigureAwait(false);
            Load(installed.Engine);
            Invariant.Require(Core.Applied.Index == index);
            proposals.Forget(index);
        }
        catch (Exception error)
        {
            proposals.Stop(error);
            throw;
        }
        finally
        {
            Core.Engine.Replace(installed);
        }

        // Remove only older generations. A newer snapshot may have arrived meanwhile, and the log may already name it.
        Core.Engine.Remove(other => other < generation);
        ReplicaLogMessages.Installed(Core.Logger, Shard, Options.NodeId, index, generation);
    }

    /// <summary>Loads the in-memory state from a newly opened engine. No reads may run on the replica meanwhile.</summary>
    public void Load(IStorageEngine engine)
    {
        Core.Applied.Load(AppliedState.ReadRecord(engine), AppliedState.ReadHeld(engine));
        LoadShape(engine);
        ShardShape shape = Core.AppliedShape;
        locks.Load(engine, shape);
        ended.Load(engine, shape);
        changes.Stop();
        vacant.Clear();
        expired.Load(engine);
    }

    private void LoadShape(IStorageEngine engine)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        if (engine.TryGet(ShardShape.RecordKey, value) && Core.AppliedShape.After(value.Written, Shard) is var recorded)
            splits.Reshape(recorded.Epoch, recorded.Slots);
        value.Clear();
        remains.Load(engine.TryGet(SplitCleanup.RecordKey, value) ? value.Written : default);
        if (remains.NeedsCleaning)
            (engine as LsmEngine)?.PostponeCompactions();
    }
}
