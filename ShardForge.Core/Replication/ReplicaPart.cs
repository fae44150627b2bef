using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;

namespace ShardForge.Replication;

/// <summary>
/// A part of a replica: what it shares with the others, and the checks that every request passes before a part looks at the shard's data.
/// </summary>
/// <remarks><code>
/// EnterAsync      does this replica lead, and does it serve yet (R10)?
/// CheckKey        is the key of this shard?
/// MayReadAsync    is it still the leader: a lease, or a round over the other replicas (R08)
/// </code></remarks>
internal abstract class ReplicaPart(ReplicaCore core)
{
    protected ReplicaCore Core { get; } = core;

    protected ShardReplicaOptions Options => Core.Options;

    protected ShardResponses Responses => Core.Responses;

    protected ITimestampSource Timestamps => Core.Options.Timestamps;

    protected ShardId Shard => Core.Options.Shard;

#if RULE_SWITCHES
    /// <summary>
    /// The rules that are kept: all, but where a test shows what one prevents. In other builds <c>Rules</c> is a class of constants.
    /// </summary>
    protected ReplicationRules Rules => Core.Options.Rules;
#endif

    /// <summary>Whether the replica can look at a request at all; a wait for its own first entry (R10) is part of it.</summary>
    protected ValueTask<(LeaderState? Leader, ShardResponse? Refusal)> EnterAsync(CancellationToken cancellationToken) =>
        Core is { Leader: { IsServing: true } leader, Fault: null } ? new((leader, null)) : WaitToEnterAsync(cancellationToken);

    private async ValueTask<(LeaderState? Leader, ShardResponse? Refusal)> WaitToEnterAsync(CancellationToken cancellationToken)
    {
        LeaderState? leader = Core.Leader;
        if (Core.Fault is { } fault)
            return (null, Responses.Faulted(fault));
        if (leader is null || leader.IsLost)
            return (null, NotLeader());
        if (!leader.IsServing && !await leader.Serving.WaitAsync(cancellationToken).ConfigureAwait(false))
            return (null, Core.Fault is { } later ? Responses.Faulted(later) : NotLeader());
        return (leader, null);
    }

    /// <summary>Whether no version above a timestamp is applied in a range. False also where that is not known.</summary>
    /// <remarks>Asked after the look at the locks: one that was gone by then has left its version in the bounds.</remarks>
    protected bool IsKnownUnchanged(KeyRange range, Timestamp after) =>
        Core.Leader is { IsServing: true } leader && leader.Recent.Bound(range) <= after;

    /// <summary>What every read at a timestamp R begins with (R07).</summary>
    protected async ValueTask<(LeaderState? Leader, ShardResponse? Refusal)> EnterAtAsync(
        Timestamp readAt, CancellationToken cancellationToken)
    {
        (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return (null, refusal);

        // First the oracle, then the lease: with the lease first, R could be issued, and writes of the next leader acknowledged below it,
        // between the two.
        if (readAt > Timestamps.LastKnown && Rules.R07RefusesAheadOfOracle)
        {
            Timestamp last;
            try
            {
                last = await Timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
            }
            catch (ShardForgeException error)
            {
                return (null, Responses.TimedOut("the timestamp oracle", error));
            }

            if (readAt > last)
                return (null, Responses.AheadOfOracle(readAt, last));
        }

        return await MayReadAsync(leader, cancellationToken).ConfigureAwait(false) ? (leader, null) : (null, NotLeader());
    }

    /// <summary>Whether what is applied here has everything that was acknowledged (R07, R08). Ask after the request arrived.</summary>
    protected ValueTask<bool> MayReadAsync(LeaderState leader, CancellationToken cancellationToken)
    {
        // With the lease, or else after a round that confirms the leadership, it has: writes of this term are acknowledged once they are
        // applied here, and earlier ones lie before the leader's own first entry.
        if (!Rules.R08NeedsLease || Core.Group!.HasLease(leader.Term))
            return new(result: true);
        return ConfirmAsync(leader, cancellationToken);
    }

    /// <summary>Waits for a task that never fails. False: the time was over first, or the token; under contention that is too common
    /// for an exception.</summary>
    protected async ValueTask<bool> TryWaitAsync(Task task, TimeSpan longest, CancellationToken cancellationToken)
    {
        using Deadline deadline = new(longest, Options.TimeProvider, cancellationToken);
        await task.WaitAsync(deadline.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return task.IsCompleted;
    }

    protected ShardResponse NotLeader() => Core.Fault is { } fault ? Responses.Faulted(fault) : Responses.NotLeader(Core.Group?.Status);

    /// <summary>Null: the key is of this shard.</summary>
    protected ShardResponse? CheckKey(ShardShape shape, Epoch epoch, ReadOnlySpan<byte> key)
    {
        Options.Limits.CheckKey(key);

        // A sender whose map is from before a split is right about the keys that stayed. One that is ahead of this replica would be told by
        // an older range.
        return epoch <= shape.Epoch && shape.Contains(key) ? null : Responses.WrongShard(shape.Epoch);
    }

    /// <summary>
    /// Null: the sender knows the shard's range. Which part of its own range it takes for this shard's cannot be told: only the same map
    /// will do.
    /// </summary>
    protected ShardResponse? CheckRanges(ShardShape shape, Epoch epoch) =>
        epoch == shape.Epoch ? null : Responses.WrongShard(shape.Epoch);

    /// <summary>Null: history goes back to the timestamp (R28).</summary>
    protected ShardResponse? BelowLimit(Timestamp readAt) =>
        readAt < Core.Applied.HistoryLimit && Rules.R28RefusesBelowLimit ? Responses.HistoryGone(readAt, Core.Applied.HistoryLimit) : null;

    /// <summary>Whatever is written from here on lands above the read (R07). Under the gate.</summary>
    protected void RaiseHighestReadLocked(LeaderState leader, Timestamp readAt)
    {
        if (Rules.R07RaisesHighestRead)
            leader.HighestRead = Timestamp.Later(leader.HighestRead, readAt);
    }

    protected bool TryEnterEngine([NotNullWhen(true)] out EngineHandle? engine)
    {
        PoolWatch.NoteRead();
        return Core.Engine.TryEnter(out engine);
    }

    private async ValueTask<bool> ConfirmAsync(LeaderState leader, CancellationToken cancellationToken) =>
        await Core.Group!.ConfirmLeadershipAsync(leader.Term, cancellationToken).ConfigureAwait(false) is not null;
}
