using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Leaders;

/// <summary>
/// Creates and ends a replica's <see cref="LeaderState"/> as Raft leadership changes, and decides when a new leader may serve (R10).
/// </summary>
/// <remarks>
/// The Raft group may report a change at any time, on any thread. The takeover that follows is asynchronous, and is abandoned if the
/// leadership or the replica ends.
/// </remarks>
internal sealed class Leadership(ReplicaCore core, Proposals proposals, ChangeBuffer changes) : ReplicaPart(core)
{
    private static readonly Backoff s_oracleBackoff = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(500));

    private readonly List<Task> _takeOvers = [];
    private Term _lastLedTerm;              // under the gate

    /// <summary>
    /// Starts or ends the leadership of a term. May be called under the Raft group's locks, so waiters are never run inline except in
    /// tests.
    /// </summary>
    public void OnStatusChanged(RaftStatus status)
    {
        if (status.Fault is not null)
        {
            proposals.Stop(status.Fault);
            return;
        }

        ReleasedWaiters released = new();
        LeaderState? begun = null;
        lock (Core.Gate)
        {
            if (Core.Fault is not null)
                return;
            LeaderState? leader = Core.Leader;
            if (leader is not null && (!status.IsLeader || status.Term != leader.Term))
            {
                proposals.LoseLocked(leader, released);
                ReplicaLogMessages.Lost(Core.Logger, Shard, Options.NodeId, leader.Term, status.Leader, status.Term);
            }

            if (status.IsLeader && Core.Leader is null && status.Term > _lastLedTerm)
            {
                _lastLedTerm = status.Term;
                leader = NewLeader(status.Term);
                Core.LeadLocked(leader);
                if (Core.Applied.Term == status.Term || !Rules.R10WaitsForOwnEntry)
                    begun = leader;
            }
        }

        released.Wake();
        if (released.Lost is not null)
            changes.WakeAll();
        if (begun is not null)
            BeginTakeOver(begun);
    }

    /// <summary>Answers a ping: succeeds if this replica is a serving leader.</summary>
    public async ValueTask<ShardResponse> PingAsync(CancellationToken cancellationToken)
    {
        (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return refusal!;
        return await MayReadAsync(leader, cancellationToken).ConfigureAwait(false)
            ? new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch, LeaderNode = Options.NodeId }
            : NotLeader();
    }

    /// <summary>
    /// Starts the takeover once an entry of the leader's own term is applied, and with it everything committed earlier (R10). The takeover
    /// initializes <c>highestRead</c> and then lets the leader serve.
    /// </summary>
    /// <remarks>
    /// <c>highestRead</c> starts at a timestamp requested now, which is above every read that an earlier leader served and every commit
    /// timestamp that it fixed.
    /// </remarks>
    public void BeginTakeOver(LeaderState leader)
    {
        Task begun = TakeOverAsync(leader);
        lock (_takeOvers)
        {
            _takeOvers.RemoveAll(static task => task.IsCompleted);
            _takeOvers.Add(begun);
        }
    }

    /// <summary>Waits for the running takeovers when the replica stops.</summary>
    public async Task EndTakeOversAsync()
    {
        Task[] left;
        lock (_takeOvers)
            left = [.. _takeOvers];
        await Task.WhenAll(left).ConfigureAwait(false);
    }

    private async Task TakeOverAsync(LeaderState leader)
    {
        for (int failures = 1; !leader.IsLost && !Core.Stopping.IsCancellationRequested; failures++)
        {
            try
            {
                Timestamp fresh = Rules.R10StartsAtFreshTimestamp
                    ? await Timestamps.NextAsync(Core.Stopping).ConfigureAwait(false)
                    : default;
                lock (Core.Gate)
                {
                    if (leader.IsLost)
                        return;
                    leader.StartServingLocked(fresh);
#if RULE_SWITCHES
                    proposals.TakeOverEvaluatedLocked(leader);
#endif
                }

                ReplicaLogMessages.Serving(Core.Logger, Shard, Options.NodeId, leader.Term, fresh);
                Options.Instruments.LeaderChanged();
                leader.CompleteServing(serving: true);
                proposals.Propose(leader);
                return;
            }
            catch (Exception error)
            {
                // Nothing can be served without the oracle, whose group may be electing too. Keep retrying for as long as this replica
                // leads, because no other replica can serve meanwhile.
                if (Core.Stopping.IsCancellationRequested)
                    return;
                if (error is not (OperationCanceledException or ShardForgeException or ObjectDisposedException))
                    ReplicaLogMessages.NotServing(Core.Logger, Shard, Options.NodeId, leader.Term, error);
            }

            try
            {
                await s_oracleBackoff.WaitAsync(failures, Options.TimeProvider, Core.Stopping).ConfigureAwait(false);
            }
            catch (OperationCanceledException)
            {
                return;
            }
        }
    }

    private LeaderState NewLeader(Term term)
    {
        int locksMax = Options.Limits.ShardLocksMax;
        return new LeaderState(
            term,
            new PessimisticLockTable(Options.TimeProvider, Options.LockLife, locksMax, Core.Continuations)
            {
                Holders = Options.LockHolders,
            },
            new WaitGraph(Options.TimeProvider, locksMax),
            new RetryQueue(Options.TimeProvider, locksMax, Core.Continuations),
            Core.Continuations)
        {
            HeardLife = (long)(5 * Options.LockLife.TotalSeconds * Options.TimeProvider.TimestampFrequency),
        };
    }
}
