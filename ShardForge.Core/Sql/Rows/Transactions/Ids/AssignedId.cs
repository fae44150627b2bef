using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Transactions.Ids;

/// <summary>The 64-bit id of a transaction that has asked for one, and the duty to delete its row.</summary>
/// <remarks><paramref name="row"/> is null for a statement that cannot write.</remarks>
internal sealed class AssignedId(ulong value, OpenTransaction? row, int slot)
{
    public ulong Value => value;

    public OpenTransaction? Row => row;

    public int Slot => slot;

    /// <summary>Whether the row is gone once the transaction has committed.</summary>
    public bool EndsWithCommit { get; private set; }

    /// <summary>Makes the commit delete the row, and fail if another node has given the transaction up.</summary>
    public async ValueTask PrepareCommitAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        ClientTransaction transaction = store.Transaction;
        if (row is null)
            return;
        if (transaction.Writes.Count == 0)
        {
            // A write would make the commit validate a serializable transaction that has only read.
            await TransactionIdRows.EndAsync(store.Client, row.Key, row.Owner, isAborted: false, cancellationToken).ConfigureAwait(false);
        }
        else
        {
            transaction.Rows.ValidateFrom(row.Key, row.AssignedAt, evenUnwritten: false);
            transaction.PutOwned(row.Key, null);
        }

        EndsWithCommit = true;
    }
}
