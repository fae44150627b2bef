using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Apply;

/// <summary>
/// Backpressure on a follower: withholds acknowledgements while the state machine is too far behind, to bound the log's size.
/// </summary>
/// <remarks>
/// <para>Unapplied entries cannot be compacted, so the leader has to wait when entries arrive faster than they are applied. The leader
/// stops sending when <see cref="FollowerProgress.WindowBytes"/> are unacknowledged.</para>
/// <para>Only committed, unapplied entries count. The state machine can apply those without any other replica, so the wait always ends.
/// Counting uncommitted entries could deadlock the group, because their commit may need this follower's acknowledgement.</para>
/// <para>The backlog is measured each time a sixteenth of the limit has arrived, not for each entry. The class is thread-safe.</para>
/// </remarks>
internal sealed class ApplyBacklog(RaftGroup group)
{
    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly long _lookBytes = group.Options.UnappliedBytesMax / 16;
    private long _bytesSinceLook;
    private int _isOver;

    /// <summary>Whether acknowledgements are held back.</summary>
    public bool IsWithholding => Volatile.Read(ref _isOver) != 0;

    /// <summary>Accounts for received entries. Call this before acknowledging them.</summary>
    public void OnReceived(int bytes)
    {
        if (Interlocked.Add(ref _bytesSinceLook, bytes) < _lookBytes)
            return;
        Volatile.Write(ref _bytesSinceLook, 0);
        if (!IsOverLimit())
            return;
        Interlocked.Exchange(ref _isOver, 1);
        // Check again: the apply loop may have caught up before it could see the flag.
        if (!IsOverLimit())
            Volatile.Write(ref _isOver, 0);
    }

    /// <summary>Called when the applied index advances. Sends the withheld acknowledgements once the backlog is within the limit.</summary>
    public void OnApplied()
    {
        // Orders the write of the applied index before the read of the flag. Pairs with the second check for received entries above.
        Interlocked.MemoryBarrier();
        if (!IsWithholding || IsOverLimit())
            return;
        Volatile.Write(ref _isOver, 0);
        group.Receiver.OnDurable();
    }

    /// <summary>Whether the committed, unapplied entries exceed the byte limit.</summary>
    public bool IsOverLimit()
    {
        LogIndex applied = group.Applying.Applied, committed = group.Log.Committed;
        if (committed <= applied || _log.CompactedIndex > applied)
            return false;
        try
        {
            return applied.Value + _log.CountWithin(applied.Next, committed, group.Options.UnappliedBytesMax, int.MaxValue)
                < committed.Value;
        }
        catch (Exception error) when (error is ArgumentOutOfRangeException or InvalidOperationException or IOException)
        {
            return false;           // the log was just reset to a snapshot, removed, or has failed; handled elsewhere
        }
    }
}
