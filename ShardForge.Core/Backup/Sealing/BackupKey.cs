using System.Security.Cryptography;
using System.Text;
using ShardForge.Backup.Catalog;

namespace ShardForge.Backup.Sealing;

/// <summary>The random data key of one backup, from which a separate key is derived for each object.</summary>
internal sealed class BackupKey
{
    public const int Bytes = 32;

    private readonly byte[] _key;

    private BackupKey(byte[] key, string wrapper, byte[] wrapped) => (_key, KeyName, Wrapped) = (key, wrapper, wrapped);

    /// <summary>The name of the key that wraps this one.</summary>
    public string KeyName { get; }

    /// <summary>The wrapped (encrypted) key, which is stored in the manifest.</summary>
    public byte[] Wrapped { get; }

    public static async ValueTask<BackupKey> NewAsync(BackupEncryption encryption, CancellationToken cancellationToken)
    {
        byte[] key = RandomNumberGenerator.GetBytes(Bytes);
        return new BackupKey(
            key, encryption.Wrapper.KeyName, await encryption.Wrapper.WrapAsync(key, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Unwraps the data key of a backup, or returns null if the backup is not encrypted.</summary>
    /// <exception cref="ConfigurationException">The passphrase or key is wrong or missing.</exception>
    public static async ValueTask<BackupKey?> OfAsync(
        BackupEncryption? encryption, string backup, ManifestKey? key, CancellationToken cancellationToken) =>
        key is null ? null : await UnwrapAsync(encryption, backup, key.WrappedBy, key.Wrapped, cancellationToken).ConfigureAwait(false);

    /// <summary>Whether the caller's encryption matches that of a backup or segment: the same key, or none on both sides.</summary>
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

    /// <exception cref="ConfigurationException">The passphrase or key is wrong or missing.</exception>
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

    /// <summary>Derives an object's key from its name, so that no object can be substituted for another.</summary>
    public byte[] Of(string objectName) =>
        HKDF.DeriveKey(HashAlgorithmName.SHA256, _key, Bytes, salt: [], info: Encoding.UTF8.GetBytes(objectName));
}
