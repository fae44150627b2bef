using System.Security.Cryptography;
using System.Text;

namespace ShardForge.AspNetCore.DataProtection;

/// <summary>Encrypts a key ring so that each of a node's secrets decrypts it, and decides how it follows a rotation of those.</summary>
/// <remarks>
/// <code>
/// value | version 1 | count 1 | count boxes with the data key, one for each secret, the newest first | a box with the content |
/// box   | nonce 12 | AES-256-GCM ciphertext | tag 16 |
/// </code>
/// The key of a secret's box is derived from the secret with HKDF-SHA256. The content's box also authenticates all bytes before it.
/// <para>A copy replaces the boxes by those of its own secrets, with a new data key, unless it is behind: all its secrets have a box, but
/// the newest box is not one of them. A rotation from A to B goes like this, whatever the order of the restarts:</para>
/// <code>
/// stored A,    a copy with B and A reads:  stored B A     the copies that have only A can still read
/// stored B A,  a copy with A reads:        unchanged      it is behind, and must not take B away
/// stored B A,  a copy with B reads:        stored B       A decrypts nothing that is stored from now on
/// </code>
/// </remarks>
internal sealed class KeyRingEnvelope
{
    private const byte Version = 1;
    private const int PrefixBytes = 2, KeyBytes = 32, NonceBytes = 12, TagBytes = 16, KeyBoxBytes = NonceBytes + KeyBytes + TagBytes;

    private readonly byte[] _header, _dataKey;

    private KeyRingEnvelope(byte[] header, byte[] dataKey, byte[] content) => (_header, _dataKey, Content) = (header, dataKey, content);

    public byte[] Content { get; }

    /// <summary>Whether <see cref="Seal"/> encrypts for other secrets than the stored value has.</summary>
    public bool HasNewSecrets { get; private set; }

    public static KeyRingEnvelope Create(string[] secrets, byte[] content)
    {
        byte[] dataKey = RandomNumberGenerator.GetBytes(KeyBytes);
        return new([Version, (byte)secrets.Length, .. secrets.SelectMany(secret => Encrypt(KeyOf(secret), dataKey, []))], dataKey, content);
    }

    /// <returns>Null if none of the secrets decrypts the value.</returns>
    /// <exception cref="CryptographicException">The value is corrupt, or has a later format.</exception>
    public static KeyRingEnvelope? TryOpen(byte[] value, string[] secrets)
    {
        if (value is not [Version, var count, ..] || value.Length < PrefixBytes + (count * KeyBoxBytes) + NonceBytes + TagBytes)
            throw Unreadable();
        byte[] header = value[..(PrefixBytes + (count * KeyBoxBytes))];
        byte[][] boxes = [.. header[PrefixBytes..].Chunk(KeyBoxBytes)];
        byte[]? dataKey = null;
        int[] places = new int[secrets.Length];
        foreach ((int index, byte[] key) in secrets.Select(KeyOf).Index())
        {
            places[index] = Array.FindIndex(boxes, box => TryDecrypt(key, box, []) is not null);
            dataKey ??= places[index] < 0 ? null : TryDecrypt(key, boxes[places[index]], []);
        }

        if (dataKey is null)
            return null;
        byte[] content = TryDecrypt(dataKey, value.AsSpan(header.Length), header) ?? throw Unreadable();
        bool isBehind = Array.TrueForAll(places, static place => place > 0);
        if (isBehind || places.SequenceEqual(Enumerable.Range(0, count)))
            return new(header, dataKey, content);
        KeyRingEnvelope renewed = Create(secrets, content);
        renewed.HasNewSecrets = true;
        return renewed;
    }

    public byte[] Seal(byte[] content) => [.. _header, .. Encrypt(_dataKey, content, _header)];

    private static CryptographicException Unreadable() => new("The stored keys of Data Protection are corrupt, or a later version of "
        + "ShardForge has written them. Nothing was changed. Restore the keys that begin with 'dataprotection/' from a backup.");

    private static byte[] KeyOf(string secret) => HKDF.DeriveKey(
        HashAlgorithmName.SHA256, Encoding.UTF8.GetBytes(secret), KeyBytes, salt: null, "ShardForge Data Protection key ring"u8.ToArray());

    private static byte[] Encrypt(byte[] key, byte[] plain, ReadOnlySpan<byte> associated)
    {
        byte[] box = new byte[NonceBytes + plain.Length + TagBytes];
        RandomNumberGenerator.Fill(box.AsSpan(..NonceBytes));
        using AesGcm cipher = new(key, TagBytes);
        cipher.Encrypt(box.AsSpan(..NonceBytes), plain, box.AsSpan(NonceBytes..^TagBytes), box.AsSpan(^TagBytes..), associated);
        return box;
    }

    private static byte[]? TryDecrypt(byte[] key, ReadOnlySpan<byte> box, ReadOnlySpan<byte> associated)
    {
        byte[] plain = new byte[box.Length - NonceBytes - TagBytes];
        using AesGcm cipher = new(key, TagBytes);
        try
        {
            cipher.Decrypt(box[..NonceBytes], box[NonceBytes..^TagBytes], box[^TagBytes..], plain, associated);
            return plain;
        }
        catch (AuthenticationTagMismatchException)
        {
            return null;
        }
    }
}
