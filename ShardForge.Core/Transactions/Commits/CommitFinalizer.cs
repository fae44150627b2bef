using ShardForge.Common;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Retries;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// The second phase of a cross-shard commit: writes the decision at the primary key, and then resolves the other locks (R15).
/// </summary>
/// <remarks>
/// Most of this runs after the caller has its result. Any step left undone is completed by the next request that meets one of the locks
/// (<see cref="LockResolver"/>).
/// </remarks>
/// <param name="context">The node's transaction context.</param>
/// <param name="spec">The commit.</param>
/// <param name="plan">The commit's writes, grouped by shard.</param>
/// <param name="mayBeOneEntry">Whether an earlier attempt may have committed everything as one entry of a single shard.</param>
internal sealed class CommitFinalizer(TransactionContext context, CommitSpec spec, CommitPlan plan, bool mayBeOneEntry)
{
    /// <summary>Proposes a decision at the primary, and returns the decision that stands.</summary>
    /// <param name="commit">The commit timestamp, or zero to abort. An earlier decision always wins.</param>
    /// <param name="deadline">The deadline of the request.</param>
    /// <returns>The decision, or null if the primary did not answer.</returns>
    public async ValueTask<DecidedTransaction?> DecideAsync(Timestamp commit, Deadline deadline)
    {
        try
        {
            return await AskPrimaryAsync(commit, deadline).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or OutcomeUnknownException)
        {
            return null;
        }
    }

    /// <summary>Like <see cref="DecideAsync"/>, but throws if the deadline passes or the outcome has been forgotten.</summary>
    /// <remarks>
    /// The primary searches for a commit above the timestamp known before the attempt, not above the transaction's age. A batch takes its
    /// age only once it spans shards, so an earlier single-shard attempt may have committed below it.
    /// </remarks>
    public ValueTask<DecidedTransaction?> AskPrimaryAsync(Timestamp commit, Deadline deadline) =>
        context.Resolver.DecideOrForgottenAsync(spec.Id, spec.Known, spec.Known, plan.KeysAtPrimary(), commit, deadline, mayBeOneEntry);

    /// <summary>Writes the decision if that is still to be done, and then resolves all locks. Never throws.</summary>
    /// <param name="commit">The commit timestamp, or zero if the transaction is aborted.</param>
    /// <param name="isDecided">Whether the decision is already durable at the primary, or none is needed.</param>
    /// <param name="resolvesPrimary">Whether the primary's locks must be resolved too, because no decision was written.</param>
    public async Task FinishAsync(Timestamp commit, bool isDecided, bool resolvesPrimary = false)
    {
        // Let the caller continue first.
        if (EventLoop.Current is null)
            await Task.Yield();
        else
            await ThreadPoolYield.Briefly();
        RoundTripCounter.Leave();
        try
        {
            // Group the keys by the current shard map, because one request cannot cover both halves of a split shard.
            List<CommitPart> parts = plan.CurrentParts(context.Router.Maps.Current);
            if (!commit.IsZero && !isDecided)
                Hint(parts, commit);
            using Deadline deadline = context.StartBackground();
#if RULE_SWITCHES
            if (!context.Rules.R15DecidesFirst)
                await ResolveAsync(parts, new DecidedTransaction(spec.Id, commit), deadline).ConfigureAwait(false);
#endif
            if (!isDecided)
            {
                if (await DecideAsync(commit, deadline).ConfigureAwait(false) is not { } decided)
                    return;    // requests that meet the locks will resolve them
                Invariant.Require(decided.Commit == commit);
            }

            context.Open.Remove(spec.Id);
            DecidedTransaction outcome = new(spec.Id, commit);
            if (outcome.IsCommitted)
                await PostResolutionsAsync(parts, outcome, deadline).ConfigureAwait(false);
            else
                await ResolveAsync(parts, outcome, deadline, resolvesPrimary).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // Requests that meet the locks will resolve them.
        }
        finally
        {
            context.Open.Remove(spec.Id);
        }
    }

    private Task ResolveAsync(List<CommitPart> parts, DecidedTransaction decided, Deadline deadline, bool resolvesPrimary = false)
    {
        List<Task> resolving = [];
        foreach (CommitPart part in parts)
        {
            // The decision has already resolved the primary's lock. Without a decision, only the parts that were prewritten have locks.
            byte[][] keys = part.Keys();
            if (resolvesPrimary ? part.PrewrittenCount == 0 : IsPrimaryAlone(keys))
                continue;
            resolving.Add(context.Resolver.ResolveAsync(decided, keys, deadline).AsTask());
        }

        return Task.WhenAll(resolving);
    }

    // Sends the resolutions one-way. Nobody waits for a committed transaction's locks: reads read through them, and a write resolves them
    // in its own entry. A lost message therefore causes no error.
    private Task PostResolutionsAsync(List<CommitPart> parts, DecidedTransaction decided, Deadline deadline)
    {
        Task posting = Task.CompletedTask;
        using (DeferredWakes.Begin())
        {
            foreach (CommitPart part in parts)
            {
                byte[][] keys = part.Keys();
                if (IsPrimaryAlone(keys))
                    continue;
                Task posted = context.Resolver.PostResolutionAsync(decided, keys, deadline.Token);
                if (!posted.IsCompleted)
                    posting = posting.IsCompleted ? posted : Task.WhenAll(posting, posted);
            }
        }

        return posting;
    }

    private bool IsPrimaryAlone(byte[][] keys) => keys.Length == 1 && keys[0].AsSpan().SequenceEqual(plan.Primary);

    // Tells leaders early that the transaction has committed, which is already irrevocable (R15). The primary's leader learns it from the
    // decision. The others get a hint only if someone is likely to meet the locks before they are resolved. Hints only save status queries,
    // so nobody waits for them.
    private void Hint(List<CommitPart> parts, Timestamp commit)
    {
        using DeferredWakes together = DeferredWakes.Begin();
        foreach (CommitPart part in parts)
        {
            ReadOnlyMemory<byte> first = part.Writes[0].Key;
            if (!first.Span.SequenceEqual(plan.Primary) && (part.LockedAt.Count > 0 || IsContended(part) || context.IsLocal(first)))
                context.Background.Track(HintAsync(part, commit));
        }
    }

    private bool IsContended(CommitPart part)
    {
        for (int i = 0; i < part.Writes.Length; i++)
        {
            if (context.Contended.Contains(ContendedKeys.HashOf(part.Writes.KeyAt(i))))
                return true;
        }

        return false;
    }

    /// <summary>
    /// Tells the leaders that hold prewrite locks that the transaction has aborted, so that reads can ignore those locks.
    /// </summary>
    public void HintAborted()
    {
        foreach (CommitPart part in plan.CurrentParts())
        {
            if (part.PrewrittenCount > 0)
                context.Background.Track(HintAsync(part, default));
        }
    }

    // If the hint is lost, a request that meets the lock asks the primary.
    private Task HintAsync(CommitPart part, Timestamp commit)
    {
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[part.Writes.Length];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = part.Writes[i].Key;
        TransactionRequest hint = new()
        {
            Question = TransactionRequestKind.Hint,
            Transaction = spec.Id,
            Keys = keys,
            Timestamp = commit,
        };
        return context.Router.PostAsync(hint, keys[0], CancellationToken.None);
    }
}
