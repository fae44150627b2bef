using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text;

namespace ShardForge.Backup.Sealing;

/// <summary>Wraps a data key with a key that is derived from a passphrase.</summary>
/// <remarks><code>
/// wrapped | version 1 | rounds 4 | salt 16 | nonce 12 | key 32, encrypted | tag 16 |       little-endian
///   PBKDF2 with HMAC-SHA-256 over the passphrase (UTF-8, normalised to form C) gives the wrapping key
/// </code>
/// The derivation is deliberately slow (0.1 s or more), so all keys that one instance wraps share a salt, and derived keys are cached. The
/// only format version is 1.
/// </remarks>
internal sealed class PassphraseWrapper(string passphrase) : IKeyWrapper
{
    private const byte Version = 1;
    private const int SaltBytes = 16, NonceBytes = 12, TagBytes = 16, HeaderBytes = 1 + 4 + SaltBytes, WrappedBytes = HeaderBytes
        + NonceBytes + BackupKey.Bytes + TagBytes;

    // The rounds follow OWASP's advice for PBKDF2 with HMAC-SHA-256. The upper bound keeps a forged header from stalling a restore.
    private const int Rounds = 600_000, RoundsMax = 10_000_000;

    private readonly byte[] _bytes = Encoding.UTF8.GetBytes(passphrase.Normalize(NormalizationForm.FormC));
    private readonly byte[] _salt = RandomNumberGenerator.GetBytes(SaltBytes);
    private readonly ConcurrentDictionary<string, byte[]> _derived = new(StringComparer.Ordinal);

    public string Passphrase { get; } = passphrase;

    public string KeyName => "passphrase";

    public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        byte[] wrapped = new byte[WrappedBytes];
        wrapped[0] = Version;
        BinaryPrimitives.WriteInt32LittleEndian(wrapped.AsSpan(1), Rounds);
        _salt.CopyTo(wrapped, 5);
        Span<byte> rest = wrapped.AsSpan(HeaderBytes), nonce = rest[..NonceBytes], encrypted = rest.Slice(NonceBytes, BackupKey.Bytes), tag = rest[^TagBytes..];
        RandomNumberGenerator.Fill(nonce);
        using AesGcm cipher = new(Derive(wrapped.AsSpan(0, HeaderBytes)), TagBytes);
        cipher.Encrypt(nonce, key.Span, encrypted, tag, wrapped.AsSpan(0, HeaderBytes));
        return new(wrapped);
    }

    public ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default)
    {
        ReadOnlySpan<byte> all = wrapped.Span;
        if (all.Length != WrappedBytes || all[0] != Version || BinaryPrimitives.ReadInt32LittleEndian(all[1..]) is < 1 or > RoundsMax)
            throw new CryptographicException($"A wrapped key of {all.Length} bytes was not made from a passphrase by this build.");
        ReadOnlySpan<byte> rest = all[HeaderBytes..];
        byte[] key = new byte[BackupKey.Bytes];
        using AesGcm cipher = new(Derive(all[..HeaderBytes]), TagBytes);
        cipher.Decrypt(rest[..NonceBytes], rest.Slice(NonceBytes, BackupKey.Bytes), rest[^TagBytes..], key, all[..HeaderBytes]);
        return new(key);
    }

    private byte[] Derive(ReadOnlySpan<byte> header)
    {
        string by = Convert.ToHexString(header);
        if (_derived.TryGetValue(by, out byte[]? key))
            return key;
        key = Rfc2898DeriveBytes.Pbkdf2(
            _bytes, header[5..], BinaryPrimitives.ReadInt32LittleEndian(header[1..]), HashAlgorithmName.SHA256, BackupKey.Bytes);
        return _derived.GetOrAdd(by, key);
    }
}
