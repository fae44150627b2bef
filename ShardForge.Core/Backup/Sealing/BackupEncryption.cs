using ShardForge.Backup.Sealing;

namespace ShardForge.Backup;

/// <summary>How a backup is encrypted: with AES-256-GCM, under a random key that lies beside it, wrapped.</summary>
/// <remarks>Names, times and sizes of backups stay readable without it; keys and values do not. Thread-safe.</remarks>
public sealed class BackupEncryption
{
    private BackupEncryption(IKeyWrapper wrapper) => Wrapper = wrapper;

    internal IKeyWrapper Wrapper { get; }

    /// <summary>To have a node encrypt: over the local pipe, or TLS.</summary>
    internal string PassphraseToSend => (Wrapper as PassphraseWrapper)?.Passphrase
        ?? throw new NotSupportedException("A key service of this process cannot be used by a node. Nothing was done.");

    /// <summary>By a passphrase. Who has lost it has lost the backup.</summary>
    /// <param name="passphrase">Any text; a long one, since whoever has the files can try as often as they like.</param>
    public static BackupEncryption FromPassphrase(string passphrase)
    {
        ArgumentException.ThrowIfNullOrEmpty(passphrase);
        return new BackupEncryption(new PassphraseWrapper(passphrase));
    }

    /// <summary>By a key service of yours.</summary>
    public static BackupEncryption FromKeyWrapper(IKeyWrapper wrapper)
    {
        ArgumentNullException.ThrowIfNull(wrapper);
        return new BackupEncryption(wrapper);
    }
}
