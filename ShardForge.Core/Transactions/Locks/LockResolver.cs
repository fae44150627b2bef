using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions.Commits;

namespace ShardForge.Transactions.Locks;

/// <summary>
/// Looks up the outcome of a blocking lock's transaction at its primary key, and recovers the transaction if its owner is gone (R17).
/// </summary>
/// <remarks>
/// <code>
/// primary says   decided ──► use that decision
///                live ─────► undecided: the caller waits
///                missing ──► write a rollback mark at the primary, so that no prewrite can follow, and abort
///                expired ─┬► explicit transaction: abort (an earlier decision wins)
///                         └► otherwise check all secondary keys ─┬► all are locked: commit at the largest minimum commit timestamp
///                                                                └► one is missing: write a rollback mark there, and abort
/// </code>
/// Nobody is told "aborted" before both the mark and the abort are durable. Every step is idempotent, may run on several nodes at once, and
/// may be interrupted anywhere. Thread-safe; concurrent callers share one status query per transaction.
/// </remarks>
internal sealed class LockResolver(TransactionContext context) : ILockResolver
{
    // How many keys of an abandoned transaction are checked in parallel.
    private const int MarksMax = 1_024;

    private readonly TransactionContext _context = context;
    private readonly ConcurrentDictionary<OperationId, Task<KnownOutcomes.Outcome?>> _asking = new();

#if RULE_SWITCHES
    private TransactionRules Rules => _context.Rules;
#endif

    public async ValueTask<DecidedTransaction?> CheckLockAsync(LockRecord met, byte[] key, bool resolve, Deadline deadline)
    {
        // The shard itself learns the outcome of staged writes (R88), so the caller only has to ask again.
        if (StagedTransaction.IsStaged(met))
        {
            _context.Staging.OnWait?.Invoke();
            return null;
        }

        KnownOutcomes.Outcome? outcome = _context.Known.Find(met.Transaction);
        outcome ??= await AskOnceAsync(met).WaitAsync(deadline.Token).ConfigureAwait(false);
        if (outcome is not { } known)
            return null;
        DecidedTransaction decided = new(met.Transaction, known.Commit);
        if (resolve)
        {
            // A lock may be resolved only after the decision is durable (R15). Anyone may write the decision, since all agree on it.
            if (!known.IsDurable)
            {
                if (await DecideAsync(met.Transaction, met.Start, _context.Timestamps.LastKnown, [met.Primary], known.Commit, deadline,
                    isRetry: true).ConfigureAwait(false) is not { } first)
                    return null;
                decided = first;
            }

            return await ResolveAsync(decided, [key], deadline, isAwaited: true).ConfigureAwait(false) ? decided : null;
        }

        // A read does not wait for a log entry (R23). It reads through the lock, which is resolved in the background.
        if (known.IsDurable && _context.HasRoomInBackground)
            _context.Background.Track(ResolveLaterAsync(decided, key));
        return decided;
    }

    public async Task<bool> FindOutcomeAsync(WriteRequest request, CancellationToken cancellationToken)
    {
        // A rollback mark either finds the write or prevents it from ever happening. All keys of the request are in one entry, so checking
        // the first is enough.
        _context.ThrowIfDisposed();
        WriteRequest mark = NewStep(WriteStep.Mark, request.Id, [request.Writes[0].Key.ToArray()]) with
        {
            Age = request.KnownTimestamp,
            KnownTimestamp = request.KnownTimestamp,
            IsRetry = true,
        };
        using Deadline deadline = _context.StartCall(TimeSpan.MaxValue, cancellationToken);
        try
        {
            ShardResponse response = await _context.Router.WriteAsync(mark, SingleShard.Find, deadline).ConfigureAwait(false);
            return response.Status switch
            {
                ShardStatus.Decided => true,
                ShardStatus.Missing => false,
                _ => throw new ShardUnavailableException($"The outcome of {request.Id} is not decided yet ({response.Status}). Ask again."),
            };
        }
        catch (OutcomeUnknownException error) when (!error.IsForgotten)
        {
            // Only the mark's outcome is unknown. If it was written, the next query finds it.
            throw new ShardUnavailableException($"The query for the outcome of write {request.Id} timed out. Ask again.", error);
        }
    }

    /// <summary>Resolves a decided transaction's locks in one shard.</summary>
    /// <param name="decided">The transaction's outcome.</param>
    /// <param name="keys">The locked keys.</param>
    /// <param name="deadline">The deadline of the request.</param>
    /// <param name="isAwaited">Whether a caller is waiting, so that the leader must not delay the request to share a log entry.</param>
    /// <returns>False if some locks may remain.</returns>
    public async ValueTask<bool> ResolveAsync(DecidedTransaction decided, IReadOnlyList<byte[]> keys, Deadline deadline,
        bool isAwaited = false)
    {
        WriteRequest request = NewStep(WriteStep.Resolve, decided.Id, keys) with { CommitAt = decided.Commit, IsRetry = isAwaited };
        try
        {
            await _context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
            return true;
        }
        catch (SpansShardsException)
        {
            // The shard was split. Regroup the keys by shard; there may be thousands, too many to send one by one.
            ShardMap map = _context.Router.Maps.Current!;
            foreach (IGrouping<ShardId, byte[]> some in keys.GroupBy(key => map.Find(key).Shard))
            {
                if (!await ResolveAsync(decided, [.. some], deadline, isAwaited).ConfigureAwait(false))
                    return false;
            }

            return true;
        }
        catch (ShardForgeException)
        {
            return false;
        }
    }

