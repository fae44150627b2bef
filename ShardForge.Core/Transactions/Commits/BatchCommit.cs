using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Retries;

namespace ShardForge.Transactions.Commits;

/// <summary>Commits a write batch atomically.</summary>
/// <remarks>
/// A batch reads nothing, so it has no snapshot and never fails with a conflict. If another transaction has locked one of its keys, the
/// batch is retried until the call's deadline (R20). Within one shard, a batch is a single log entry and takes no locks.
/// </remarks>
internal static class BatchCommit
{
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(50));

    /// <exception cref="OutcomeUnknownException">The batch may or may not have been committed.</exception>
    public static ValueTask RunAsync(TransactionContext context, WriteRun writes, TimeSpan limit, CancellationToken cancellationToken) =>
        RunAsync(context, writes, limit, isPatient: false, cancellationToken);

    /// <summary>Commits the batch. For <paramref name="isPatient"/>, see <see cref="TransactionOptions.IsPatient"/>.</summary>
    public static async ValueTask RunAsync(
        TransactionContext context, WriteRun writes, TimeSpan limit, bool isPatient, CancellationToken cancellationToken)
    {
        using Deadline deadline = context.StartCallOf(isPatient, limit, cancellationToken);
        try
        {
            ShardMap map = await context.Router.GetMapAsync(deadline).ConfigureAwait(false);
            if (SingleShard.TryFind(writes, [], [], map) is not null)
            {
                WriteRequest request = new()
                {
                    Id = context.NextId(),
                    KnownTimestamp = context.Timestamps.LastKnown,
                    Writes = writes,
                };
                try
                {
                    await context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
                    return;
                }
                catch (SpansShardsException)
                {
                    // The shard was split. Keep the id, so that the prewrites recognize an earlier attempt that was written.
                    await RunOverShardsAsync(context, request, writes, isPatient, deadline, cancellationToken).ConfigureAwait(false);
                    return;
                }
            }

            await RunOverShardsAsync(context, sent: null, writes, isPatient, deadline, cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"A batch of {writes.Length} keys could not be sent within {deadline.Limit.TotalSeconds:0.###} s.{context.Router.Problems} "
                + "Nothing was written.",
                error);
        }
    }

    // `sent` is the single-shard request that was tried before a split and may have been written, or null.
    private static async ValueTask RunOverShardsAsync(TransactionContext context, WriteRequest? sent, WriteRun writes, bool isPatient,
        Deadline deadline, CancellationToken cancellationToken)
    {
        OperationId id = sent?.Id ?? context.NextId();
        Timestamp? known = sent?.KnownTimestamp;
        bool isInDoubt = sent is not null;
        Timestamp age;
        try
        {
            age = await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (sent is not null && !cancellationToken.IsCancellationRequested)
        {
            throw new OutcomeUnknownException(
                $"A batch of {writes.Length} keys was sent to a shard that was split, and then there was no timestamp within "
                + $"{deadline.Limit.TotalSeconds:0.###} s. It may or may not have happened.",
                error)
            {
                Resolver = token => context.Resolver.FindOutcomeAsync(sent, token),
            };
        }

        TransactionLocks? locks = null;
        for (int attempt = 1; ; attempt++)
        {
            ShardCommit commit = new(context,
                new CommitSpec { Id = id, Age = age, Known = known ?? age, Writes = writes, IsInDoubt = isInDoubt, IsPatient = isPatient });
            bool isWritten = false;
            try
            {
                // After a conflict, the batch queues for pessimistic locks on its keys, so that other writers cannot starve it.
                foreach (KeyWrite write in locks is null ? [] : writes)
                    await locks!.TakeAsync(write.Key.ToArray(), age, mayMove: true, deadline).ConfigureAwait(false);
                await commit.RunAsync(deadline.Remaining, cancellationToken).ConfigureAwait(false);
                isWritten = true;
                return;
            }
            catch (ShardForgeException error) when (error is TransactionConflictException or DeadlockException)
            {
                // Retry with a new id and the same age.
                if (deadline.Remaining <= s_backoff.Longest)
                    throw new ShardUnavailableException(
                        $"A batch of {writes.Length} keys was blocked by locks for {deadline.Limit.TotalSeconds:0.###} s ({attempt} "
                        + "attempts). Nothing was written.",
                        error);
            }
            finally
            {
                locks?.Release(isWritten ? writes : []);
            }

            await Task.Delay(s_backoff.After(attempt) * context.NextRandom(), context.TimeProvider, deadline.Token).ConfigureAwait(false);
            await commit.Cleanup.WaitAsync(deadline.Token).ConfigureAwait(false);
            id = context.NextId();
            known = context.Timestamps.LastKnown;
            isInDoubt = false;
            locks = writes.Length <= Math.Min(TransactionRetry.ContendedKeysMax, context.Limits.TransactionLocksMax)
                ? new TransactionLocks(context, id, age, deadline.Remaining) : null;
        }
    }
}
