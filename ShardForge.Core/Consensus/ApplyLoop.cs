using System.Buffers;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus;

/// <summary>Feeds the state machine: committed entries in the order of the log, snapshots that came in, and between two batches the wishes
/// for a copy of the state.</summary>
/// <remarks>One loop, so the state machine gets one call at a time. <see cref="Wake"/> costs nothing where the loop is at work.</remarks>
internal sealed class ApplyLoop(RaftGroup group, LogIndex recovered)
{
    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly WorkSignal _signal = new();
    private RaftSnapshot? _recorded;        // counts in the log, and waits to be opened by the state machine
    private long _applied = recovered.Value;

    public LogIndex Applied => new(Volatile.Read(ref _applied));

    /// <summary>Ends with the loop. Never fails.</summary>
    public Task Ended { get; private set; } = Task.CompletedTask;

    public void Start() => Ended = RunAsync();

    /// <summary>There is something to do: more is committed, a copy is wished for, or the replica stops.</summary>
    public void Wake() => _signal.Set();

    /// <summary>The log begins behind a snapshot now: the state machine opens it next.</summary>
    public void Open(RaftSnapshot snapshot)
    {
        Volatile.Write(ref _recorded, snapshot);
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

                // Without the token: closing wakes it too, which is cheaper than an exception per group.
                if (!await group.Copier.TryWriteNextAsync(stopping).ConfigureAwait(false)
                    && !await TryApplyBatchAsync(stopping).ConfigureAwait(false))
                    await _signal.WaitAsync().ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException) when (stopping.IsCancellationRequested)
        {
            // Closed.
        }
        catch (Exception error)
        {
            group.Stop(error);
        }
        finally
        {
            await group.Copier.RefuseAllAsync().ConfigureAwait(false);
        }
    }

    private async ValueTask<bool> TryApplyBatchAsync(CancellationToken cancellationToken)
    {
        LogIndex applied = Applied;
        LogIndex committed = group.Log.Committed;
        // A log that begins behind the applied index was just reset to a snapshot; that comes next.
        if (committed <= applied || _log.CompactedIndex > applied)
            return false;

        ReplicaLogLease lease;
        try
        {
            lease = _log.Read(applied.Next, committed, group.Options.ApplyBytesMax);
        }
        catch (ArgumentOutOfRangeException) when (_log.CompactedIndex > applied)
        {
            return false;           // reset in this moment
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
                group.Log.Waiters.Advance(applied.Next, entries.AsSpan(0, read.Length));
                group.Retention.LetGoOfBytes(Applied);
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
