using System.Buffers;
using System.Security.Cryptography;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Sealing;
using ShardForge.Backup.Stores;

namespace ShardForge.Backup.Runs;

/// <summary>
/// Reads tables of versions back out of a store. A table is fetched whole and checked before anything of it is given out.
/// </summary>
internal static class RunReader
{
    private const int PieceBytes = 256 * 1024;

    /// <summary>Brings a table into memory.</summary>
    /// <param name="store">Where it is.</param>
    /// <param name="folder">As of <see cref="RunWriter"/>.</param>
    /// <param name="part">The table.</param>
    /// <param name="key">Of the backup; null: it is in clear.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="CorruptionException">It is missing, or not what was written.</exception>
    public static async Task<FetchedTable> FetchAsync(
        IObjectStore store, string folder, ManifestObject part, BackupKey? key, CancellationToken cancellationToken)
    {
        // On another thread: a store that does not wait would be done before the caller goes on.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        string path = $"{folder}/{part.Name}";

        // After an error it does not go back into the pool: a request that was given up may still write into it.
        byte[] buffer = ArrayPool<byte>.Shared.Rent(checked((int)part.Bytes));
        return new FetchedTable(
            path, buffer, await ReadAsync(store, path, part, key, buffer, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Reads an object and compares length and hash, as far as that goes without its key.</summary>
    /// <exception cref="CorruptionException">It is missing, or not what was written.</exception>
    public static Task CheckAsync(IObjectStore store, string folder, ManifestObject part, CancellationToken cancellationToken) =>
        ReadAsync(store, $"{folder}/{part.Name}", part, key: null, target: null, cancellationToken);

    // What is given out before the hash is known stays in memory, and is thrown away where the hash is wrong.
    private static async Task<int> ReadAsync(
        IObjectStore store, string path, ManifestObject part, BackupKey? key, byte[]? target, CancellationToken cancellationToken)
    {
        Stream stream;
        try
        {
            stream = await store.OpenReadAsync(path, cancellationToken: cancellationToken).ConfigureAwait(false);
        }
        catch (FileNotFoundException error)
        {
            throw new CorruptionException(path, 0, "the manifest names this object, and it is missing.", error);
        }

        CountedContent stored = new(stream);
        await using (stored.ConfigureAwait(false))
        {
            Stream content = key is null ? stored : new OpeningStream(stored, key, path);
            byte[] piece = target is null ? new byte[PieceBytes] : [];
            long offset = 0;
            try
            {
                while (true)
                {
                    Memory<byte> room = target is null ? piece : target.AsMemory((int)offset);
                    room = room[..Math.Min(room.Length, PieceBytes)];
                    if (room.IsEmpty)
                        room = piece = new byte[1];    // the next read has to say that this was the end
                    int read = await content.ReadAsync(room, cancellationToken).ConfigureAwait(false);
                    if (read == 0)
                        break;
                    offset += read;
                    if (offset > part.Bytes)
                        throw new CorruptionException(path, offset, $"it has more than the {part.Bytes:N0} bytes that were written.");
                }
            }
            catch (CryptographicException error)
            {
                throw new CorruptionException(path, offset, error.Message, error);
            }

            if (stored.Bytes != part.Bytes || stored.FinishHash() != part.Sha256)
                throw new CorruptionException(
                    path, 0, $"its length or SHA-256 is not that of the manifest ({stored.Bytes:N0} bytes here, {part.Bytes:N0} there).");
            return (int)offset;
        }
    }
}
