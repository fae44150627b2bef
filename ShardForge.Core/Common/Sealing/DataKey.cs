using System.Buffers.Binary;
using System.Security.Cryptography;

namespace ShardForge.Common;

/// <summary>A random key of one node, from which a separate key is derived for each file. Immutable.</summary>
internal sealed class DataKey
{
    public const int Bytes = 32;

    private readonly byte[] _secret;

    public DataKey(byte[] secret)
    {
        _secret = secret;
        Id = BinaryPrimitives.ReadUInt64LittleEndian(Derive("id"u8));
    }

    /// <summary>
    /// The name of the key in headers. It is derived from the key, and so shows whether unwrapping has given the right one.
    /// </summary>
    public ulong Id { get; }

    public ReadOnlyMemory<byte> Secret => _secret;

    public static DataKey New() => new(RandomNumberGenerator.GetBytes(Bytes));

    public static string NameOf(ulong id) => $"{id:x16}";

    /// <summary>Derives a key with HKDF-SHA-256. A file's key is derived from its whole header, which includes a random salt.</summary>
    public byte[] Derive(ReadOnlySpan<byte> purpose)
    {
        byte[] derived = new byte[Bytes];
        HKDF.DeriveKey(HashAlgorithmName.SHA256, _secret, derived, salt: [], purpose);
        return derived;
    }
}
