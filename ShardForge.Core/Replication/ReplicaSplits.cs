using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Replication.Feed;

namespace ShardForge.Replication;

/// <summary>Splits (R40): the upper half of the slots goes to another shard, which begins with a copy of this one's state.</summary>
/// <remarks><code>
/// leader    flush ─ stops serving the half ─ split entry i appended ──► committed
/// each      entries up to i - 1 applied ─ copy, flushed ─ the child's log, which begins at i - 1 ─ range and applied index i, in one batch
///
/// crash before the child's log is durable     its folder is no replica's: the next open removes it, and the replay of i makes it again
/// crash behind it, the applied index is not   the replay of i finds the child's id used
/// the entry was lost with its leader          what stopped serving does so again; whoever leads next is asked again
/// </code>
/// The order of the last two steps is what counts: an applied index at i without a durable child would leave nobody to make it. The copy is
/// of i - 1 because the entry itself changes nothing that is the child's, and so it never lies in the parent's durable state before the
/// child does.
/// <para>What the leader evaluated under the old range and has not appended is refused (R11); reads look at the range again after they read
/// (R07). So nothing of the handed-over half is read or written here once the entry is appended, and the child can be elected elsewhere
/// before this replica has applied it.</para></remarks>
internal sealed class ReplicaSplits(ShardReplica replica, ReplicaCore core, Proposals proposals, ChangeBuffer changes, EngineStall stall)
    : ReplicaPart(core)
{
    /// <summary>Splits the shard, if this replica leads; may be asked again, here and elsewhere.</summary>
    /// <returns>True: the split is applied here. False: it is not, or that is not known.</returns>
    public async ValueTask<bool> SplitAsync(SplitSpec split, CancellationToken cancellationToken)
    {
        (LeaderState? leader, _) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return false;
        if (Core.AppliedShape.Epoch >= split.Epoch)
            return true;

        // What the copy needs on the disk is brought there while the whole shard still serves.
        await Core.Engine.FlushAsync(cancellationToken).ConfigureAwait(false);
        await replica.PrepareHandOverAsync(canWait: false, cancellationToken).ConfigureAwait(false);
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
        leader.PessimisticLocks.Lose(isFinal: false);     // as for a change of range: those that moved would hold nobody back
        leader.RowLocks?.Lose();
        changes.WakeAll();
        proposals.Propose(leader);
        return await command.WaitForFateAsync(cancellationToken).ConfigureAwait(false) == CommandFate.Applied;
    }

    /// <summary>
    /// The shard's range or epoch has changed. Reads that began before and end after answer <see cref="ShardStatus.WrongShard"/>, and so do
    /// writes that are in no entry yet: what was evaluated under an epoch is appended under it (R11).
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

        // Pessimistic locks of keys that have moved would hold nobody back; to lose the others costs a conflict at most.
        Core.Leader?.PessimisticLocks.Lose(isFinal: false);
        Core.Leader?.RowLocks?.Lose();
        released.Wake();
    }

    /// <summary>Whether an entry is a split: the first command says so, since a split is alone in its entry.</summary>
    public static bool IsSplit(in CommittedEntry entry) =>
        entry.Kind == RaftEntryKind.Command && entry.Payload.Length > ShardEntry.HeaderBytes
        && entry.Payload.Span[ShardEntry.HeaderBytes] == (byte)ShardCommandKind.Split;

    /// <summary>What an entry with a split says.</summary>
    public (SplitSpec Split, Timestamp Closed) Read(CommittedEntry entry)
    {
        try
        {
            ShardEntryReader reader = new(entry.Payload.Span);
            if (!reader.MoveNext() || reader.Kind != ShardCommandKind.Split)
                throw new InvalidDataException("it is no split.");
            SplitSpec split = SplitSpec.Decode(reader.Payload);
            return reader.MoveNext() ? throw new InvalidDataException("a split with commands behind it.") : (split, reader.Closed);
        }
        catch (InvalidDataException error)
        {
            throw Damaged(entry, error);
        }
    }

    /// <summary>
    /// Makes this node's replica of the child from what is applied here. As for a write, a full disk is waited for (R34).
    /// </summary>
    public async ValueTask CreateChildAsync(
        SplitSpec split, SlotRange slots, RaftMember own, LogIndex index, CancellationToken cancellationToken)
    {
        IChildHost host = Options.Children
            ?? throw new InvariantViolatedException($"Shard {Shard} is split, and nobody makes replicas for its child.");
        for (int failures = 1; ; failures++)
        {
            try
            {
                await host.CreateAsync(replica, split, slots, own, Core.Applied.Index, Core.Applied.Term, cancellationToken)
                    .ConfigureAwait(false);
                break;
            }
            catch (Exception error) when (Faults.Passes(error))
            {
                stall.Note(error, index);
            }

            await stall.PauseAsync(failures, cancellationToken).ConfigureAwait(false);
        }

        stall.End(index);
    }

    /// <summary>An entry is none that a leader writes.</summary>
    public CorruptionException Damaged(in CommittedEntry entry, InvalidDataException error) =>
        new(
            $"the log of shard {Shard} ({Options.Replica} on {Options.NodeId})",
            entry.Index.Value,
            $"entry {entry.Index} of term {entry.Term}: {error.Message}", error);
}
