using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Storage.Lsm;

namespace ShardForge.Replication.Splits;

/// <summary>
/// Carries out shard splits (R40): the upper part of the slots moves to a new child shard, which starts from a copy of the parent.
/// </summary>
/// <remarks>
/// <code>
/// leader        flush ─ stop serving the upper half ─ append the split as entry i ──► committed
/// each replica  apply up to i - 1 ─ copy the engine durably ─ create the child's log at i - 1 ─ write the new range and index i
///
/// crash before the child's log is durable     the next open removes the orphaned copy, and the replay of i creates it again
/// crash before index i is durable             the replay of i finds that the child already exists
/// the entry is lost with its leader           the whole range is served again, and the next leader is asked to split
/// </code>
/// <para>The order of the last two steps matters: if index i were durable before the child, nothing would ever create the child. Copying at
/// i - 1 allows that order, and is complete because the split entry changes none of the child's data.</para>
/// <para>Writes evaluated under the old range but not yet appended fail (R11), and reads check the range again after reading (R07). The
/// moved half is therefore neither read nor written here once the entry is appended, and the child may elect a leader before this replica
/// has applied the split.</para>
/// </remarks>
internal sealed class ReplicaSplits(ShardReplica replica, ReplicaCore core, Proposals proposals, ChangeBuffer changes, EngineStall stall)
    : ReplicaPart(core)
{
    /// <summary>Splits the shard if this replica is the leader. The call is idempotent, also across replicas.</summary>
    /// <returns>True if the split is applied here, and false if it is not or its outcome is unknown.</returns>
    public async ValueTask<bool> SplitAsync(SplitSpec split, CancellationToken cancellationToken)
    {
        (LeaderState? leader, _) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return false;
        if (Core.AppliedShape.Epoch >= split.Epoch)
            return true;

        // Flush while the whole shard still serves, so that the copy has little left to write. The cleanup will compact both halves.
        (Core.Engine.Current as LsmEngine)?.PostponeCompactions();
        await Core.Engine.FlushAsync(cancellationToken).ConfigureAwait(false);
        await replica.PrepareLeadershipTransferAsync(canWait: false, cancellationToken).ConfigureAwait(false);
        ReleasedWaiters released = new();
        SplitCommand command;
        lock (Core.Gate)
        {
            if (Core.AppliedShapeLocked.Epoch >= split.Epoch)
                return true;
            if (leader.IsLost)
                return false;
            if (Core.SplitLocked is { } underWay)
            {
                command = underWay;
            }
            else
            {
                SlotRange slots = Core.AppliedShapeLocked.Slots;
                Invariant.Require(split.Epoch.Value == Core.AppliedShapeLocked.Epoch.Value + 1);
                Invariant.Require(slots.Contains(split.At) && split.At.Value > slots.First);
                proposals.RefuseQueuedLocked(leader, released);
                command = new SplitCommand(Core.Continuations)
                {
                    Split = split,
                    ChargedBytes = Proposals.CommandOverheadBytes,
                    Leader = leader,
                };
                Core.BeginSplitLocked(command);
                proposals.EnqueueLocked(command);
            }
        }

        released.Wake();
        leader.PessimisticLocks.Lose(isFinal: false);     // locks on moved keys would protect nothing
        leader.RowLocks?.Lose();
        changes.WakeAll();
        proposals.Propose(leader);
        return await command.WaitForFateAsync(cancellationToken).ConfigureAwait(false) == CommandOutcome.Applied;
    }

    /// <summary>
    /// Adopts a new range and epoch. Reads in progress, and writes that are not in an entry yet, answer
    /// <see cref="ShardStatus.WrongShard"/>, because a write must be appended under the epoch in which it was evaluated (R11).
    /// </summary>
    public void Reshape(Epoch epoch, SlotRange slots)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
        {
            if (epoch <= Core.AppliedShapeLocked.Epoch)
                return;
            Core.ReshapeLocked(new ShardShape(epoch, slots, Options.PartitionRule));
            if (Core.Leader is { } leader)
                proposals.RefuseQueuedLocked(leader, released);
        }

        // Locks on moved keys would protect nothing. The others are recovered from their holders (R60).
        Core.Leader?.PessimisticLocks.Lose(isFinal: false);
        Core.Leader?.RowLocks?.Lose();
        released.Wake();
    }

    /// <summary>Whether an entry is a split. A split is alone in its entry, so the first command decides.</summary>
    public static bool IsSplit(in CommittedEntry entry) =>
        entry.Kind == RaftEntryKind.Command && entry.Payload.Length > ShardEntry.HeaderBytes
        && entry.Payload.Span[ShardEntry.HeaderBytes] == (byte)ShardCommandKind.Split;

    /// <summary>Decodes a split entry.</summary>
    public (SplitSpec Split, Timestamp Closed) Read(CommittedEntry entry)
    {
        try
        {
            ShardEntryReader reader = new(entry.Payload.Span);
            if (!reader.MoveNext() || reader.Kind != ShardCommandKind.Split)
                throw new InvalidDataException("expected a split command.");
            SplitSpec split = SplitSpec.Decode(reader.Payload);
            return reader.MoveNext() ? throw new InvalidDataException("commands follow a split.") : (split, reader.Closed);
        }
        catch (InvalidDataException error)
        {
            throw Corrupt(entry, error);
        }
    }

    /// <summary>Creates this node's replica of the child from the applied state. Like a write, this waits out a full disk (R34).</summary>
    public async ValueTask CreateChildAsync(
        SplitSpec split, SlotRange slots, RaftMember own, LogIndex index, CancellationToken cancellationToken)
    {
        IChildHost host = Options.Children
            ?? throw new InvariantViolatedException($"Shard {Shard} is being split, but no host is set to create the child's replica.");
        (Core.Engine.Current as LsmEngine)?.PostponeCompactions();
        for (int failures = 1; ; failures++)
        {
            try
            {
                await host.CreateAsync(replica, split, slots, own, Core.Applied.Index, Core.Applied.Term, cancellationToken)
                    .ConfigureAwait(false);
                break;
            }
            catch (Exception error) when (Faults.IsTransient(error))
            {
                stall.Note(error, index);
            }

            await stall.PauseAsync(failures, cancellationToken).ConfigureAwait(false);
        }

        stall.End(index);
    }

    /// <summary>Returns the corruption error for a log entry that cannot be decoded.</summary>
    public CorruptionException Corrupt(in CommittedEntry entry, InvalidDataException error) =>
        new(
            $"the log of shard {Shard} ({Options.Replica} on {Options.NodeId})",
            entry.Index.Value,
            $"entry {entry.Index} of term {entry.Term}: {error.Message}", error);
}