    /// <summary>
    /// Sends a one-way request to resolve a committed transaction's locks. If it is lost, the next request that meets the locks resolves
    /// them, or the leader does after a while.
    /// </summary>
    /// <param name="decided">A commit whose decision is durable at the primary (R15).</param>
    /// <param name="keys">The locked keys of one shard.</param>
    /// <param name="cancellationToken">Cancels the local part of the work.</param>
    /// <returns>A task that completes when this node is done with the request, and never fails.</returns>
    public Task PostResolutionAsync(DecidedTransaction decided, IReadOnlyList<byte[]> keys, CancellationToken cancellationToken) =>
        _context.Router.PostAsync(NewStep(WriteStep.Resolve, decided.Id, keys) with { CommitAt = decided.Commit }, keys[0],
            cancellationToken);

    /// <summary>Proposes a decision at the primary, and returns the decision that stands.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="above">A timestamp below any commit of the transaction: its age, or one known before its attempt began.</param>
    /// <param name="known">A timestamp from before this query began, for the horizon check.</param>
    /// <param name="keys">The primary, followed by other keys in its shard.</param>
    /// <param name="commit">The commit timestamp, or zero to abort.</param>
    /// <param name="deadline">The deadline of the request.</param>
    /// <param name="isRetry">See <see cref="WriteRequest.IsRetry"/>.</param>
    /// <returns>The first decision that was written, or null if it could not be found out.</returns>
    public async ValueTask<DecidedTransaction?> DecideAsync(OperationId id, Timestamp above, Timestamp known, IReadOnlyList<byte[]> keys,
        Timestamp commit, Deadline deadline, bool isRetry = false)
    {
        try
        {
            return await DecideOrForgottenAsync(id, above, known, keys, commit, deadline, isRetry).ConfigureAwait(false);
        }
        catch (OutcomeUnknownException)
        {
            return null;
        }
    }

    /// <summary>Like <see cref="DecideAsync"/>, but throws if the outcome has been forgotten.</summary>
    /// <exception cref="OutcomeUnknownException">The transaction is older than the horizon, so its records may be gone.</exception>
    public async ValueTask<DecidedTransaction?> DecideOrForgottenAsync(
        OperationId id, Timestamp above, Timestamp known, IReadOnlyList<byte[]> keys, Timestamp commit, Deadline deadline,
            bool isRetry = false)
    {
        WriteRequest request = NewStep(WriteStep.Decide, id, keys) with
        {
            Age = above,
            KnownTimestamp = known,
            CommitAt = commit,
            IsRetry = isRetry,
        };
        try
        {
            ShardResponse response;
            try
            {
                response = await _context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
            }
            catch (SpansShardsException) when (keys.Count > 1)
            {
                return await DecideOrForgottenAsync(id, above, known, [keys[0]], commit, deadline, isRetry).ConfigureAwait(false);
            }

            if (response.Status != ShardStatus.Decided)
                return null;
            DecidedTransaction decided = new(id, response.Timestamp);
            _context.Known.Add(id, decided.Commit, isDurable: true);
            return decided;
        }
        catch (ShardForgeException error) when (error is not OutcomeUnknownException { IsForgotten: true })
        {
            return null;
        }
    }

    private async Task<KnownOutcomes.Outcome?> AskOnceAsync(LockRecord met)
    {
        TaskCompletionSource<KnownOutcomes.Outcome?> asked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task<KnownOutcomes.Outcome?> asking = _asking.GetOrAdd(met.Transaction, asked.Task);
        if (asking != asked.Task)
            return await asking.ConfigureAwait(false);
        try
        {
            using Deadline deadline = _context.StartBackground();
            KnownOutcomes.Outcome? outcome = await SettleAsync(met, deadline).ConfigureAwait(false);
            if (outcome is { } known)
                _context.Known.Add(met.Transaction, known.Commit, known.IsDurable);
            asked.TrySetResult(outcome);
            return outcome;
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            asked.TrySetResult(null);
            return null;
        }
        catch (Exception error)
        {
            asked.TrySetException(error);
            _ = asked.Task.Exception;
            throw;
        }
        finally
        {
            _asking.TryRemove(met.Transaction, out _);
        }
    }

