using ShardForge.Common;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>Counts one transaction's writes and row locks against the node's memory for transactions. Not thread-safe.</summary>
/// <remarks>
/// The estimate includes what the transaction causes elsewhere: the log entry of its commit, and the leaders' lock tables. The shards are
/// spread evenly, so each node holds about as much for other nodes' transactions as they hold for its own.
/// </remarks>
internal struct TransactionMemory
{
    /// <summary>The <see cref="LimitExceededException.Limit"/> of a transaction that is too large for the memory budget.</summary>
    public const string MemoryLimitName = "MemoryBytes";

    // A write has two arrays, an entry in the buffer and one in the commit. A lock has a claim and an undo record here, and a key and a
    // grant on the leader.
    private const int WriteOverheadBytes = 128, LockOverheadBytes = 256;

    // The first step is free. Small transactions therefore touch no shared counter, never wait, and are never refused.
    private const int StepBytes = 64 * 1024;

    private MemoryAccount.Reservation? _reserved, _pinned;
    private long _owner;

    // What the transaction holds by its last step, and what it has been granted for the batch that it is writing.
    private long _held, _granted;

    public readonly bool HasGrant => _granted > 0;

    public static long OfWrites(long count, long bytes) => (2 * bytes) + (WriteOverheadBytes * count);

    public static long OfLocks(long count, long keyBytes) => (2 * keyBytes) + (LockOverheadBytes * count);

    /// <summary>Whether a transaction that holds so much should free it now, because the node's share runs short.</summary>
    /// <remarks>It may keep half of what is free, so the transactions that wait for their clients leave room for the others.</remarks>
    public static bool IsTooMuch(TransactionContext context, long bytes) =>
        bytes / 2 > StepBytes && bytes > context.MemoryQueue.FreeBytes / 2;

    /// <summary>Whether holding so many bytes needs a <see cref="Request"/> first.</summary>
    public readonly bool NeedsRequest(TransactionContext context, long bytes) =>
        (_owner == 0 || !context.MemoryQueue.KeepOverdraft(_owner)) && bytes - _held >= StepBytes
        && context.Memory.BytesMax < long.MaxValue;

    /// <summary>Reserves the bytes that the transaction expects to hold, until the next <see cref="Shrink"/>.</summary>
    /// <returns>Null, or the request that has to wait.</returns>
    public MemoryQueue.Waiter? Request(TransactionContext context, long bytes, bool holdsLocks)
    {
        MemoryAccount.Reservation reserved = Open(context);
        return context.MemoryQueue.Request(_owner, reserved, _granted = bytes, holdsLocks);
    }

    /// <summary>Sets the bytes that the transaction is about to hold.</summary>
    /// <param name="context">The node's transaction context.</param>
    /// <param name="bytes">All of its bytes.</param>
    /// <param name="pinnedBytes">Those that staging would not free. Only these can cause the refusal of another transaction.</param>
    /// <exception cref="LimitExceededException">The transaction alone is too large. The reservation is unchanged.</exception>
    /// <exception cref="OverloadedException">It does not fit beside the other transactions. The reservation is unchanged.</exception>
    public void Resize(TransactionContext context, long bytes, long pinnedBytes)
    {
        if (Math.Abs(bytes - _held) < StepBytes)
            return;
        MemoryAccount.Reservation reserved = Open(context);
        if (bytes > _held)
            CheckFit(context, bytes);
        reserved.Resize(Math.Max(_held = bytes, _granted));
        _pinned!.Resize(pinnedBytes);
    }

    /// <summary>Returns all but the given bytes, also of a grant.</summary>
    /// <param name="context">The node's transaction context.</param>
    /// <param name="bytes">As for <see cref="Resize"/>.</param>
    /// <param name="pinnedBytes">The same.</param>
    public void Shrink(TransactionContext context, long bytes, long pinnedBytes)
    {
        if (_reserved is null || (bytes >= _held && _granted == 0))
            return;
        bool hasFreed = bytes < _held;
        (_held, _granted) = (Math.Min(_held, bytes), 0);
        _reserved.Resize(_held);
        _pinned!.Resize(Math.Min(_pinned.Bytes, pinnedBytes));
        context.MemoryQueue.NoteRelease(hasFreed || !IsTooMuch(context, bytes) ? _owner : 0);
    }

    /// <summary>Gives up the overdraft and the grant, because the transaction begins to wait for another one.</summary>
    public void StepAside(TransactionContext context)
    {
        if (_reserved is null)
            return;
        _granted = 0;
        _reserved.Resize(_held);
        context.MemoryQueue.NoteRelease(_owner);
    }

    /// <summary>Keeps the overdraft for the calling method's commit, unless that has to wait for a lost shard (R275).</summary>
    public readonly LostShardWaits? NoteCommit(TransactionContext context)
    {
        if (_reserved is null)
            return null;
        context.MemoryQueue.NoteCommit(_owner);
        return LostShardWaits.Observe(Releasing(context.MemoryQueue, _owner));

        static Action Releasing(MemoryQueue queue, long owner) => () => queue.NoteRelease(owner);
    }

    public void Release(TransactionContext context)
    {
        if (_reserved is not { } reserved)
            return;
        context.MemoryQueue.Withdraw(_owner);
        _pinned!.Dispose();
        reserved.Dispose();
        context.MemoryQueue.NoteRelease(_owner);
        (_reserved, _held, _granted) = (null, 0, 0);
    }

    /// <summary>Throws unless the transaction may hold so many bytes beside what the others cannot stage.</summary>
    public readonly void CheckFit(TransactionContext context, long bytes)
    {
        long bytesMax = context.Memory.BytesMax, others = context.MemoryQueue.Pinned.Bytes - (_pinned?.Bytes ?? 0);
        if (bytes <= bytesMax - others)
            return;

        // A size that the user chose for one transaction holds, but only one transaction at a time can exceed the share with it.
        bool keepsOwnLimit = context.Limits.IsChosen(nameof(Limits.TransactionBytesMax));
        if (bytes > bytesMax && !keepsOwnLimit)
        {
            throw new LimitExceededException(MemoryLimitName, bytesMax, bytes,
                $"The transaction's writes and locks would take about {bytes:N0} bytes of memory, and the node has {bytesMax:N0} for "
                + "transactions (ShardForgeConfig.MemoryBytes). This write or lock was not added. Use several smaller transactions.");
        }

        // The others may be waiting for this one to end, with a little more than their half of the share.
        if (others < bytesMax / 8 * 5 && (keepsOwnLimit || context.MemoryQueue.KeepOverdraft(_owner)))
            return;
        throw new OverloadedException(
            $"The node's open transactions hold all of their {bytesMax:N0} bytes of memory (ShardForgeConfig.MemoryBytes). "
            + "This write or lock was not added. Try again when others have ended.")
        { Reason = OverloadReason.Memory };
    }

    private MemoryAccount.Reservation Open(TransactionContext context)
    {
        if (_reserved is null)
            (_owner, _pinned) = (context.MemoryQueue.NextOwner(), context.MemoryQueue.Pinned.Reserve());
        return _reserved ??= context.Memory.Reserve();
    }
}
