using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Routing;
using ShardForge.Transactions;

namespace ShardForge.Node;

/// <summary>
/// Splits shards: a split is asked for, recorded by the metadata group, and carried out by the leader of the shard (R40, R41).
/// </summary>
internal sealed class ShardSplits(NodeCore core, ShardMaps maps, OpenReplicas replicas, Router router, TransactionContext transactions)
{
    private static readonly TimeSpan s_splitPause = TimeSpan.FromMilliseconds(50);

    /// <summary>Splits a shard, and completes when both parts serve.</summary>
    /// <param name="shardId">The shard to split.</param>
    /// <param name="firstSlot">The first slot of the new shard, or null to split in the middle.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The new shard.</returns>
    public async Task<int> SplitAsync(int shardId, int? firstSlot, CancellationToken cancellationToken)
    {
        core.ThrowIfDisposed();
        cancellationToken.ThrowIfCancellationRequested();
        using Deadline either = Deadline.WithoutLimit(cancellationToken, core.Stopping);
        try
        {
            ShardId child = await RecordSplitAsync(shardId, firstSlot, cancellationToken).ConfigureAwait(false);
            await WaitForSplitAsync(new ShardId(shardId), child, either.Token).ConfigureAwait(false);
            return child.Value;
        }
        catch (OperationCanceledException error)
        {
            either.ThrowUnlessOutOfTime(error, "A split that was already recorded will still be carried out.");
            throw;
        }
    }

