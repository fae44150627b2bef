using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Snapshots;

/// <summary>Has the state machine write snapshots, for followers whose missing entries were compacted.</summary>
/// <remarks>
/// Requests are queued, and the apply loop serves them between two batches, so a snapshot never includes a partly applied entry. The log
/// after a snapshot is pinned while the snapshot exists.
/// </remarks>
internal sealed class SnapshotCreator(RaftGroup group)
{
    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly ConcurrentQueue<PendingSnapshot> _pending = new();
    private long _lastCopy = Stopwatch.GetTimestamp();         // so that directory names differ between runs

    /// <summary>Requests a snapshot and waits for it. The caller must remove it afterwards.</summary>
    public async ValueTask<RaftSnapshot> CopyAsync(CancellationToken cancellationToken)
    {
        string directory = Path.Combine(
            group.Options.TemporaryDirectory, $"snapshot-{group.LocalReplica.Value}-{Interlocked.Increment(ref _lastCopy)}");
        PendingSnapshot pending = new(directory, cancellationToken);
        group.Node.OutgoingSnapshots.Begin(directory);
        LogPins pins = group.Retention.Pins;
        string earlyPin = directory + "-early";
        try
        {
            // Until the snapshot's index is known, this replica compacts nothing, and the others keep what it has not applied.
            pins.Set(directory, _log.CompactedIndex, LogPinKind.Firm);
            pins.Set(earlyPin, group.Applying.Applied, LogPinKind.Sending);
            group.Retention.RelayPins();
            _pending.Enqueue(pending);
            group.Applying.Wake();
            if (group.IsStopped)
                await RefuseAllAsync().ConfigureAwait(false);        // the apply loop may have ended before the request was queued
            LogIndex index = await pending.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
            Invariant.Require(index >= _log.CompactedIndex && index <= group.Applying.Applied);
            RaftSnapshot snapshot = new()
            {
                Index = index,
                Term = _log.TermAt(index) ?? throw new InvariantViolatedException(
                    $"The log of replica {group.LocalReplica} has no term for the applied index {index}."),
                Configuration = _log.ConfigurationAt(index),
                Directory = directory,
            };
            pins.Set(directory, index, LogPinKind.Sending);
            return snapshot;
        }
        catch
        {
            // If the request can still be cancelled, the apply loop removes the directory, because it may be writing to it.
            if (!pending.TrySetCanceled(CancellationToken.None))
                await RemoveAsync(directory).ConfigureAwait(false);
            throw;
        }
        finally
        {
            pins.End(earlyPin);
        }
    }

    /// <summary>Deletes a snapshot and ends its pin. The call never fails.</summary>
    public Task RemoveAsync(string directory)
    {
        group.Retention.Pins.End(directory);
        return group.Node.OutgoingSnapshots.EndAsync(directory);
    }

    /// <summary>Serves one queued request. Only the apply loop calls this.</summary>
    /// <returns>False if no request was queued.</returns>
    public async ValueTask<bool> TryWriteNextAsync(CancellationToken cancellationToken)
    {
        if (!_pending.TryDequeue(out PendingSnapshot? pending))
            return false;
        bool isTaken = false;
        if (!pending.Task.IsCompleted)
        {
            try
            {
                using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, pending.GivenUp);
                isTaken = pending.TrySetResult(
                    await group.StateMachine.WriteSnapshotAsync(pending.Directory, either.Token).ConfigureAwait(false));
            }
            catch (Exception error)
            {
                // A full disk here must not stop the replica. The snapshot is requested again later.
                isTaken = pending.TrySetException(error);
            }
        }

        if (!isTaken)
            await RemoveAsync(pending.Directory).ConfigureAwait(false);
        return true;
    }

    /// <summary>Cancels all queued requests, after the apply loop has ended.</summary>
    public async ValueTask RefuseAllAsync()
    {
        while (_pending.TryDequeue(out PendingSnapshot? pending))
        {
            if (!pending.TrySetCanceled(CancellationToken.None))
                await RemoveAsync(pending.Directory).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// A request for a snapshot. Requester and apply loop race to complete it, and the loser is responsible for removing the directory.
    /// </summary>
    private sealed class PendingSnapshot(string directory, CancellationToken givenUp)
        : TaskCompletionSource<LogIndex>(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public string Directory { get; } = directory;

        public CancellationToken GivenUp { get; } = givenUp;
    }
}
