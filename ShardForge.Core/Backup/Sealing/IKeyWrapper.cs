namespace ShardForge.Backup;

/// <summary>
/// Wraps (encrypts) the random data key of a backup or a node with a key that is kept elsewhere, such as in a key management service (KMS)
/// or a hardware security module.
/// </summary>
public interface IKeyWrapper
{
    /// <summary>
    /// The name of the wrapping key. It is stored unencrypted with the backup, so that whoever restores it knows which key is needed.
    /// </summary>
    string KeyName { get; }

    /// <summary>Encrypts a 32-byte data key, and returns the bytes to store with the backup.</summary>
    ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Decrypts a wrapped data key, and returns its 32 bytes.</summary>
    /// <exception cref="System.Security.Cryptography.CryptographicException">The data key was wrapped with another key.</exception>
    ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default);
}