    /// <summary>Splits the shard that holds a key into two halves.</summary>
    public async Task<int> SplitAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        core.ThrowIfDisposed();
        cancellationToken.ThrowIfCancellationRequested();
        transactions.CheckKey(key);
        return await SplitAsync(await FindShardAsync(key, cancellationToken).ConfigureAwait(false), firstSlot: null, cancellationToken)
            .ConfigureAwait(false);
    }

    private async ValueTask<int> FindShardAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        using Deadline deadline = core.StartDeadline(cancellationToken);
        try
        {
            return (await router.GetMapAsync(deadline).ConfigureAwait(false)).Find(key.Span).Shard.Value;
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"The cluster was not formed within {deadline.Limit.TotalSeconds:0.###} s.{router.Problems} Nothing was changed.", error);
        }
    }

    private async Task<ShardId> RecordSplitAsync(int shardId, int? firstSlot, CancellationToken cancellationToken)
    {
        ShardId shard = shardId > 0 ? new(shardId) : throw NoSuchShard(shardId);
        using Deadline deadline = core.StartDeadline(cancellationToken);
        string lastWords = "the cluster is not formed";
        SplitShardCommand? sent = null;     // a command that may have been applied
        try
        {
            await core.BroughtUp.WaitAsync(deadline.Token).ConfigureAwait(false);
            core.ThrowIfRejected();
            while (true)
            {
                // A command that was repeated after a lost answer is outdated once its own split has ended.
                ClusterState state = core.Metadata.State;
                if (sent is not null && ChildOf(state, sent) is { } child)
                    return child;
                if (state.FindShard(shard) is not { } info)
                {
                    // This node may not know the shard yet, so ask the metadata group.
                    if (await core.Metadata.ProposeAsync(new SplitShardCommand(shard, default, default), deadline.Token)
                        .ConfigureAwait(false) == MetadataOutcome.UnknownShard)
                        throw NoSuchShard(shardId);
                    await core.Metadata.WaitForNewerStateAsync(state.Version, s_splitPause).WaitAsync(deadline.Token).ConfigureAwait(false);
                    continue;
                }

                maps.Of(state);
                Slot at = PointOf(info, firstSlot);
                // Check for a leader first; otherwise the split would be recorded and then wait indefinitely.
                lastWords = $"shard {shard} has no leader that answers";
                await router.ReadAsync(new PingRequest(), (_, map) => map.Find(shard), deadline).ConfigureAwait(false);
                lastWords = "the metadata group's leader does not answer";
                SplitShardCommand? earlier = sent;
                SplitShardCommand command = sent = new(shard, info.Epoch, at);
                (MetadataOutcome outcome, int attempts) =
                    await core.Metadata.ProposeCountingAsync(command, deadline.Token).ConfigureAwait(false);
                if (outcome != MetadataOutcome.Ok && attempts == 1)
                    sent = earlier;
                switch (outcome)
                {
                    case MetadataOutcome.Ok:
                        lastWords = "this node has not received the new metadata";
                        await core.Metadata.WaitForAsync(state => ChildOf(state, command) is not null, deadline.Token)
                            .ConfigureAwait(false);
                        break;
                    case MetadataOutcome.CannotSplit:
                        throw new LimitExceededException(
                            "Shards", MetadataImage.ShardsMax, state.Shards.Count, $"The cluster has {state.Shards.Count:N0} shards, and "
                            + $"at most {MetadataImage.ShardsMax:N0}. Nothing was changed.");
                    case MetadataOutcome.Outdated or MetadataOutcome.UnknownShard:
                        lastWords = $"a replica of shard {shard} is being moved";
                        await core.Metadata.WaitForNewerStateAsync(state.Version, s_splitPause).WaitAsync(deadline.Token)
                            .ConfigureAwait(false);
                        break;
                    default:
                        throw new InvariantViolatedException($"The split of shard {shard} ended with {outcome}.");
                }
            }
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"The split was not recorded within {deadline.Limit.TotalSeconds:0.###} s: {lastWords}. "
                + (sent is null ? "Nothing was changed." : "It may still be carried out, so look at the shards before you ask again."),
                error);
        }
    }

    private ArgumentException NoSuchShard(int shardId) => new(
        $"There is no shard {shardId} in cluster '{core.Config.ClusterName}'. Nothing was changed.", nameof(shardId));

    /// <summary>The first slot of the new shard.</summary>
    private static Slot PointOf(ShardInfo shard, int? firstSlot)
    {
        if (shard.Split is { } split)
            throw new ShardForgeException(
                $"Shard {shard.Shard} is being split at slot {split.At.Value} already, into shard {split.Child}. Nothing more was changed.",
                isTransient: true);
        if (shard.Slots.First == shard.Slots.Last)
            throw new InvalidOperationException(
                $"Shard {shard.Shard} has one slot, {shard.Slots.First}: all its keys share it, so it cannot be split. "
                + "Nothing was changed.");
        int at = firstSlot ?? ((shard.Slots.First + shard.Slots.Last) / 2) + 1;
        return at > shard.Slots.First && at <= shard.Slots.Last
            ? new Slot((ushort)at)
            : throw new ArgumentOutOfRangeException(
                nameof(firstSlot), at, $"Shard {shard.Shard} has the slots {shard.Slots.First} to {shard.Slots.Last}; "
                + $"the new one can begin at {shard.Slots.First + 1} to {shard.Slots.Last}. Nothing was changed.");
    }

    /// <summary>The child shard that a split has created or will create, or null if the state does not contain the split yet.</summary>
    private static ShardId? ChildOf(ClusterState state, SplitShardCommand command)
    {
        if (state.FindShard(command.Shard) is not { } parent)
            return null;
        if (parent.Epoch == command.Epoch)
            return parent.Split is { } split && split.At == command.At ? split.Child : null;
        return state.ShardOf(command.At) is var owner && owner.Slots.First == command.At.Value ? owner.Shard : null;
    }

    /// <summary>Waits for a recorded split to complete. There is no timeout as long as the shard's leader keeps answering.</summary>
    private async Task WaitForSplitAsync(ShardId shard, ShardId child, CancellationToken cancellationToken)
    {
        long answeredAt = Stopwatch.GetTimestamp();
        while (true)
        {
            ClusterState state = core.Metadata.State;
            bool isDone = state.FindShard(child) is not null;
            maps.Of(state);
            using Deadline deadline = new(Readiness.ProbeLimit, TimeProvider.System, cancellationToken, core.Stopping);
            try
            {
                ShardId asked = isDone ? child : shard;
                await router.ReadAsync(new PingRequest(), (_, map) => map.Find(asked), deadline).ConfigureAwait(false);
                if (isDone)
                    return;
                answeredAt = Stopwatch.GetTimestamp();
            }
            catch (ShardUnavailableException error)
            {
                core.ThrowIfRejected();
                if (Stopwatch.GetElapsedTime(answeredAt) > core.Live.OperationTimeout)
                    throw new ShardUnavailableException(
                        $"The split of shard {shard} into {shard} and {child} is recorded, and goes on by itself once there is a leader "
                        + $"again: {error.Message}",
                        error);
                continue;
            }

            await core.Metadata.WaitForNewerStateAsync(state.Version, Readiness.ProbeLimit).WaitAsync(cancellationToken)
                .ConfigureAwait(false);
        }
    }

    /// <summary>Carries out a recorded split of a shard that this node leads. The placement loop calls this until it succeeds.</summary>
    public async Task<bool> CarryOutAsync(ShardSplit split, ShardInfo shard, CancellationToken cancellationToken)
    {
        if (replicas.FindShard(shard.Shard) is not { } replica)
            return false;
        ReplicaId first = split.Replicas.FirstOrDefault(member => string.Equals(member.NodeId, core.NodeId, StringComparison.Ordinal),
            split.Replicas[0]).Replica;
        try
        {
            return await replica.SplitAsync(new SplitSpec(split.Child, new Epoch(shard.Epoch.Value + 1), split.At, first, split.Replicas),
                cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or IOException)
        {
            // The engine could not make its state durable; the next round retries.
            core.Logger.LogNotHosted(core.NodeId, error);
            return false;
        }
    }
}
