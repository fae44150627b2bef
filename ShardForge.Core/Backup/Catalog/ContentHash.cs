using System.Buffers.Binary;
using System.Globalization;
using System.IO.Hashing;

namespace ShardForge.Backup.Catalog;

/// <summary>
/// An order-independent hash of keys and values, for comparing restored data with the backup regardless of the shard layout.
/// </summary>
/// <remarks>
/// The hash is the sum, modulo 2^128, of XxHash128 over | key length 4 | key | expiry 8 | value |. It detects accidents, not tampering.
/// </remarks>
internal sealed class ContentHash
{
    private const int NumbersBytes = sizeof(int) + sizeof(ulong);

    private UInt128 _sum;
    private byte[] _row = new byte[512];

    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Timestamp expiry)
    {
        int bytes = NumbersBytes + key.Length + value.Length;
        if (_row.Length < bytes)
            _row = new byte[2 * bytes];
        Span<byte> row = _row.AsSpan(0, bytes);
        BinaryPrimitives.WriteInt32LittleEndian(row, key.Length);
        key.CopyTo(row[sizeof(int)..]);
        BinaryPrimitives.WriteUInt64LittleEndian(row[(sizeof(int) + key.Length)..], expiry.Value);
        value.CopyTo(row[(NumbersBytes + key.Length)..]);
        _sum += XxHash128.HashToUInt128(row);
    }

    /// <summary>Adds the rows of another hash, as <see cref="ToString"/> writes it.</summary>
    public void Add(string other) => _sum += UInt128.Parse(other, NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    public override string ToString() => _sum.ToString("x32", CultureInfo.InvariantCulture);
}
