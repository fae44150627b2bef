using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using ShardForge.Transactions.Locks;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// A one-phase commit over shards whose only replicas are on this node (R57). Its entries are in one batch of the node log; this type waits
/// for their outcome.
/// </summary>
internal readonly struct OnePhaseCommit(TransactionContext context, CommitSpec spec, OnePhasePart[] parts, Timestamp commit)
{
    /// <returns>The started commit, or null if nothing was written and the caller must use the general path.</returns>
    /// <exception cref="TransactionConflictException">The transaction has a conflict that the general path would meet too.</exception>
    public static OnePhaseCommit? TryStart(TransactionContext context, CommitSpec spec)
    {
        if (spec.IsInDoubt || context.FindLocalReplica is not { } find || context.Router.Maps.Current is not { } map
            || OnePhasePlan.TryCreate(spec, map, find) is not { } parts)
        {
            return null;
        }

        if (OnePhaseWrite.TryPropose(
            parts, context.Timestamps, out (ShardResponse Answer, OnePhasePart Part)? refusal) is { IsZero: false } commit)
            return new OnePhaseCommit(context, spec, parts, commit);
        return refusal is ({ Status: ShardStatus.Conflict } answer, var part) && (answer.Lock is null || spec.RollbackWaitsMax == 0)
            ? throw new TransactionConflictException($"Conflict in shard {part.Shard.Id}: {answer.Message} Nothing was written.")
            { Key = answer.LockedKey }
            : null;
    }

    /// <returns>The timestamp of the commit.</returns>
    /// <exception cref="OutcomeUnknownException">The transaction may or may not have committed.</exception>
    public async ValueTask<Timestamp> WaitAsync(TimeSpan limit, CancellationToken cancellationToken)
    {
        using Deadline deadline = context.StartCallOf(spec.IsPatient, limit, cancellationToken);
        List<Activity>? spans = StartSpans();
        long begun = context.Instruments.ProposalBegins();
        try
        {
            CommandOutcome fate = await parts[0].Write!.WaitForFateAsync(deadline.Token).ConfigureAwait(false);
            context.Instruments.ProposalEnded(begun);
            if (fate == CommandOutcome.Applied)
            {
                // The transaction has ended, so release its pessimistic locks.
                foreach (OnePhasePart part in parts)
                    part.Write!.Leader.PessimisticLocks.Release(spec.Id);

                // The caller may continue synchronously on this stack, even through its next transaction, so drop the references now.
                Array.Clear(parts);
                return commit;
            }
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowIfCallerCancelled(error);
            throw Unknown(context.Resolver, Array.Find(parts, static part => part.Writes)!.Request, deadline);
        }
        finally
        {
            spans?.ForEach(static span => span.Dispose());
        }

        // A replica has stopped, so the outcome is unknown. The commit is repeated on the general path under the same transaction id,
        // whose prewrites detect anything that the first attempt wrote (R14).
        return await new ShardCommit(context, spec with { IsInDoubt = true }).RunAsync(deadline.Remaining, cancellationToken)
            .ConfigureAwait(false);
    }

    // The entries commit together, so the outcome of any part is the outcome of all.
    private static OutcomeUnknownException Unknown(LockResolver resolver, WriteRequest part, Deadline deadline) =>
        new($"Commit of transaction {part.Id}, with key {ByteOrder.Show(part.Writes.KeyAt(0))}, is in the node's log and not applied: "
            + $"{deadline.WhyEnded}. It may or may not have happened.")
        {
            Resolver = token => resolver.FindOutcomeAsync(part, token),
        };

    // Starts a tracing span for each shard, as siblings under the call's span. Returns null if nobody is listening.
    private List<Activity>? StartSpans()
    {
        List<Activity>? spans = null;
        Activity? call = Activity.Current;
        foreach (OnePhasePart part in parts)
        {
            if (!part.Writes || CallTracing.StartStep("commit_shard") is not { } span)
                continue;
            (spans ??= []).Add(span.SetTag(CallTracing.ShardTag, part.Shard.Id.Value));
            Activity.Current = call;
        }

        return spans;
    }
}
