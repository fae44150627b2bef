using System.IO.Hashing;
using System.Text;

namespace ShardForge.Transactions;

/// <summary>
/// Small things that the library notes in the cluster about itself, by name. Replicated and durable as any key, and seen by no user's call.
/// </summary>
internal sealed class SystemNotes(StoreClient client)
{
    public async Task<byte[]?> ReadAsync(string name, CancellationToken cancellationToken) => await client.RunInTransactionAsync(
        (transaction, token) => transaction.GetAsync(KeyOf(name), token).AsTask(), options: null, cancellationToken).ConfigureAwait(false);

    /// <summary>Changes a note in one step.</summary>
    /// <param name="name">Which one.</param>
    /// <param name="change">Given what is noted (null: nothing), gives what is to be noted (null: nothing). May be called more than
    /// once.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <returns>What is noted now.</returns>
    public Task<byte[]?> ChangeAsync(string name, Func<byte[]?, byte[]?> change, CancellationToken cancellationToken) =>
        client.RunInTransactionAsync(
        async (transaction, token) =>
        {
            byte[] key = KeyOf(name);
            byte[]? before = (await transaction.GetForUpdateAsync([key], token).ConfigureAwait(false))[0], after = change(before);
            if (!ReferenceEquals(before, after))
                transaction.Put(key, after is null ? null : (ReadOnlyMemory<byte>?)after);
            return after;
        },
        options: null, cancellationToken);

    /// <summary>Where a note lies. A zero follows the name, so that no name is the beginning of another's key.</summary>
    public static byte[] KeyOf(string name)
    {
        byte[] bytes = Encoding.UTF8.GetBytes(name + "\0");
        return NamespaceKey.Create(KeyNamespace.System, bytes, new Slot((ushort)(XxHash3.HashToUInt64(bytes) >> 48)));
    }
}
