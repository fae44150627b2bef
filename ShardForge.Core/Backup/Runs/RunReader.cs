using System.Security.Cryptography;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Sealing;
using ShardForge.Backup.Stores;

namespace ShardForge.Backup.Runs;

/// <summary>Reads a backup's SSTables from a store. Each is downloaded completely and verified before any of it is used.</summary>
internal static class RunReader
{
    private const int PieceBytes = 256 * 1024;

    /// <summary>Downloads an SSTable into a buffer, and decrypts it unless <paramref name="key"/> is null.</summary>
    /// <remarks>After an error the buffer must not be used again, because an abandoned request may still write into it.</remarks>
    /// <exception cref="CorruptionException">The object is missing or corrupt.</exception>
    public static async Task<FetchedTable> FetchAsync(
        IObjectStore store, string folder, ManifestObject part, BackupKey? key, byte[] buffer, CancellationToken cancellationToken)
    {
        // Yield first, because a store that completes synchronously would otherwise defeat the caller's prefetching.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        string path = $"{folder}/{part.Name}";
        return new FetchedTable(
            path, buffer, await ReadAsync(store, path, part, key, buffer, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Reads an object and verifies its length and hash, which needs no key.</summary>
    /// <exception cref="CorruptionException">The object is missing or corrupt.</exception>
    public static Task CheckAsync(IObjectStore store, string folder, ManifestObject part, CancellationToken cancellationToken) =>
        ReadAsync(store, $"{folder}/{part.Name}", part, key: null, target: null, cancellationToken);

    // Bytes that are read before the hash is known stay in the buffer, which is discarded if the hash is wrong.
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
            Stream content = key is null ? stored : new DecryptingStream(stored, key, path);
            byte[] piece = target is null ? new byte[PieceBytes] : [];
            long offset = 0;
            try
            {
                while (true)
                {
                    Memory<byte> room = target is null ? piece : target.AsMemory((int)offset);
                    room = room[..Math.Min(room.Length, PieceBytes)];
                    if (room.IsEmpty)
                        room = piece = new byte[1];    // The next read must report the end.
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
                    path, 0, $"its length or SHA-256 does not match the manifest ({stored.Bytes:N0} bytes here, {part.Bytes:N0} there).");
            return (int)offset;
        }
    }
}
