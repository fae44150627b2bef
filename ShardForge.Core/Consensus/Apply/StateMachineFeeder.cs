using System.Buffers;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;

namespace ShardForge.Consensus.Apply;

/// <summary>
/// Drives the state machine: applies committed entries in log order, installs received snapshots, and serves requests for a snapshot
/// between two batches.
/// </summary>
/// <remarks>
/// Because there is a single loop, the state machine gets one call at a time. <see cref="Wake"/> is cheap while the loop is busy.
/// <para>Applying one small entry costs nearly as much as applying ten. So a follower that nobody reads applies a stream of small entries
/// once in each tick of the node. It still applies the first entry after a quiet tick at once.</para>
/// </remarks>
internal sealed class StateMachineFeeder(RaftGroup group, LogIndex recovered)
{
    private const int PostponedBytesMax = 32 * 1024;

    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly WorkSignal _signal = new();
    private RaftSnapshot? _recorded;        // recorded in the log, but not yet installed in the state machine
    private long _applied = recovered.Value;
    private long _pipelinedBytes;           // received since the loop was last woken for a commit
    private volatile bool _isStreaming, _isPostponed;

    public LogIndex Applied => new(Volatile.Read(ref _applied));

    /// <summary>Completes when the loop exits, and never faults.</summary>
    public Task Ended { get; private set; } = Task.CompletedTask;

    public void Start() => Ended = RunAsync();

    /// <summary>Counts the entries that a leader has pipelined to this follower.</summary>
    public void OnPipelined(int bytes) => Interlocked.Add(ref _pipelinedBytes, bytes);

    /// <summary>Has the entries up to the new commit index applied, now or with the next tick.</summary>
    public void OnCommitted()
    {
        if (_isStreaming && Volatile.Read(ref _pipelinedBytes) is > 0 and < PostponedBytesMax && group.Leader.Current is null
            && group.StateMachine.MayLag)
        {
            _isPostponed = true;
            return;
        }

        _isStreaming = true;
        WakeForCommit();
    }

    /// <summary>Called with each tick of the node.</summary>
    public void Tick()
    {
        if (!(_isStreaming = _isPostponed))
            return;
        _isPostponed = false;
        WakeForCommit();
    }

    /// <summary>Signals new work: somebody waits for an entry, a snapshot was requested, or the replica is stopping.</summary>
    public void Wake() => _signal.Set(group.Node.Shipping.Loop);

    /// <summary>Has the state machine install a snapshot to which the log was just reset.</summary>
    public void Open(RaftSnapshot snapshot)
    {
        Volatile.Write(ref _recorded, snapshot);
        Wake();
    }

    private void WakeForCommit()
    {
        Volatile.Write(ref _pipelinedBytes, 0);
        Wake();
    }

    private async Task RunAsync()
    {
        CancellationToken stopping = group.Stopping;
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            while (!group.IsStopped)
            {
                if (Interlocked.Exchange(ref _recorded, null) is { } snapshot)
                {
                    await InstallAsync(snapshot, stopping).ConfigureAwait(false);
                    continue;
                }

                // The wait takes no token: closing wakes the loop too, which is cheaper than an exception for each group.
                if (!await group.SnapshotCreator.TryWriteNextAsync(stopping).ConfigureAwait(false)
                    && !await TryApplyBatchAsync(stopping).ConfigureAwait(false))
                    await _signal.WaitAsync().ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException) when (stopping.IsCancellationRequested)
        {
            // The replica was closed.
        }
        catch (Exception error)
        {
            group.Stop(error);
        }
        finally
        {
            await group.SnapshotCreator.RefuseAllAsync().ConfigureAwait(false);
        }
    }

    private async ValueTask<bool> TryApplyBatchAsync(CancellationToken cancellationToken)
    {
        LogIndex applied = Applied;
        LogIndex committed = group.Log.Committed;
        // If the log starts after the applied index, it was just reset to a snapshot, which the loop installs next.
        if (committed <= applied || _log.CompactedIndex > applied)
            return false;

        ReplicaLogLease lease;
        try
        {
            lease = _log.Read(applied.Next, committed, group.Options.ApplyBytesMax);
        }
        catch (ArgumentOutOfRangeException) when (_log.CompactedIndex > applied)
        {
            return false;           // the log was just reset to a snapshot
        }

        using (lease)
        {
            ReadOnlyMemory<ReplicaLogEntry> read = lease.Entries;
            CommittedEntry[] entries = ArrayPool<CommittedEntry>.Shared.Rent(read.Length);
            try
            {
                long bytes = 0;
                for (int i = 0; i < read.Length; i++)
                {
                    ReplicaLogEntry entry = read.Span[i];
                    bytes += entry.Payload.Length;
                    entries[i] = new(new LogIndex(applied.Value + 1 + i), entry.Term, entry.Kind, entry.Payload);
                }

                await group.StateMachine.ApplyAsync(entries.AsMemory(0, read.Length), cancellationToken).ConfigureAwait(false);
                Volatile.Write(ref _applied, applied.Value + read.Length);
                group.Retention.OnApplied(Applied, bytes);
                group.Brake.OnApplied(bytes);
                group.Log.Waiters.Advance(applied.Next, entries.AsSpan(0, read.Length));
                group.Retention.EvictPayloads(Applied);
                group.Backlog.OnApplied();
            }
            finally
            {
                ArrayPool<CommittedEntry>.Shared.Return(entries, clearArray: true);
            }
        }

        return true;
    }

    private async ValueTask InstallAsync(RaftSnapshot snapshot, CancellationToken cancellationToken)
    {
        await group.StateMachine.InstallSnapshotAsync(snapshot.Generation, snapshot.Index, cancellationToken).ConfigureAwait(false);
        Invariant.Require(snapshot.Index >= Applied);
        Volatile.Write(ref _applied, snapshot.Index.Value);
        group.Log.Waiters.Advance(snapshot.Index);
        group.Backlog.OnApplied();
    }
}
