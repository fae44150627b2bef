using System.Collections.Concurrent;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Splits;

namespace ShardForge.Node;

/// <summary>Creates the child replicas of a split (R40) from the parent's state at the split's index in the parent's log.</summary>
/// <remarks><see cref="ReplicaHosting"/> opens the children. Until then, this class holds the engine of an in-memory child.</remarks>
internal sealed class SplitChildren(NodeCore core, ReplicaSettings settings, ReplicaFolders folders, HostingSignal signal) : IChildHost
{
    private readonly ConcurrentDictionary<ReplicaId, NewChild> _newChildren = new();

    public async ValueTask CreateAsync(
        ShardReplica parent, SplitSpec split, SlotRange slots, RaftMember own, LogIndex index, Term term,
        CancellationToken cancellationToken)
    {
        // Skip a replica that was assigned to an earlier data directory of this node, since it may have voted already (R38), and one that
        // has been removed.
        ClusterState state = core.Metadata.State;
        if (core.Directory.Log.WasCreated(own.Replica) || state.IsGone(own.Replica)
            || own.Replica.Value < (state.FindNode(core.NodeId)?.FirstReplica.Value ?? 0))
            return;
        HostedReplica hosted = new(split.Child, own.Replica, slots, split.Epoch, split.Replicas, PrefersToLead: false);
        EngineHandle? engine = null;
        if (parent.Options.Directory is not null)
        {
            // Delete the remains of an earlier attempt. The log is created last, and only the log makes the replica exist. The child
            // stays on its parent's disk, where it can share the parent's files.
            folders.Clear(own.Replica);
            string path = core.Disks.Find(parent.Replica)!.DirectoryOf(own.Replica);
            await parent.WriteSnapshotAsync(Path.Combine(path, "1"), cancellationToken).ConfigureAwait(false);
        }
        else
        {
            ShardReplicaOptions options = settings.Of(own.Replica, generation: 1, new ReplicaDescriptor(split.Child, slots, split.Epoch),
                state.Settings, this);
            engine = await ShardReplica.OpenEngineAsync(options, generation: 1, cancellationToken).ConfigureAwait(false);
        }

        _newChildren[own.Replica] = new NewChild(split.FirstLeader, engine);
        bool isCreated = false;
        try
        {
            if (engine is not null)
                await parent.CopyToAsync(engine.Engine, cancellationToken).ConfigureAwait(false);
            await core.Directory.Log.CreateReplicaAsync(own.Replica, hosted.EncodeDescriptor(), hosted.EncodeConfiguration(), index, term,
                cancellationToken).ConfigureAwait(false);
            core.Disks.Place(own.Replica, core.Disks.Find(parent.Replica)!);
            isCreated = true;
        }
        finally
        {
            if (!isCreated && _newChildren.TryRemove(own.Replica, out _) && engine is not null)
                await engine.CloseAsync().ConfigureAwait(false);
        }

        core.Logger.LogChild(core.NodeId, own.Replica, split.Child, parent.Shard, index);
        signal.Wake();
    }

    /// <summary>Whether the replica was made in this run of the node, and is not open yet.</summary>
    public bool IsNew(ReplicaId replica) => _newChildren.ContainsKey(replica);

    /// <summary>Passes a new child and its engine to the caller that opens it. Returns null if the replica is not a new child.</summary>
    public NewChild? Take(ReplicaId replica) => _newChildren.TryRemove(replica, out NewChild? child) ? child : null;

    /// <summary>Closes the engines of children that were never opened.</summary>
    public async ValueTask CloseAsync()
    {
        foreach (ReplicaId replica in _newChildren.Keys)
        {
            if (_newChildren.TryRemove(replica, out NewChild? child) && child.Engine is { } engine)
                await engine.CloseAsync().ConfigureAwait(false);
        }
    }
}

/// <summary>A child replica that was created in this run of the node and is not open yet.</summary>
/// <param name="FirstLeader">The replica of its group that stands for election first.</param>
/// <param name="Engine">The child's open engine if it has no files, otherwise null.</param>
internal sealed record NewChild(ReplicaId FirstLeader, EngineHandle? Engine);
