using System.Security.Cryptography;
using System.Text;
using ShardForge.Backup.Catalog;

namespace ShardForge.Backup.Sealing;

/// <summary>The random key of one backup, from which each of its objects has a key of its own.</summary>
internal sealed class BackupKey
{
    public const int Bytes = 32;

    private readonly byte[] _key;

    private BackupKey(byte[] key, string wrapper, byte[] wrapped) => (_key, KeyName, Wrapped) = (key, wrapper, wrapped);

    /// <summary>Which key it is wrapped with.</summary>
    public string KeyName { get; }

    /// <summary>What lies beside the backup.</summary>
    public byte[] Wrapped { get; }

    public static async ValueTask<BackupKey> NewAsync(BackupEncryption encryption, CancellationToken cancellationToken)
    {
        byte[] key = RandomNumberGenerator.GetBytes(Bytes);
        return new BackupKey(
            key, encryption.Wrapper.KeyName, await encryption.Wrapper.WrapAsync(key, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>The key of a backup; null: it is in clear.</summary>
    /// <exception cref="ConfigurationException">Another passphrase or key, or none was given.</exception>
    public static async ValueTask<BackupKey?> OfAsync(
        BackupEncryption? encryption, string backup, ManifestKey? key, CancellationToken cancellationToken) =>
        key is null ? null : await UnwrapAsync(encryption, backup, key.WrappedBy, key.Wrapped, cancellationToken).ConfigureAwait(false);

    /// <summary>Whether the caller encrypts as a backup or segment was encrypted: with the same key, or both not at all.</summary>
    public static async ValueTask<bool> FitsAsync(BackupEncryption? encryption, ManifestKey? key, CancellationToken cancellationToken)
    {
        if (encryption is null || key is null)
            return encryption is null && key is null;
        try
        {
            return (await encryption.Wrapper.UnwrapAsync(key.Wrapped, cancellationToken).ConfigureAwait(false)).Length == Bytes;
        }
        catch (CryptographicException)
        {
            return false;
        }
    }

    /// <exception cref="ConfigurationException">Another passphrase or key, or none was given.</exception>
    public static async ValueTask<BackupKey> UnwrapAsync(
        BackupEncryption? encryption, string backup, string keyName, byte[] wrapped, CancellationToken cancellationToken)
    {
        if (encryption is null)
            throw new ConfigurationException(
                "Encryption", $"Backup {backup} is encrypted ({keyName}), and no passphrase or key was given. Nothing was read.");
        try
        {
            byte[] key = await encryption.Wrapper.UnwrapAsync(wrapped, cancellationToken).ConfigureAwait(false);
            if (key.Length == Bytes)
                return new BackupKey(key, keyName, wrapped);
        }
        catch (CryptographicException error)
        {
            throw Wrong(error);
        }

        throw Wrong(null);

        ConfigurationException Wrong(Exception? error) =>
            new(
                "Encryption", $"Backup {backup} is encrypted with another passphrase or key than the one that was given ({keyName} there, "
                + $"{encryption.Wrapper.KeyName} here). Nothing was read.", error);
    }

    /// <summary>The key of an object. The name is part of it, so no object can be put in the place of another.</summary>
    public byte[] Of(string objectName) =>
        HKDF.DeriveKey(HashAlgorithmName.SHA256, _key, Bytes, salt: [], info: Encoding.UTF8.GetBytes(objectName));
}
