using System.Buffers.Binary;
using System.Security.Cryptography;

namespace ShardForge.Common;

/// <summary>The format of an encrypted (sealed) file.</summary>
/// <remarks><code>
/// file   | header 4,096 | page 2,048 | page 2,048 | ... |                   the last page may be shorter
/// header | magic 8 | version 4 | data key id 8 | salt 16 | crc 4 | zeros |  little-endian; crc: CRC-32C of the other fields
/// page   | random nonce 12 | data 2,016 | page number 4 | tag 16 |          AES-256-GCM of the data and the number
/// </code>
/// The file's key is derived from the data key and the header, so no page opens under a header that was changed. The checksum needs no
/// key, and so tells a torn header from one that names an unknown key. Magic, version and crc have the same offsets in every version. The
/// only format version is 1. A page is half a block of the device, because a point read has to decrypt all of a page. Its number is
/// encrypted with the data, because associated data would add a tenth to the time of each call.
/// </remarks>
internal static class SealedLayout
{
    public const int PageBytes = 2048, NonceBytes = 12, NumberBytes = 4, TagBytes = 16;

    public const int Overhead = NonceBytes + NumberBytes + TagBytes, DataBytes = PageBytes - Overhead;

    public const int HeaderBytes = 4096, HeaderUsedBytes = 40;

    /// <summary>The data in a 4 KiB block of the device, all of which a torn write may destroy (<see cref="IFile.PageBytes"/>).</summary>
    public const int BlockDataBytes = 2 * DataBytes;

    private const int Version = 1, VersionAt = 8, KeyAt = 12, SaltAt = 20, CrcAt = 36;

    private static ReadOnlySpan<byte> Magic => [0x89, (byte)'S', (byte)'F', (byte)'S', (byte)'E', (byte)'A', (byte)'L', 0x0A];

    /// <summary>The offset in the stored file at which a page of data begins.</summary>
    public static long OffsetOfPage(long page) => HeaderBytes + (page * PageBytes);

    /// <summary>The stored length of a file with this much data.</summary>
    public static long StoredLength(long bytes) =>
        OffsetOfPage(bytes / DataBytes) + (bytes % DataBytes is > 0 and long rest ? rest + Overhead : 0);

    /// <summary>The length of the data in a file with this stored length.</summary>
    public static long DataLength(long storedBytes) => storedBytes <= HeaderBytes ? 0
        : ((storedBytes - HeaderBytes) / PageBytes * DataBytes) + Math.Max(0, (storedBytes % PageBytes) - Overhead);

    /// <summary>The whole stored pages that hold a range of the data.</summary>
    public static (long Offset, long End) StoredRange(long offset, long end) =>
        (OffsetOfPage(offset / DataBytes), OffsetOfPage((end + DataBytes - 1) / DataBytes));

    /// <summary>Builds a header with a new salt.</summary>
    public static byte[] NewHeader(ulong keyId)
    {
        byte[] header = new byte[HeaderBytes];
        Magic.CopyTo(header);
        BinaryPrimitives.WriteInt32LittleEndian(header.AsSpan(VersionAt), Version);
        BinaryPrimitives.WriteUInt64LittleEndian(header.AsSpan(KeyAt), keyId);
        RandomNumberGenerator.Fill(header.AsSpan(SaltAt..CrcAt));
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(CrcAt), Crc32C.Compute(header.AsSpan(0, CrcAt)));
        return header;
    }

    /// <summary>Finds out from its first bytes what a stored file is.</summary>
    /// <param name="stored">The file.</param>
    /// <param name="header">Receives the header, and has <see cref="HeaderUsedBytes"/> bytes.</param>
    /// <param name="keyId">The data key of a sealed file.</param>
    /// <exception cref="ConfigurationException">The file has a newer format.</exception>
    public static StoredKind ReadHeader(IFile stored, Span<byte> header, out ulong keyId)
    {
        keyId = 0;

        // The stub of a plain SSTable may have only a few of its first bytes.
        ReadOnlySpan<byte> magic = header[..stored.Read(header[..VersionAt], 0)];
        if (!magic.SequenceEqual(Magic))
        {
            // The magic numbers of all files that a node keeps begin with "SDF_", "SF" or "SH" and more capital letters.
            return magic.IsEmpty ? StoredKind.Unreadable
                : magic is [(byte)'S', _, _, _, _, _, _, _] && !magic[..6].ContainsAnyExceptInRange((byte)'A', (byte)'_') ? StoredKind.Plain
                : StoredKind.Unknown;
        }

        if (stored.Read(header, 0) < HeaderUsedBytes
            || BinaryPrimitives.ReadUInt32LittleEndian(header[CrcAt..]) != Crc32C.Compute(header[..CrcAt]))
            return StoredKind.Unreadable;
        if (BinaryPrimitives.ReadInt32LittleEndian(header[VersionAt..]) is var version and not Version)
        {
            throw new ConfigurationException(
                "DataDirectory", $"{stored.Path} has encryption format {version}; this build reads {Version}. Nothing was changed.");
        }

        keyId = BinaryPrimitives.ReadUInt64LittleEndian(header[KeyAt..]);
        return StoredKind.Sealed;
    }
}
