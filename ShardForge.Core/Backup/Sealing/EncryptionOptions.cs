using ShardForge.Backup.Sealing;

namespace ShardForge.Backup;

/// <summary>The key that encrypts a node's files and cold objects (encryption at rest, with AES-256-GCM).</summary>
/// <remarks>
/// Set either <see cref="Passphrase"/> or <see cref="KeyWrapper"/>. That key wraps the node's random data keys, and the node cannot start
/// without it. Each node may have its own. Data from before the first start with a key is encrypted by a purge.
/// </remarks>
/// <example><code>
/// Encryption = new EncryptionOptions { Passphrase = configuration["DataPassphrase"] }
/// </code></example>
public sealed record EncryptionOptions
{
    /// <summary>
    /// Any non-empty text. Choose a long one, because anyone who has the files can guess offline. A placeholder such as
    /// <c>${PASSPHRASE}</c> is refused, unless the directory is already encrypted with it.
    /// </summary>
    public string? Passphrase { get; init; }

    /// <summary>A key of your key management service (KMS). It is called only when the node starts, and when a purge begins.</summary>
    public IKeyWrapper? KeyWrapper { get; init; }

    /// <summary>Passphrases that the node may have used before. After one start, it needs only the present key. Empty by default.</summary>
    public IReadOnlyList<string> EarlierPassphrases { get; init; } = [];

    /// <summary>Keys that the node may have used before. After one start, it needs only the present key. Empty by default.</summary>
    public IReadOnlyList<IKeyWrapper> EarlierKeyWrappers { get; init; } = [];

    /// <summary>The options as text, without the passphrases.</summary>
    public override string ToString() => $"{nameof(EncryptionOptions)} {{ {KeyWrapper?.KeyName ?? "passphrase"} }}";

    /// <summary>Describes what is wrong with the options, or returns null.</summary>
    internal string? FindError() =>
        Passphrase is null == KeyWrapper is null ? "needs either Passphrase or KeyWrapper"
        : Passphrase is "" ? "has an empty Passphrase"
        : EarlierPassphrases?.Any(string.IsNullOrEmpty) != false ? "has an empty entry in EarlierPassphrases"
        : EarlierKeyWrappers?.Any(static wrapper => wrapper is null) != false ? "has null in EarlierKeyWrappers"
        : EarlierKeyWrappers.Append(KeyWrapper).Any(static wrapper => wrapper is { KeyName: null or "" }) ? "has a key without a KeyName"
        : null;

    /// <summary>Returns the present key, followed by the earlier ones.</summary>
    internal IKeyWrapper[] CreateWrappers() =>
    [
        KeyWrapper ?? new PassphraseWrapper(Passphrase!), .. EarlierKeyWrappers,
        .. EarlierPassphrases.Select(static passphrase => new PassphraseWrapper(passphrase)),
    ];
}
