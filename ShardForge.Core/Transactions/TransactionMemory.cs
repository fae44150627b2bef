using ShardForge.Common;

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

    // The first step is free. Small transactions therefore touch no shared counter, and are never refused.
    private const int StepBytes = 64 * 1024;

    private MemoryAccount.Reservation? _reserved;

    public static long OfWrites(long count, long bytes) => (2 * bytes) + (WriteOverheadBytes * count);

    public static long OfLocks(long count, long keyBytes) => (2 * keyBytes) + (LockOverheadBytes * count);

    /// <summary>Sets the bytes that the transaction is about to hold.</summary>
    /// <exception cref="LimitExceededException">The transaction alone is too large. The reservation is unchanged.</exception>
    /// <exception cref="OverloadedException">It does not fit beside the other transactions. The reservation is unchanged.</exception>
    public void Resize(TransactionContext context, long bytes)
    {
        long before = _reserved?.Bytes ?? 0;
        if (Math.Abs(bytes - before) < StepBytes)
            return;
        MemoryAccount all = context.Memory;
        _reserved ??= all.Reserve();
        if (_reserved.Resize(bytes) || bytes < before)
            return;

        // A size that the user chose for one transaction holds, but only one transaction at a time can exceed the share with it.
        bool keepsOwnLimit = context.Limits.IsChosen(nameof(Limits.TransactionBytesMax));
        if (keepsOwnLimit && all.Bytes - bytes < all.BytesMax / 2)
            return;
        _reserved.Resize(before);
        if (bytes > all.BytesMax && !keepsOwnLimit)
        {
            throw new LimitExceededException(MemoryLimitName, all.BytesMax, bytes,
                $"The transaction's writes and locks would take about {bytes:N0} bytes of memory, and the node has {all.BytesMax:N0} for "
                + "transactions (ShardForgeConfig.MemoryBytes). This write or lock was not added. Use several smaller transactions.");
        }

        throw new OverloadedException(
            $"The node's open transactions hold all of their {all.BytesMax:N0} bytes of memory (ShardForgeConfig.MemoryBytes). "
            + "This write or lock was not added. Try again when others have ended.")
        { Reason = OverloadReason.Memory };
    }

    public readonly void Shrink(long bytes)
    {
        if (_reserved is not null && bytes < _reserved.Bytes)
            _reserved.Resize(bytes);
    }

    public readonly void Release() => _reserved?.Dispose();
}
