using ShardForge.Network;

namespace ShardForge.Backup;

/// <summary>
/// A store for scheduled backups, as one node reaches it. The cluster knows only the store's name, so credentials and keys stay in the
/// nodes' configuration.
/// </summary>
/// <remarks>A name must mean the same place and the same key on every node, because any of them may make the next backup.</remarks>
/// <example>
/// <code>
/// BackupStores = new Dictionary&lt;string, BackupStoreOptions&gt; { ["nas"] = new() { Folder = "/mnt/backup", Passphrase = passphrase } }
/// </code>
/// </example>
public sealed record BackupStoreOptions
{
    /// <summary>The full path of a folder, which in a cluster is a network share. Give this or <see cref="Store"/>.</summary>
    public string? Folder { get; init; }

    /// <summary>Any other store, such as S3 or Azure Blob Storage. The node does not dispose of it.</summary>
    public IObjectStore? Store { get; init; }

    /// <summary>
    /// The address of <see cref="Store"/>, such as <c>s3://bucket/prefix</c> or <c>azure://container/prefix</c>, for a settings file.
    /// <c>shardforge serve</c> opens it, and an application calls <c>OpenBackupStores</c> on its configuration.
    /// </summary>
    public string? Address { get; init; }

    /// <summary>The passphrase that encrypts the backups. An encrypted node needs it, or one of the next two settings.</summary>
    public string? Passphrase { get; init; }

    /// <summary>The encryption, for a key from a key management service. It cannot be combined with <see cref="Passphrase"/>.</summary>
    public BackupEncryption? Encryption { get; init; }

    /// <summary>Whether an encrypted node may write plain backups and archives to this store. Default false.</summary>
    public bool Unencrypted { get; init; }

    /// <summary>The options as text, without the passphrase.</summary>
    public override string ToString() => $"{nameof(BackupStoreOptions)} {{ {Folder ?? Store?.GetType().Name} }}";

    /// <summary>Describes what is wrong with the options, or returns null.</summary>
    internal string? FindError(bool isNodeEncrypted) =>
        Address is not null && Folder is not null ? "has both Folder and Address"
        : Address is not null && Store is null ? "has an Address that was not opened: call OpenBackupStores on the configuration"
        : Folder is null == Store is null ? "needs either Folder or Store"
        : Folder is not null && !Path.IsPathFullyQualified(Folder) ? $"has the folder '{Folder}', which is not a full path"
        : Passphrase is not null && Encryption is not null ? "has both Passphrase and Encryption"
        : Passphrase is "" ? "has an empty Passphrase"
        : SecretStrength.IsPlaceholder(Passphrase) || Encryption?.IsPlaceholder == true
            ? $"has a passphrase that {SecretStrength.PlaceholderFault}. Give it a new one, and after the start run `shardforge backup now "
                + "--full`. The older backups still restore with the old one"
        : Passphrase is not null || Encryption is not null ? (Unencrypted ? "has a key, and Unencrypted too" : null)
        : isNodeEncrypted && !Unencrypted ? "would get the data of this encrypted node as plain text. Give it a Passphrase, and after the "
            + "start run `shardforge backup now`, which an archive needs to continue. Or set its Unencrypted to true" : null;
}
