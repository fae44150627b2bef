using ShardForge.Common;

namespace ShardForge.Replication.Apply;

/// <summary>Tracks whether the engine is rejecting writes for a transient reason (R34).</summary>
/// <remarks>
/// Causes are a full disk and a lack of memory or file descriptors. During a stall, committed entries wait, new writes other than deletes
/// are refused, and reads continue. Only the apply loop writes this state; any thread reads.
/// </remarks>
internal sealed class EngineStall(ReplicaCore core) : ReplicaPart(core)
{
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromSeconds(1));

    private volatile Exception? _cause;
    private volatile int _count;

    /// <summary>The error that stalls the engine, or null if it accepts writes.</summary>
    public Exception? Cause => _cause;

    /// <summary>How often the engine has rejected the current entry.</summary>
    public int Count => _count;

    /// <summary>Backs off before the next attempt.</summary>
    /// <param name="failures">The number of consecutive failures so far.</param>
    /// <param name="cancellationToken">Cancelled when the replica closes.</param>
    public Task PauseAsync(int failures, CancellationToken cancellationToken) =>
        s_backoff.WaitAsync(failures, Options.TimeProvider, cancellationToken);

    /// <summary>Records that an entry could not be applied.</summary>
    public void Note(Exception error, LogIndex index)
    {
        if (_cause is null)
            ReplicaLogMessages.Stalled(Core.Logger, Shard, Options.NodeId, index, error);
        _cause = error;
        _count++;

        // Engines wrap the original error. Report a full disk, which frees the disk reserve, unless the cause is clearly another shortage.
        Exception cause = error.InnerException ?? error;
        if (DiskErrors.IsDiskFull(cause) || !Faults.IsTransient(cause))
            Options.DiskIsFull?.Invoke();
    }

    /// <summary>Records that an entry was applied, which ends a stall.</summary>
    public void End(LogIndex index)
    {
        if (_cause is null)
            return;
        _cause = null;
        _count = 0;
        ReplicaLogMessages.Resumed(Core.Logger, Shard, Options.NodeId, index);
    }
}
