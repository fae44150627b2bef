using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Manifest;

/// <summary>The format of the manifest, an append-only log of changes (edits) to the set of SSTables.</summary>
/// <remarks>
/// <code>
/// manifest | header 32 | record | record | ...                                          little-endian
/// header   | magic 8 | format version 4 | zero 4 | manifest number 8 | zero 4 | CRC-32C 4 of the preceding 28 bytes |
/// record   | payload bytes 4 | CRC-32C 4 | kind 1 | promised offset 8 | payload |
///   CRC      seeded with manifest number and offset; over length, kind, promise, payload
///   kind     1 edit, 2 promise (its payload is ignored)
///   promised offset  a durability watermark: the file was fsynced up to that offset when the record was written
/// </code>
/// An edit is committed when its fsync completes. A promise record, a durability watermark that says so, is then appended without an fsync.
/// <para><b>Torn tail or corruption.</b> Reading stops at the first invalid record. If a later valid record promises an offset beyond that
/// point, durable data has been lost, which is corruption. Otherwise the invalid bytes are a torn write that was never fsynced, and are
/// truncated.</para>
/// <para><b>Encryption.</b> Each edit is preceded by a promise record with a payload of zeros, so that it ends with a page (R261).</para>
/// Versions of the format: 1 (this one).
/// </remarks>
internal static class ManifestFormat
{
    public const ulong Magic = 0x314E414D5F464453;    // "SDF_MAN1"
    public const uint Version = 1;
    public const int HeaderBytes = 32, RecordHeaderBytes = 17;
    private const int CrcAt = 4, KindAt = 8, PromiseAt = 9;

    public static string FileName(ulong number) => $"MANIFEST-{number:D6}";

    public static byte[] Header(ulong number) => Header(Magic, Version, number);

    /// <summary>Builds the header, whose layout a write-ahead log and CURRENT share.</summary>
    public static byte[] Header(ulong magic, uint version, ulong number)
    {
        byte[] header = new byte[HeaderBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(header, magic);
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(8), version);
        BinaryPrimitives.WriteUInt64LittleEndian(header.AsSpan(16), number);
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(28), Crc32C.Compute(header.AsSpan(0, 28)));
        return header;
    }

    public static void CheckHeader(string path, ulong number, ReadOnlySpan<byte> file)
    {
        if (file.Length < HeaderBytes)
            throw new CorruptionException(path, 0, $"{file.Length:N0} bytes are too short for a manifest.");
        if (BinaryPrimitives.ReadUInt64LittleEndian(file) != Magic)
            throw new CorruptionException(path, 0, $"invalid manifest magic number {Convert.ToHexStringLower(file[..8])}.");
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(file[28..]), computed = Crc32C.Compute(file[..28]);
        if (stored != computed)
            throw new CorruptionException(path, 0, $"CRC-32C of the header stored {stored:x8}, computed {computed:x8}.");
        uint version = BinaryPrimitives.ReadUInt32LittleEndian(file[8..]);
        if (version != Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has manifest format {version}; this version of the library reads {Version}. Nothing was "
                + "changed.");
        if (BinaryPrimitives.ReadUInt64LittleEndian(file[16..]) != number)
            throw new CorruptionException(path, 0, $"the header names manifest {BinaryPrimitives.ReadUInt64LittleEndian(file[16..])}.");
    }

    public static byte[] Record(ulong manifest, long offset, ManifestRecordKind kind, long promise, ReadOnlySpan<byte> payload)
    {
        Invariant.Check(promise >= 0 && promise <= offset);      // TryReadRecord checks the same
        byte[] record = new byte[RecordHeaderBytes + payload.Length];
        BinaryPrimitives.WriteInt32LittleEndian(record, payload.Length);
        record[KindAt] = (byte)kind;
        BinaryPrimitives.WriteInt64LittleEndian(record.AsSpan(PromiseAt), promise);
        payload.CopyTo(record.AsSpan(RecordHeaderBytes));
        BinaryPrimitives.WriteUInt32LittleEndian(record.AsSpan(CrcAt), Checksum(manifest, offset, record));
        return record;
    }

    /// <summary>Reads the record at an offset. Returns false if there is no valid record there.</summary>
    public static bool TryReadRecord(
        ReadOnlySpan<byte> file, ulong manifest, long offset, out ManifestRecordKind kind, out long promise, out ReadOnlySpan<byte> payload)
    {
        kind = default;
        promise = 0;
        payload = default;
        ReadOnlySpan<byte> rest = file[(int)offset..];
        if (rest.Length < RecordHeaderBytes)
            return false;
        int payloadBytes = BinaryPrimitives.ReadInt32LittleEndian(rest);
        if (payloadBytes < 0 || payloadBytes > rest.Length - RecordHeaderBytes || rest[KindAt] is not (1 or 2))
            return false;
        rest = rest[..(RecordHeaderBytes + payloadBytes)];
        promise = BinaryPrimitives.ReadInt64LittleEndian(rest[PromiseAt..]);
        if (promise < 0 || promise > offset || BinaryPrimitives.ReadUInt32LittleEndian(rest[CrcAt..]) != Checksum(manifest, offset, rest))
            return false;
        kind = (ManifestRecordKind)rest[KindAt];
        payload = rest[RecordHeaderBytes..];
        return true;
    }

    private static uint Checksum(ulong manifest, long offset, ReadOnlySpan<byte> record)
    {
        uint crc = Crc32C.Append(Crc32C.Append(0, manifest), (ulong)offset);
        return Crc32C.Append(Crc32C.Append(crc, record[..CrcAt]), record[KindAt..]);
    }
}

/// <summary>The kind of a manifest record. The numeric values are stored on disk.</summary>
internal enum ManifestRecordKind : byte
{
    Edit = 1,
    Promise = 2,
}
