using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Writes;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>A commit whose entries are in the node's log, all in one batch (R57): waits for their fates, and tells its caller.</summary>
internal readonly struct JointCommit(TransactionContext context, CommitSpec spec, JointPart[] parts, Timestamp commit)
{
    /// <summary>Whether this node has the only replica of a key's shard, and leads it.</summary>
    public static bool MayStart(TransactionContext context, ReadOnlySpan<byte> key) =>
        context.Router.Maps.Current is { } map && context.FindLoneReplica?.Invoke(map.Find(key).Shard)?.Joint.BytesMax > 0;

    /// <returns>Null: nothing was written, and it has to take another way.</returns>
    /// <exception cref="TransactionConflictException">No way would commit it.</exception>
    public static JointCommit? TryStart(TransactionContext context, CommitSpec spec)
    {
        if (spec.IsInDoubt || context.FindLoneReplica is not { } find || context.Router.Maps.Current is not { } map
            || JointPlan.TryCreate(spec, map, find) is not { } parts)
        {
            return null;
        }

        if (JointWrite.TryPropose(parts, context.Timestamps, out (ShardResponse Answer, JointPart Part)? refusal) is { IsZero: false } commit)
            return new JointCommit(context, spec, parts, commit);
        return refusal is ({ Status: ShardStatus.Conflict } answer, var part)
            ? throw new TransactionConflictException($"Conflict in shard {part.Shard.Id}: {answer.Message} Nothing was written.")
            : null;
    }

    /// <returns>The timestamp of the commit.</returns>
    /// <exception cref="OutcomeUnknownException">It may or may not be committed.</exception>
    public async ValueTask<Timestamp> WaitAsync(TimeSpan limit, CancellationToken cancellationToken)
    {
        using Deadline deadline = context.StartCallOf(spec.IsPatient, limit, cancellationToken);
        List<Activity>? spans = StartSpans();
        long begun = context.Instruments.ProposalBegins();
        try
        {
            CommandFate fate = await parts[0].Write!.WaitForFateAsync(deadline.Token).ConfigureAwait(false);
            context.Instruments.ProposalEnded(begun);
            if (fate == CommandFate.Applied)
            {
                // The transaction ends here, and so do its pessimistic locks.
                foreach (JointPart part in parts)
                    part.Write!.Leader.PessimisticLocks.Release(spec.Id);

                // The caller goes on above this frame, maybe with all of its next transaction.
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

        // A replica has stopped. Prewrites under the same id find what the entries have left (R14).
        return await new ShardCommit(context, spec with { IsInDoubt = true }).RunAsync(deadline.Remaining, cancellationToken)
            .ConfigureAwait(false);
    }

    // Any part tells for all.
    private static OutcomeUnknownException Unknown(LockResolver resolver, WriteRequest part, Deadline deadline) =>
        new($"Commit of transaction {part.Id}, with key {ByteOrder.Show(part.Writes[0].Key.Span)}, is in the node's log and not applied: "
            + $"{deadline.WhyEnded}. It may or may not have happened.")
        {
            Resolver = token => resolver.FindOutAsync(part, token),
        };

    // Side by side below the call's. Null: nobody listens.
    private List<Activity>? StartSpans()
    {
        List<Activity>? spans = null;
        Activity? call = Activity.Current;
        foreach (JointPart part in parts)
        {
            if (!part.Writes || CallTracing.StartStep("commit_shard") is not { } span)
                continue;
            (spans ??= []).Add(span.SetTag(CallTracing.ShardTag, part.Shard.Id.Value));
            Activity.Current = call;
        }

        return spans;
    }
}
