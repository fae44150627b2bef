using System.IO.Hashing;
using System.Text;

namespace ShardForge.Transactions;

/// <summary>
/// Small named records in which the library keeps its own state in the cluster. They are replicated and durable like any key, but invisible
/// to users.
/// </summary>
/// <param name="client">The node's client.</param>
/// <param name="changeOptions">The options of the transactions that change a note, or null for the defaults.</param>
internal sealed class SystemNotes(StoreClient client, TransactionOptions? changeOptions = null)
{
    /// <summary>The slot of the notes, or null for the hash of each name. The catalog's keeps them out of lost shards (R274).</summary>
    public Slot? Slot { get; init; }

    public async Task<byte[]?> ReadAsync(string name, CancellationToken cancellationToken) => await client.RunInTransactionAsync(
        (transaction, token) => transaction.GetAsync(KeyOf(name, Slot), token).AsTask(), options: null, cancellationToken)
        .ConfigureAwait(false);

    /// <summary>Atomically changes a note.</summary>
    /// <param name="name">The note's name.</param>
    /// <param name="change">Maps the current content to the new content; null stands for no note. May be called more than once.</param>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <returns>The new content.</returns>
    public Task<byte[]?> ChangeAsync(string name, Func<byte[]?, byte[]?> change, CancellationToken cancellationToken) =>
        client.RunInTransactionAsync(
        async (transaction, token) =>
        {
            byte[] key = KeyOf(name, Slot);
            byte[]? before = (await transaction.GetForUpdateAsync([key], token).ConfigureAwait(false))[0], after = change(before);
            if (!ReferenceEquals(before, after))
                transaction.Put(key, after is null ? null : (ReadOnlyMemory<byte>?)after);
            return after;
        },
        changeOptions, cancellationToken);

    /// <summary>Returns a note's key. A zero byte follows the name, so that no note's key is a prefix of another's.</summary>
    public static byte[] KeyOf(string name, Slot? slot = null)
    {
        byte[] bytes = Encoding.UTF8.GetBytes(name + "\0");
        return NamespaceKey.Create(KeyNamespace.System, bytes, slot ?? new Slot((ushort)(XxHash3.HashToUInt64(bytes) >> 48)));
    }
}