    private async ValueTask<KnownOutcomes.Outcome?> SettleAsync(LockRecord met, Deadline deadline)
    {
        // Taken before the first query, so that a shard can refuse later steps if its records of that time may have been removed.
        Timestamp known = _context.Timestamps.LastKnown;
        TransactionRequest status = new()
        {
            Question = TransactionRequestKind.Status,
            Transaction = met.Transaction,
            Keys = [met.Primary],
            Timestamp = met.Start,
        };
        ShardResponse response = await _context.Router.ReadAsync(status, static (request, map) => map.Find(request.Keys[0].Span), deadline)
            .ConfigureAwait(false);
        switch (response.Status)
        {
            case ShardStatus.Decided:
                return new(response.Timestamp, IsDurable: true);
            case ShardStatus.Live when !response.Timestamp.IsZero:
                return new(response.Timestamp, IsDurable: false);
            case ShardStatus.Missing:
                // The prewrite may have arrived since the query, so the mark checks for it again atomically (R17).
                ShardResponse? marked = await MarkAsync(met, known, met.Primary, deadline).ConfigureAwait(false);
                if (marked is { Status: ShardStatus.Decided })
                    return new(marked.Timestamp, IsDurable: true);
                return marked is { Status: ShardStatus.Missing }
                    ? Durable(await DecideAsync(met.Transaction, met.Start, known, [met.Primary], default, deadline).ConfigureAwait(false))
                    : null;
            case ShardStatus.Expired:
                return Durable(await EndAsync(response.Lock!, known).ConfigureAwait(false));
            default:
                return null;
        }
    }

    private static KnownOutcomes.Outcome? Durable(DecidedTransaction? decided) =>
        decided is { } known ? new(known.Commit, IsDurable: true) : null;

    private async ValueTask<DecidedTransaction?> EndAsync(LockRecord primary, Timestamp known)
    {
        Timestamp commit = primary.MinimumCommit;
        if (primary.IsExplicit && Rules.R16RollsBackExplicit)
        {
            using Deadline aborting = _context.StartBackground();
            return await DecideAsync(primary.Transaction, primary.Start, known, [primary.Primary], default, aborting).ConfigureAwait(false);
        }

        // A transaction may have hundreds of thousands of keys. Each group of them gets its own deadline, so recovery finishes however long
        // it takes in total.
        bool isMissing = false;
        for (int at = 0; at < primary.SecondaryKeys.Count && !isMissing; at += MarksMax)
        {
            using Deadline marking = _context.StartBackground();
            bool isUnknown = false;
            foreach (ShardResponse? other in await MarkAsync(primary, known, at, marking).ConfigureAwait(false))
            {
                switch (other?.Status)
                {
                    case ShardStatus.Ok:
                        if (Rules.R14LargestM)
                            commit = Timestamp.Later(commit, other.Timestamp);
                        break;
                    case ShardStatus.Decided:
                        // This key is already resolved, so the transaction has committed and its decision is at the primary.
                        return new DecidedTransaction(primary.Transaction, other.Timestamp);
                    case ShardStatus.Missing:
                        isMissing = true;
                        break;
                    default:
                        isUnknown = true;
                        break;
                }
            }

            if (isUnknown && !isMissing)
                return null;
        }

        // One rollback mark is enough: the transaction can never have all its locks.
        if (isMissing)
            commit = default;
        using Deadline deadline = _context.StartBackground();
        return await DecideAsync(primary.Transaction, primary.Start, known, [primary.Primary], commit, deadline, isRetry: !isMissing)
            .ConfigureAwait(false);
    }

    // Checks the next group of secondary keys, and leaves a rollback mark on each one that has no lock.
    private Task<ShardResponse?[]> MarkAsync(LockRecord primary, Timestamp known, int from, Deadline deadline)
    {
        Task<ShardResponse?>[] asking = new Task<ShardResponse?>[Math.Min(MarksMax, primary.SecondaryKeys.Count - from)];
        for (int i = 0; i < asking.Length; i++)
            asking[i] = MarkAsync(primary, known, primary.SecondaryKeys[from + i], deadline);
        return Task.WhenAll(asking);
    }

    private async Task<ShardResponse?> MarkAsync(LockRecord of, Timestamp known, byte[] key, Deadline deadline)
    {
        WriteRequest request = NewStep(WriteStep.Mark, of.Transaction, [key]) with { Age = of.Start, KnownTimestamp = known };
        try
        {
            return await _context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
        }
        catch (ShardForgeException)
        {
            return null;
        }
    }

    private async Task ResolveLaterAsync(DecidedTransaction decided, byte[] key)
    {
        try
        {
            using Deadline deadline = _context.StartBackground();
            await ResolveAsync(decided, [key], deadline).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The next request that meets the lock tries again.
        }
    }

    private static WriteRequest NewStep(WriteStep step, OperationId id, IReadOnlyList<byte[]> keys)
    {
        EntryBuffer writes = new(keys.Count, keys.Sum(static key => (long)WriteRun.BytesOf(key.Length, WriteRun.Delete)));
        foreach (byte[] key in keys)
            writes.AddBlank(key, WriteRun.Delete);
        return new WriteRequest { Step = step, Id = id, KnownTimestamp = default, Writes = writes.Run };
    }
}
