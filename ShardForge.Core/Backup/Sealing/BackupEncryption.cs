using ShardForge.Backup.Sealing;
using ShardForge.Network;

namespace ShardForge.Backup;

/// <summary>
/// The encryption of a backup or archive: AES-256-GCM with a random data key, which is stored with the backup, wrapped by your passphrase
/// or key (envelope encryption).
/// </summary>
/// <remarks>Keys and values are encrypted. The names, times and sizes of backups are not. Thread-safe.</remarks>
public sealed class BackupEncryption
{
    private BackupEncryption(IKeyWrapper wrapper) => Wrapper = wrapper;

    internal IKeyWrapper Wrapper { get; }

    /// <summary>Whether the passphrase is a placeholder, which may only read what it has encrypted before.</summary>
    internal bool IsPlaceholder => SecretStrength.IsPlaceholder((Wrapper as PassphraseWrapper)?.Passphrase);

    /// <summary>The passphrase, to be sent to a node that encrypts. It must travel only over the local pipe or TLS.</summary>
    internal string PassphraseToSend => (Wrapper as PassphraseWrapper)?.Passphrase
        ?? throw new NotSupportedException("A key service of this process cannot be used by a node. Nothing was done.");

    /// <summary>Encrypts with a passphrase. Without the passphrase, the backup cannot be restored.</summary>
    /// <param name="passphrase">Any non-empty text. Choose a long one, because anyone who has the files can guess offline. A
    /// placeholder such as <c>${PASSPHRASE}</c> restores, but is refused for a new backup or archive.</param>
    public static BackupEncryption FromPassphrase(string passphrase)
    {
        ArgumentException.ThrowIfNullOrEmpty(passphrase);
        return new BackupEncryption(new PassphraseWrapper(passphrase));
    }

    /// <summary>Encrypts with a key from your key management service (KMS), through an <c>IKeyWrapper</c>.</summary>
    public static BackupEncryption FromKeyWrapper(IKeyWrapper wrapper)
    {
        ArgumentNullException.ThrowIfNull(wrapper);
        return new BackupEncryption(wrapper);
    }
}
