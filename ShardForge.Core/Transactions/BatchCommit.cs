using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>Writes a batch, all or nothing.</summary>
/// <remarks>
/// A batch has read nothing, so it has no snapshot that a newer write could contradict: it never fails as a conflict. Where another
/// transaction has locked one of its keys, it tries again, within the time of the call (R20). In one shard a batch is one entry of the log,
/// without locks.
/// </remarks>
internal static class BatchCommit
{
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(50));

    /// <exception cref="OutcomeUnknownException">It may or may not have happened.</exception>
    public static ValueTask RunAsync(TransactionContext context, KeyWrite[] writes, TimeSpan limit, CancellationToken cancellationToken) =>
        RunAsync(context, writes, limit, isPatient: false, cancellationToken);

    /// <summary><paramref name="isPatient"/>: see <see cref="TransactionOptions.IsPatient"/>.</summary>
    public static async ValueTask RunAsync(
        TransactionContext context, KeyWrite[] writes, TimeSpan limit, bool isPatient, CancellationToken cancellationToken)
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
                    // Split meanwhile; the same id, so that what an attempt may have left is found.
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
                $"A batch of {writes.Length} keys found no way within {deadline.Limit.TotalSeconds:0.###} s.{context.Router.Problems} "
                + "Nothing was written.",
                error);
        }
    }

    // With what was sent to one shard before, and may have been written there.
    private static async ValueTask RunOverShardsAsync(TransactionContext context, WriteRequest? sent, KeyWrite[] writes, bool isPatient,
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
                Resolver = token => context.Resolver.FindOutAsync(sent, token),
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
                // After a conflict it queues for its keys, so that it has its turn among others that want them.
                foreach (KeyWrite write in locks is null ? [] : writes)
                    await locks!.TakeAsync(write.Key.ToArray(), age, mayMove: true, waits: true, isShared: false, deadline)
                        .ConfigureAwait(false);
                await commit.RunAsync(deadline.Remaining, cancellationToken).ConfigureAwait(false);
                isWritten = true;
                return;
            }
            catch (ShardForgeException error) when (error is TransactionConflictException or DeadlockException)
            {
                // Again with a new id and the same age.
                if (deadline.Remaining <= s_backoff.Longest)
                    throw new ShardUnavailableException(
                        $"A batch of {writes.Length} keys found others in its way for {deadline.Limit.TotalSeconds:0.###} s ({attempt} "
                        + "attempts). Nothing was written.",
                        error);
            }
            finally
            {
                locks?.Release(isWritten ? writes : []);
            }

            await Task.Delay(s_backoff.After(attempt) * context.NextRandom(), context.TimeProvider, deadline.Token).ConfigureAwait(false);
            await commit.Afterwards.WaitAsync(deadline.Token).ConfigureAwait(false);
            id = context.NextId();
            known = context.Timestamps.LastKnown;
            isInDoubt = false;
            locks = writes.Length <= Math.Min(TransactionRetry.ContendedKeysMax, context.Limits.TransactionLocksMax)
                ? new TransactionLocks(context, id, age, deadline.Remaining) : null;
        }
    }
}
