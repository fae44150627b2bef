using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.Upkeep;
using ShardForge.Replication.Writes;
using ShardForge.Storage;

namespace ShardForge.Replication.Locks;

/// <summary>
/// Serves <see cref="TransactionRequest"/>s at a leader: status queries, heartbeats, hints, lock releases, history limits and closes.
/// </summary>
internal sealed class TransactionRequestHandler(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, FollowerReads closedReads, HistoryLimitRaise history, DeletedData deleted)
    : ReplicaPart(core)
{
    public async ValueTask<ShardResponse> AnswerAsync(TransactionRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (request.Question == TransactionRequestKind.Limit)
            {
                await history.RunAsync(request.Timestamp, held: default, cancellationToken).ConfigureAwait(false);
                return new ShardResponse { Status = ShardStatus.Ok, Epoch = shape.Epoch };
            }

            if (request.Question == TransactionRequestKind.HeldLimit)
            {
                HeldHistory held = new(request.Transaction.High, new Timestamp(request.Transaction.Low));
                bool isKnown = await history.RunAsync(request.Timestamp, held, cancellationToken).ConfigureAwait(false);
                return isKnown && Core.Applied.Held.Number >= held.Number
                    ? new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch, Timestamp = Core.Applied.HistoryLimit }
                    : NotLeader();
            }

            if (request.Question == TransactionRequestKind.DeletedOnFullDisk)
                return new() { Status = ShardStatus.Ok, Epoch = shape.Epoch, Timestamp = deleted.Before };
            if (request.Question == TransactionRequestKind.Close)
                return await closedReads.CloseAsync(request.Timestamp, cancellationToken).ConfigureAwait(false);

            // Releases and hints need no key check, because they do nothing for keys that have moved away.
            if (request.Question == TransactionRequestKind.Release)
            {
                foreach (ReadOnlyMemory<byte> key in request.Keys)
                    leader.PessimisticLocks.Release(request.Transaction, key.Span);
                return new ShardResponse { Status = ShardStatus.Ok, Epoch = shape.Epoch };
            }

            if (request.Question == TransactionRequestKind.Hint)
            {
                hints.Hint(request.Transaction, request.Timestamp, request.Keys);
                return new ShardResponse { Status = ShardStatus.Ok, Epoch = shape.Epoch };
            }

            foreach (ReadOnlyMemory<byte> key in request.Keys)
            {
                if (CheckKey(shape, epoch, key.Span) is { } wrong)
                    return wrong;
            }

            if (!await MayReadAsync(leader, cancellationToken).ConfigureAwait(false))
                return NotLeader();
            if (request.Question == TransactionRequestKind.Status)
                return await AnswerStatusAsync(leader, shape, request, cancellationToken).ConfigureAwait(false);
            lock (Core.Gate)
                leader.HeardLocked(request.Transaction, Options.TimeProvider.GetTimestamp(), isHeard: true);
            leader.PessimisticLocks.Heard(request.Transaction);
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = shape.Epoch };
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("the leader's first entry", error);
        }
    }

    // Most transactions are decided soon, so wait briefly for the decision before answering that one is live.
    private async ValueTask<ShardResponse> AnswerStatusAsync(
        LeaderState leader, ShardShape shape, TransactionRequest request, CancellationToken cancellationToken)
    {
        // Subscribe before checking, so that a change right after the check is not missed.
        Task? changed = Options.LockWait > TimeSpan.Zero && locks.TryGet(request.Keys[0].Span, out HeldLock? held)
            && held.Lock.Transaction == request.Transaction
            ? held.Changed
            : null;
        ShardResponse response = AnswerStatus(leader, shape, request);
        if (changed is null || response is not { Status: ShardStatus.Live, Timestamp.IsZero: true })
            return response;
        if (!await TryWaitAsync(changed, Options.LockWait, cancellationToken).ConfigureAwait(false))
            return response;

        // Time has passed, so check the lease again before reading.
        return await MayReadAsync(leader, cancellationToken).ConfigureAwait(false) ? AnswerStatus(leader, shape, request) : NotLeader();
    }

    private ShardResponse AnswerStatus(LeaderState leader, ShardShape shape, TransactionRequest request)
    {
        ReadOnlySpan<byte> primary = request.Keys[0].Span;
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            LockRecord? own;
            using (IStorageSnapshot snapshot = engine.Engine.CreateSnapshot())
            {
                if (CommitSteps.FindOutcome(engine.Engine, primary, request.Transaction, request.Timestamp, snapshot) is { } decided)
                    return decided;
                own = MvccReader.ReadLock(engine.Engine, primary, snapshot) is { } bytes && LockRecord.Decode(bytes) is { } there
                    && there.Transaction == request.Transaction
                    ? there
                    : null;
            }

            if (Core.Shape != shape)
                return Responses.WrongShard(Core.Shape.Epoch);
            long now = Options.TimeProvider.GetTimestamp(), heard;
            lock (Core.Gate)
                heard = leader.HeardLocked(request.Transaction, now, isHeard: false);
            if (Options.TimeProvider.GetElapsedTime(heard, now) < Options.LockLife)
            {
                Timestamp commit = own is null ? default : hints.Find(request.Transaction);
                return new ShardResponse { Status = ShardStatus.Live, Epoch = shape.Epoch, Timestamp = commit };
            }

            return own is null
                ? ShardResponses.Missing()
                : new ShardResponse
                {
                    Status = ShardStatus.Expired,
                    Epoch = shape.Epoch,
                    Lock = own.WithoutValue(),
                    LockedKey = own.Primary,
                };
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return Responses.Faulted(error);
        }
        finally
        {
            engine.Exit();
        }
    }
}
