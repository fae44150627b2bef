namespace ShardForge.Backup.Sealing;

/// <summary>
/// Encrypts and decrypts small byte arrays in the same format as objects. Without a key, the bytes pass through unchanged.
/// </summary>
internal static class SealedBytes
{
    public static async ValueTask<byte[]> SealAsync(byte[] plain, BackupKey? key, string name, CancellationToken cancellationToken)
    {
        if (key is null)
            return plain;
        using MemoryStream content = new(plain, writable: false);
        EncryptingStream sealing = new(content, key, name);
        await using (sealing.ConfigureAwait(false))
            return await ReadAllAsync(sealing, cancellationToken).ConfigureAwait(false);
    }

    /// <exception cref="CorruptionException">The bytes are corrupt or were tampered with.</exception>
    public static async ValueTask<byte[]> OpenAsync(byte[] stored, BackupKey? key, string name, CancellationToken cancellationToken)
    {
        if (key is null)
            return stored;
        DecryptingStream opening = new(new MemoryStream(stored, writable: false), key, name);
        await using (opening.ConfigureAwait(false))
            return await ReadAllAsync(opening, cancellationToken).ConfigureAwait(false);
    }

    private static async ValueTask<byte[]> ReadAllAsync(Stream stream, CancellationToken cancellationToken)
    {
        using MemoryStream all = new();
        await stream.CopyToAsync(all, cancellationToken).ConfigureAwait(false);
        return all.ToArray();
    }
}
