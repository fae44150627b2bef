using ShardForge.Mvcc;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Storage.Lsm;

namespace ShardForge.Replication.Upkeep;

/// <summary>Removes all versions in the key range of a dropped table or index, with one log entry and no tombstones (R49).</summary>
/// <remarks>
/// Say that a table is dropped at 50. A snapshot at 40 can still read it, so the range is erased only when the history limit has passed
/// 50, and that snapshot is refused anyway. Later snapshots do not know the range.
/// </remarks>
internal sealed class RangeErasure(
    ReplicaCore core, Proposals proposals, StagedTransactions staged, Func<ShardCall, CancellationToken, ValueTask<ShardResponse>> execute)
    : ReplicaPart(core)
{
    private const int PutOffMax = 10;

    private LogIndex _appliedAtLastCall;
    private int _putOffCount;

    /// <summary>Answers a <see cref="TransactionRequestKind.Erase"/>.</summary>
    public async ValueTask<ShardResponse> AnswerAsync(TransactionRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        if (request.Keys is not [{ Length: > NamespaceKey.HeadBytes } prefix]
            || NamespaceKey.NamespaceOf(prefix.Span) != KeyNamespace.Tables)
            throw new ArgumentException("Only a range of table keys can be erased. Nothing was written.", nameof(request));
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (CheckRanges(shape, epoch) is { } wrong)
                return wrong;
            Timestamp limit = Core.Applied.HistoryLimit;
            if (limit >= request.Timestamp && !(await TryEraseStagedAsync(prefix, limit, shape, cancellationToken).ConfigureAwait(false)
                && await TryEraseAsync(leader, prefix, cancellationToken).ConfigureAwait(false)))
                return NotLeader();

            // If the shard has split meanwhile, its other half may still have the range.
            return Core.Shape == shape ? new ShardResponse { Status = ShardStatus.Ok, Epoch = shape.Epoch, Timestamp = limit }
                : Responses.WrongShard(Core.Shape.Epoch);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("the entry that erases a dropped table", error);
        }
    }

    /// <summary>Frees the space of the erased ranges in this replica. Returns false if there was nothing to free.</summary>
    /// <remarks>
    /// A purge flushes the memtable, and each large transaction leaves a range to purge. So unless space is short, a replica that is being
    /// written puts it off for some calls. The engine is not entered, because a long purge must not delay closing it. Other engines free
    /// the space themselves.
    /// </remarks>
    public async ValueTask<bool> PurgeAsync(bool needsSpace, CancellationToken cancellationToken)
    {
        (LogIndex before, _appliedAtLastCall) = (_appliedAtLastCall, Core.Applied.Index);
        if (!needsSpace && before != _appliedAtLastCall && ++_putOffCount < PutOffMax)
            return false;
        _putOffCount = 0;
        return Core.Engine.Current is LsmEngine engine
            && await engine.PurgeDeletedRangesAsync(StagedKey.All, cancellationToken).ConfigureAwait(false);
    }

    // On a full disk, the history limit passes writes that are not published yet. They go first, or publishing would bring them back.
    private async ValueTask<bool> TryEraseStagedAsync(
        ReadOnlyMemory<byte> prefix, Timestamp limit, ShardShape shape, CancellationToken cancellationToken)
    {
        KeyRange erased = KeyRange.Prefix(prefix);
        foreach (StagedTransaction record in staged.Affecting(erased, limit).Where(static each => each.Phase == StagedPhase.Committed))
        {
            WriteRequest request = new()
            {
                Step = WriteStep.Publish,
                Id = record.Id,
                KnownTimestamp = default,
                CommitAt = record.Commit,
                MayUseReserve = true,
                Writes = [StagingRequests.AnchorOf(record.Without(erased), shape.Slots)],
            };
            ShardResponse response = await execute(new ShardCall(Shard, shape.Epoch, request), cancellationToken).ConfigureAwait(false);
            if (response.Status != ShardStatus.Ok)
                return false;
        }

        return true;
    }

    private async ValueTask<bool> TryEraseAsync(LeaderState leader, ReadOnlyMemory<byte> prefix, CancellationToken cancellationToken)
    {
        SweepCommand command = new(Core.Continuations)
        {
            EngineKeys = [],
            EngineRange = MvccKey.PrefixRange(KeySpace.Version, prefix.Span),
            ChargedBytes = Proposals.CommandOverheadBytes,
            Leader = leader,
        };
        lock (Core.Gate)
        {
            if (leader.IsLost)
                return false;
            proposals.EnqueueLocked(command);
        }

        proposals.Propose(leader);
        return await command.WaitForFateAsync(cancellationToken).ConfigureAwait(false) == CommandOutcome.Applied;
    }
}
