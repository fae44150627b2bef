using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Wal;

/// <summary>
/// The format of a write-ahead log (WAL) file. A file holds batches of one memtable, and a memtable may span several files.
/// </summary>
/// <remarks>
/// <code>
/// log    | header 32 | record | record | ... | zeros, stale records of a recycled file, or end of file |                     little-endian
/// header | magic 8 | format version 4 | zero 4 | log number 8 | zero 4 | CRC-32C 4 of the preceding 28 bytes |
/// record | payload bytes 4 | CRC-32C 4 | sequence &lt;&lt; 8 | kind 8 | promised offset 8 | payload | zeros to a multiple of 8 |
///   CRC      covers all but itself and the padding. Its seed is the log number and offset, so a stale or misplaced record fails it
///   kind     1 batch (payload: <see cref="StorageBatch"/>; its operations get sequence, sequence + 1, ...), 2 promise (no payload; sequence of the next batch)
///   promised offset  a durability watermark: this log was fsynced up to that offset when the record was written. An offset above 0
///            also means that all earlier logs were completely fsynced
/// </code>
/// When the log goes idle after an fsync, a promise record (a durability watermark, itself not fsynced) is appended, so that a later record
/// vouches for the last fsynced one too.
/// <para><b>Torn tail or corruption.</b> Reading a log stops at the first invalid record. The next log must continue with exactly the next
/// sequence number (a record cut short by a full disk leaves a fragment but no gap). Durable data has been lost, and corruption is
/// reported, in two cases: a later valid record of the same log promises an offset beyond that point, or the sequence numbers have a gap
/// and any record from there on promises anything. Otherwise the rest was never fsynced and is dropped, including later logs, so recovery
/// always yields a prefix of the writes. Corruption of fsynced bytes that no promise covered before the crash looks like a torn
/// tail.</para>
/// <para>Dropped records cannot reappear: recovery writes the surviving batches to SSTables, and that edit makes all these logs
/// obsolete.</para>
/// Versions of the format: 1 (this one).
/// </remarks>
internal static class WalFormat
{
    public const ulong Magic = 0x3147_4F4C_5F46_4453;    // "SDF_LOG1"
    public const uint Version = 1;
    public const int HeaderBytes = 32, RecordHeaderBytes = 24;
    private const int CrcAt = 4, SequenceAt = 8, PromiseAt = 16;

    public static string FileName(ulong number) => $"{number:D6}.log";

    public static byte[] Header(ulong number) => ManifestFormat.Header(Magic, Version, number);

    /// <summary>Returns false if the file has no valid header for this log number, as when it was never fsynced.</summary>
    public static bool TryReadHeader(string path, ReadOnlySpan<byte> file, ulong number)
    {
        if (file.Length < HeaderBytes || BinaryPrimitives.ReadUInt64LittleEndian(file) != Magic
            || BinaryPrimitives.ReadUInt32LittleEndian(file[28..]) != Crc32C.Compute(file[..28]))
            return false;
        uint version = BinaryPrimitives.ReadUInt32LittleEndian(file[8..]);
        if (version != Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has log format {version}; this version of the library reads {Version}. Nothing was changed.");
        return BinaryPrimitives.ReadUInt64LittleEndian(file[16..]) == number;
    }

    public static int RecordBytes(int payloadBytes) => checked((RecordHeaderBytes + payloadBytes + 7) & ~7);

    public static void WriteRecord(
        Span<byte> target, ulong log, long offset, WalRecordKind kind, ulong sequence, long promise, ReadOnlySpan<byte> payload)
    {
        // The reader makes the matching checks, in TryReadRecord and in recovery, which looks for records only at multiples of eight.
        Invariant.Check(offset % 8 == 0);
        Invariant.Check(promise >= 0 && promise <= offset);
        Invariant.Check(sequence <= EntryTrailer.SequenceMax);
        Invariant.Check((kind == WalRecordKind.Promise) == payload.IsEmpty);
        BinaryPrimitives.WriteInt32LittleEndian(target, payload.Length);
        BinaryPrimitives.WriteUInt64LittleEndian(target[SequenceAt..], (sequence << 8) | (byte)kind);
        BinaryPrimitives.WriteInt64LittleEndian(target[PromiseAt..], promise);
        payload.CopyTo(target[RecordHeaderBytes..]);
        target[(RecordHeaderBytes + payload.Length)..RecordBytes(payload.Length)].Clear();
        BinaryPrimitives.WriteUInt32LittleEndian(target[CrcAt..], Checksum(log, offset, target[..(RecordHeaderBytes + payload.Length)]));
    }

    /// <summary>Reads the record at an offset. Returns false if there is no valid record there.</summary>
    public static bool TryReadRecord(ReadOnlySpan<byte> file, ulong log, long offset, out LogRecord record)
    {
        record = default;
        if (offset < 0 || offset > file.Length - RecordHeaderBytes)
            return false;
        ReadOnlySpan<byte> rest = file[(int)offset..];
        int payloadBytes = BinaryPrimitives.ReadInt32LittleEndian(rest);
        ulong sequenceAndKind = BinaryPrimitives.ReadUInt64LittleEndian(rest[SequenceAt..]);
        long promise = BinaryPrimitives.ReadInt64LittleEndian(rest[PromiseAt..]);
        if (payloadBytes < 0 || payloadBytes > rest.Length - RecordHeaderBytes || (byte)sequenceAndKind is not (1 or 2) || promise < 0
            || promise > offset)
            return false;
        if (BinaryPrimitives.ReadUInt32LittleEndian(rest[CrcAt..]) != Checksum(log, offset, rest[..(RecordHeaderBytes + payloadBytes)]))
            return false;
        record = new LogRecord(
            (WalRecordKind)(byte)sequenceAndKind, sequenceAndKind >> 8, promise, rest.Slice(RecordHeaderBytes, payloadBytes));
        Invariant.Check((record.Kind == WalRecordKind.Promise) == record.Payload.IsEmpty);
        return true;
    }

    private static uint Checksum(ulong log, long offset, ReadOnlySpan<byte> record)
    {
        uint crc = Crc32C.Append(Crc32C.Append(0, log), (ulong)offset);
        return Crc32C.Append(Crc32C.Append(crc, record[..CrcAt]), record[SequenceAt..]);
    }
}

/// <summary>The kind of a log record. The numeric values are stored on disk.</summary>
internal enum WalRecordKind : byte
{
    Batch = 1,
    Promise = 2,
}

/// <summary>A decoded log record, which borrows the log's bytes.</summary>
internal readonly ref struct LogRecord(WalRecordKind kind, ulong sequence, long promise, ReadOnlySpan<byte> payload)
{
    public WalRecordKind Kind => kind;

    public ulong Sequence => sequence;

    public long Promise => promise;

    public ReadOnlySpan<byte> Payload { get; } = payload;
}
