using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;

namespace ShardForge.Consensus.Members;

/// <summary>
/// Brings a learner (a replica that is not a member yet) up to date: with a snapshot if it is empty or the entries were compacted, and then
/// with entries.
/// </summary>
/// <remarks>A new member can therefore contribute to majorities at once, and does not delay commits.</remarks>
internal sealed class LearnerCatchUp(RaftGroup group)
{
    /// <summary>The delay before retrying a replica that did not answer.</summary>
    public static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(20);

    private readonly IReplicaLog _log = group.Log.Stored;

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
    public async ValueTask<bool> CatchUpAsync(RaftLeadership leadership, RaftPeer learner, CancellationToken cancellationToken)
    {
        Term term = leadership.Term;
        string pin = $"learner-{learner.Member.Replica}";
        group.Retention.SetPin(pin, _log.CompactedIndex);
        try
        {
            LogIndex next = _log.LastIndex.Next;
            bool needsSnapshot = false, isSilent = false;
            while (true)
            {
                cancellationToken.ThrowIfCancellationRequested();
                try
                {
                    LogIndex previous = new(next.Value - 1);
                    if (needsSnapshot || _log.TermAt(previous) is not { } previousTerm)
                    {
                        if (await SendSnapshotAsync(learner, term, cancellationToken).ConfigureAwait(false) is not { } covered)
                            return false;
                        next = covered.Next;
                        needsSnapshot = false;
                        continue;
                    }

                    group.Retention.SetPin(pin, previous);
                    EntryRange entries = isSilent ? EntryRange.Empty : EntriesAfter(previous);
                    AppendOutcome outcome = await group.Rounds.SendAsync(
                        learner, term, entries, previous, previousTerm, cancellationToken).ConfigureAwait(false);
                    isSilent = false;
                    if (outcome.Term > term)
                        return false;
                    if (outcome.Result == RaftAppendResult.Rejected)
                    {
                        // An empty learner always needs a snapshot: the group's initial state, such as a split child's data, is not in the
                        // log.
                        needsSnapshot = outcome.Last.Value <= 0;
                        next = new(Math.Min(previous.Value, Math.Max(outcome.Last.Value, 0) + 1));
                        continue;
                    }

                    next = leadership.Of(learner.Ordinal).Matched.Next;
                    if (next > _log.LastIndex)
                        return true;
                }
                catch (Exception error) when (error is ReplicaUnavailableException or IOException or OverloadedException)
                {
                    // The node or its replica is not available yet. The caller's token decides how long to retry.
                    isSilent = true;
                    await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);
                }
            }
        }
        finally
        {
            group.Retention.EndPin(pin);
        }
    }

    private EntryRange EntriesAfter(LogIndex previous)
    {
        LogIndex last = _log.LastIndex;
        if (previous >= last)
            return EntryRange.Empty;
        int count = _log.CountWithin(previous.Next, last, group.Options.AppendBytesMax, EntryRange.CountMax);
        return new EntryRange(_log, previous.Next, count, isCapped: false);
    }

    private async ValueTask<LogIndex?> SendSnapshotAsync(RaftPeer learner, Term term, CancellationToken cancellationToken)
    {
        if (!await group.SnapshotsOut.WouldAcceptSnapshotAsync(learner, term, cancellationToken).ConfigureAwait(false))
            throw new ReplicaUnavailableException($"{learner} does not answer yet.");
        RaftSnapshot snapshot = await group.SnapshotCreator.CopyAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            (Term answered, SnapshotResult result) = await group.SnapshotsOut.SendAsync(
                learner, term, snapshot, cancellationToken).ConfigureAwait(false);
            if (answered > term)
                return null;
            return result == SnapshotResult.Rejected
                ? throw new ReplicaUnavailableException($"{learner} rejected the snapshot.")
                : snapshot.Index;
        }
        finally
        {
            await group.SnapshotCreator.RemoveAsync(snapshot.Directory).ConfigureAwait(false);
        }
    }
}
