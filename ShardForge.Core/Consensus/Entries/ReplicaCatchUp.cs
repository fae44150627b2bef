using System.Diagnostics;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// Brings a replica up to date outside the replication rounds (R241): a member that is behind the start of the node log, or a learner (a
/// replica that is not a member yet). It gets the retained entries if they reach back far enough, and otherwise a snapshot first.
/// </summary>
/// <remarks>No round waits for this work. A new member can contribute to majorities at once, and does not delay commits.</remarks>
internal sealed class ReplicaCatchUp(RaftGroup group)
{
    /// <summary>The delay before retrying a learner that did not answer.</summary>
    public static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(20);

    /// <summary>How long the log stays pinned for a replica that gets entries but does not gain on the writers.</summary>
    private static readonly TimeSpan s_gainLimit = TimeSpan.FromMinutes(1);

    private readonly IReplicaLog _log = group.Log.Stored;

    /// <summary>Starts to bring a member up to date in the background. It returns to the rounds when it is nearly level.</summary>
    public void Start(RaftLeadership leadership, RaftPeer member) => group.Jobs.Add(ServeMemberAsync(leadership, member));

    /// <inheritdoc cref="IRaftGroup.CatchUpAsync"/>
    public async ValueTask<bool> CatchUpAsync(Term term, RaftMember learner, CancellationToken cancellationToken)
    {
        if (group.Leader.Current is not { } leadership || leadership.Term != term || group.IsStopped)
            return false;
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(
            cancellationToken, leadership.Token, group.Stopping);
        try
        {
            return await CatchUpAsync(leadership, group.Members.PeerFor(learner), end.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
    }

    /// <summary>Brings a learner up to date under a given leadership. The token must be cancelled when that leadership ends.</summary>
    public ValueTask<bool> CatchUpAsync(RaftLeadership leadership, RaftPeer learner, CancellationToken cancellationToken) =>
        RunAsync(leadership, learner, isLearner: true, cancellationToken);

    /// <inheritdoc cref="IRaftGroup.NeedsSnapshot"/>
    public bool NeedsSnapshot(ReplicaId member)
    {
        if (group.Leader.Current is not { } leadership || group.Members.View.FindRemote(member) is not { Ordinal: >= 0 } peer)
            return false;
        Follower follower = leadership.Of(peer.Ordinal);
        if (follower.Matched != default)
            return follower.Matched < group.Retention.First;
        return follower.AnsweredSend != 0 ? follower.NeedsSnapshot
            : group.Link.IsDown(peer.Member.NodeId) && group.Retention.HasOvertakenMember;
    }

    private async Task ServeMemberAsync(RaftLeadership leadership, RaftPeer member)
    {
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(leadership.Token, group.Stopping);
        if (await RunAsync(leadership, member, isLearner: false, end.Token).ConfigureAwait(false))
            group.Election.RequestRound();
    }

    /// <returns>False if there is a newer term, or if a member has left the group or is down.</returns>
    private async ValueTask<bool> RunAsync(RaftLeadership leadership, RaftPeer peer, bool isLearner, CancellationToken cancellationToken)
    {
        Follower follower = leadership.Of(peer.Ordinal);
        Attempt attempt = new(leadership, peer, isLearner);
        follower.BeginCatchUp();
        try
        {
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
            while (leadership.NewerTerm is null && (isLearner || IsPresent(peer)))
            {
                cancellationToken.ThrowIfCancellationRequested();
                try
                {
                    if (await StepAsync(attempt, cancellationToken).ConfigureAwait(false))
                        return true;
                }
                catch (Exception error) when (error is ReplicaUnavailableException or IOException or OverloadedException
                    || (!isLearner && error is ShardForgeException))
                {
                    // The node or its replica is not available yet. For a learner, the caller's token decides how long to retry.
                    attempt.IsSilent = true;
                    await Task.Delay(isLearner ? RetryDelay : group.Node.ElectionTimeoutMin / 4, cancellationToken).ConfigureAwait(false);
                }
            }

            return false;
        }
        finally
        {
            group.Retention.Pins.End(attempt.Pin);
            follower.EndCatchUp();
        }
    }

    private bool IsPresent(RaftPeer member) =>
        group.Members.View.FindRemote(member.Member.Replica) == member && !group.Link.IsDown(member.Member.NodeId);

    /// <summary>Sends one append or a snapshot. Returns true if the replica now has all entries that existed before the call.</summary>
    private async ValueTask<bool> StepAsync(Attempt attempt, CancellationToken cancellationToken)
    {
        Follower follower = attempt.Leadership.Of(attempt.Peer.Ordinal);
        LogIndex matched = follower.Matched, last = _log.LastIndex;
        LogIndex? position = matched != default ? matched : attempt.HasNoMatch ? null : attempt.Probe ?? last;
        if (position is not { } previous || await group.Retention.ReadAfterAsync(previous).ConfigureAwait(false) is not { } batch)
        {
            // A probe that the log's start has just passed says nothing about the replica.
            bool isCertain = position is null || matched != default;
            (attempt.Probe, attempt.HasNoMatch) = (null, false);
            if (isCertain)
            {
                follower.NeedsSnapshot = true;
                await group.SnapshotsOut.SendAsync(attempt.Leadership, attempt.Peer, attempt.Pin, cancellationToken).ConfigureAwait(false);
            }

            return false;
        }

        if (attempt.IsSilent || matched != previous)
            batch = batch with { Entries = default };
        AppendOutcome outcome =
            await group.Rounds.SendOutsideRoundAsync(attempt.Peer, attempt.Leadership, batch, cancellationToken).ConfigureAwait(false);
        attempt.IsSilent = false;
        if (outcome.Result == RaftAppendResult.Rejected)
        {
            if (follower.Matched > matched)
                return false;
            if (matched != default)
                throw new ReplicaUnavailableException($"{attempt.Peer} refuses the entries after {matched}, which it has acknowledged.");

            // The follower's guess may be too early, so the start of the log is tried before a snapshot is sent. An empty learner always
            // needs one: the group's initial state, such as a split child's data, is not in the log.
            LogIndex first = group.Retention.First;
            attempt.HasNoMatch = previous <= first || (attempt.IsLearner && outcome.Last.Value <= 0);
            attempt.Probe = new(Math.Max(first.Value, Math.Min(previous.Value - 1, outcome.Last.Value)));
            return false;
        }

        if (follower.Matched >= last)
            return true;
        Pin(attempt, follower.Matched);
        if (follower.Matched == matched)
            await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);      // it has an apply backlog
        return false;
    }

    private void Pin(Attempt attempt, LogIndex matched)
    {
        long gap = _log.LastIndex.Value - matched.Value;
        if (gap < attempt.LeastGap)
            (attempt.LeastGap, attempt.GainedAt) = (gap, Stopwatch.GetTimestamp());
        group.Retention.Pins.Set(attempt.Pin, matched, LogPinKind.Sending, attempt.GainedAt + Ticks.Of(s_gainLimit));
    }

    /// <summary>The state of one catch-up.</summary>
    private sealed record Attempt(RaftLeadership Leadership, RaftPeer Peer, bool IsLearner)
    {
        public string Pin { get; } = $"replica-{Peer.Member.Replica}";

        /// <summary>Where to compare the logs next while no match is known, or null for the end of the log.</summary>
        public LogIndex? Probe { get; set; }

        /// <summary>Whether the replica's log has matched nowhere.</summary>
        public bool HasNoMatch { get; set; }

        /// <summary>Whether the last request has failed, so that the next one carries no entries.</summary>
        public bool IsSilent { get; set; }

        /// <summary>The fewest entries that the replica has been behind, and when that was.</summary>
        public long LeastGap { get; set; } = long.MaxValue;

        public long GainedAt { get; set; }
    }
}
