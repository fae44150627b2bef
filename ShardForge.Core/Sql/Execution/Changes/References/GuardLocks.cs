using ShardForge.Sql.Session;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution.Changes.References;

/// <summary>
/// Makes a new child and the delete of its parent wait for each other, where otherwise the later commit would fail (R52).
/// </summary>
/// <remarks>Both lock the guard key of the parent, the child in shared mode. The checks at the commit stay, so a statement with many keys
/// can do without locks.</remarks>
internal static class GuardLocks
{
    private const int KeysMax = 16, HeldMax = 1_024;

    /// <summary>At READ COMMITTED the statement then reads a snapshot that has what the earlier holders wrote.</summary>
    public static async ValueTask TakeAsync(IReadOnlyList<byte[]> guards, bool isShared, StatementRun run)
    {
        if (run.Store is not CommittedStore store || guards.Count is 0 or > KeysMax)
            return;
        StoreClient client = run.Context.Server!.Session.Engine.Client;
        if (store.Transaction.LockCount + guards.Count > Math.Min(HeldMax, client.Context.Limits.TransactionLocksMax))
            return;
        foreach (byte[] guard in guards)
        {
            // The writes of a statement that locks no rows are checked from its snapshot, which this lock must not move.
            if (!store.LocksRows)
                store.Transaction.KeepUnchanged(guard);
            await store.TryLockAsync(guard, isShared, waits: true, run.Cancellation).ConfigureAwait(false);
        }

        if (store.Use != SnapshotUse.Statement || store.Transaction.HasRead)
            return;

        // A lock moves the transaction past the last write of its key. Children do not write the guard, so a parent has to ask.
        Timestamp later = isShared ? store.Transaction.Start : await client.TakeTimestampAsync(run.Cancellation).ConfigureAwait(false);
        if (later > store.ReadAt)
            await store.AdvanceAsync(later, run.Cancellation).ConfigureAwait(false);
    }
}
