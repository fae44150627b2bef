using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication;

/// <summary>
/// The base class of a replica's components, with the shared state and the checks that a request passes before it touches data.
/// </summary>
/// <remarks><code>
/// EnterAsync      Is this replica the leader, and is it serving yet (R10)?
/// CheckKey        Does the key belong to this shard?
/// MayReadAsync    Is it still the leader, by its lease or by a heartbeat round to the other replicas (R08)?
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
    /// The protocol rules in force; a test may turn one off. In builds without switches, <c>Rules</c> is a class of constants.
    /// </summary>
    protected ReplicationRules Rules => Core.Options.Rules;
#endif

    /// <summary>Returns the leader state, waiting until a new leader may serve (R10), or a refusal if this replica does not lead.</summary>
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

    /// <summary>Whether the recent-version bounds prove that a range has no version above a timestamp.</summary>
    /// <remarks>Call this after checking the locks: a lock that was gone by then has already raised the bounds.</remarks>
    protected bool IsKnownUnchanged(KeyRange range, Timestamp after) =>
        Core.Leader is { IsServing: true } leader && leader.Recent.Bound(range) <= after;

    /// <summary>
    /// Runs the checks for a read at a timestamp: leadership, that the oracle has issued the timestamp, and the lease (R07).
    /// </summary>
    protected async ValueTask<(LeaderState? Leader, ShardResponse? Refusal)> EnterAtAsync(
        Timestamp readAt, CancellationToken cancellationToken)
    {
        (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return (null, refusal);

        // Check the oracle first and the lease second. In the other order, a new leader could acknowledge writes below the read's timestamp
        // between the two checks.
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

    /// <summary>
    /// Whether this replica has applied every acknowledged write (R07, R08). The check must run after the request has arrived.
    /// </summary>
    protected ValueTask<bool> MayReadAsync(LeaderState leader, CancellationToken cancellationToken)
    {
        // A valid lease or a confirmed leadership is enough: writes of this term are acknowledged only after being applied here, and
        // earlier ones precede the leader's first entry.
        if (!Rules.R08NeedsLease || Core.Group!.HasLease(leader.Term))
            return new(result: true);
        return ConfirmAsync(leader, cancellationToken);
    }

    /// <summary>
    /// Waits for a task that never fails. Returns false on timeout or cancellation, which under contention is too common for an exception.
    /// </summary>
    protected async ValueTask<bool> TryWaitAsync(Task task, TimeSpan longest, CancellationToken cancellationToken)
    {
        using Deadline deadline = new(longest, Options.TimeProvider, cancellationToken);
        await task.WaitAsync(deadline.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return task.IsCompleted;
    }

    protected ShardResponse NotLeader() => Core.Fault is { } fault ? Responses.Faulted(fault) : Responses.NotLeader(Core.Group?.Status);

    /// <summary>Returns null if the key belongs to this shard, and otherwise a wrong-shard response.</summary>
    protected ShardResponse? CheckKey(ShardShape shape, Epoch epoch, ReadOnlySpan<byte> key)
    {
        Options.Limits.CheckKey(key);

        // A sender with a map from before a split is still right about the keys that stayed. A sender with a newer epoch is refused,
        // because this replica's range is outdated.
        return epoch <= shape.Epoch && shape.Contains(key) ? null : Responses.WrongShard(shape.Epoch);
    }

    /// <summary>
    /// Returns null if the sender has the shard's current epoch. A range request needs an exact match, because the sender relies on which
    /// slots the shard covers.
    /// </summary>
    protected ShardResponse? CheckRanges(ShardShape shape, Epoch epoch) =>
        epoch == shape.Epoch ? null : Responses.WrongShard(shape.Epoch);

    /// <summary>Returns null if the timestamp is at or above the history limit (R28), and otherwise a history-gone response.</summary>
    protected ShardResponse? BelowLimit(Timestamp readAt) =>
        readAt < Core.Applied.HistoryLimit && Rules.R28RefusesBelowLimit ? Responses.HistoryGone(readAt, Core.Applied.HistoryLimit) : null;

    /// <summary>Records a read, so that all later writes land above its timestamp (R07). Requires the gate.</summary>
    protected void RaiseHighestReadLocked(LeaderState leader, Timestamp readAt)
    {
        if (Rules.R07RaisesHighestRead)
            leader.HighestRead = Timestamp.Later(leader.HighestRead, readAt);
    }

    protected bool TryEnterEngine([NotNullWhen(true)] out EngineHandle? engine)
    {
        ThreadPoolMonitor.NoteRead();
        return Core.Engine.TryEnter(out engine);
    }

    private async ValueTask<bool> ConfirmAsync(LeaderState leader, CancellationToken cancellationToken) =>
        await Core.Group!.ConfirmLeadershipAsync(leader.Term, cancellationToken).ConfigureAwait(false) is not null;
}
