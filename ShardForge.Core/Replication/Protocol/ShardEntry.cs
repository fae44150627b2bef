using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Upkeep;

namespace ShardForge.Replication.Protocol;

/// <summary>The kinds of command in a shard's log entry. The numbers are stored and must never change.</summary>
internal enum ShardCommandKind : byte
{
    None = 0,

    /// <summary>A storage batch of versions.</summary>
    Writes = 1,

    /// <summary>A storage batch that also puts or deletes locks.</summary>
    WritesWithLocks = 2,

    /// <summary>Raises the history limit (R28). The payload is the timestamp (8 bytes).</summary>
    HistoryLimit = 3,

    /// <summary>
    /// Moves slots to a new shard (R40). The payload is a <see cref="SplitSpec"/>, and the command is alone in its entry.
    /// </summary>
    Split = 4,

    /// <summary>
    /// Raises the history limit as far as the holds allow (R54). The payload is the number of their list, the history limit and the
    /// tombstone limit (8 bytes each). Requires the feature level for holds.
    /// </summary>
    HeldLimit = 5,
}

/// <summary>
/// The format of a shard's Raft log entry: the engine writes that the leader computed, which every replica applies unconditionally.
/// </summary>
/// <remarks><code>
/// entry   | version 1 | reserved 1 | shard epoch 8 | closed timestamp 8 | command | command | ...
/// command | kind 1 | payload length varint | payload |                                           little-endian
///   shard epoch       the epoch under which the commands were evaluated (R11)
///   closed timestamp  no later entry has a new write at or below it (R13)
/// </code>
/// An unknown version, reserved byte or kind is refused, never skipped (R42): the replica stops with an error, because skipping would make
/// it diverge from the others. The enclosing log record or frame carries the checksum. This is format version 1.
/// </remarks>
internal static class ShardEntry
{
    public const int HeaderBytes = 18;

    public const int HeldLimitBytes = 24;

    private const byte Version = 1;

    /// <summary>The largest size of a command's kind and length.</summary>
    public const int CommandHeaderBytesMax = 1 + Varint.Bytes32Max;

    public static void WriteHeader(Span<byte> target, Epoch epoch, Timestamp closed)
    {
        target[0] = Version;
        target[1] = 0;
        BinaryPrimitives.WriteUInt64LittleEndian(target[2..], epoch.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[10..], closed.Value);
    }

    /// <summary>Whether an entry can be parsed and has the expected header. The encoder asserts this.</summary>
    public static bool IsValid(ReadOnlySpan<byte> entry, Epoch epoch, Timestamp closed)
    {
        ShardEntryReader reader = new(entry);
        while (reader.MoveNext())
        {
        }

        return reader.Epoch == epoch && reader.Closed == closed;
    }

    /// <returns>Bytes written.</returns>
    public static int WriteCommandHeader(Span<byte> target, ShardCommandKind kind, int payloadBytes)
    {
        target[0] = (byte)kind;
        return 1 + Varint.Write(target[1..], (uint)payloadBytes);
    }

    /// <returns>Bytes written.</returns>
    public static int WriteLimit(Span<byte> target, Timestamp limit, HeldHistory held)
    {
        int at = WriteCommandHeader(target, ShardCommandKind.HeldLimit, HeldLimitBytes);
        BinaryPrimitives.WriteUInt64LittleEndian(target[at..], held.Number);
        BinaryPrimitives.WriteUInt64LittleEndian(target[(at + 8)..], limit.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[(at + 16)..], held.TombstoneLimit.Value);
        return at + HeldLimitBytes;
    }

    /// <returns>Bytes written.</returns>
    public static int WriteLimit(Span<byte> target, Timestamp limit)
    {
        int at = WriteCommandHeader(target, ShardCommandKind.HistoryLimit, sizeof(ulong));
        BinaryPrimitives.WriteUInt64LittleEndian(target[at..], limit.Value);
        return at + sizeof(ulong);
    }
}

/// <summary>
/// Iterates over the commands of a log entry. An entry from a newer build throws <see cref="ConfigurationException"/>, and a corrupt one
/// throws <see cref="InvalidDataException"/>.
/// </summary>
internal ref struct ShardEntryReader
{
    private ReadOnlySpan<byte> _rest;

    public ShardEntryReader(ReadOnlySpan<byte> entry)
    {
        if (entry.Length < ShardEntry.HeaderBytes)
            throw new InvalidDataException($"A shard entry has only {entry.Length} bytes; its header needs {ShardEntry.HeaderBytes}.");
        if (entry[0] != 1 || entry[1] != 0)
            throw new ConfigurationException(
                "Version", $"A shard entry has version {entry[0]}.{entry[1]}, this build applies version 1.0. A newer build wrote it: run "
                + "that one. Nothing was skipped.");
        Epoch = new(BinaryPrimitives.ReadUInt64LittleEndian(entry[2..]));
        Closed = new(BinaryPrimitives.ReadUInt64LittleEndian(entry[10..]));
        _rest = entry[ShardEntry.HeaderBytes..];
    }

    public Epoch Epoch { get; }

    public Timestamp Closed { get; }

    public ShardCommandKind Kind { get; private set; }

    public ReadOnlySpan<byte> Payload { get; private set; }

    public bool MoveNext()
    {
        if (_rest.IsEmpty)
            return false;
        Kind = (ShardCommandKind)_rest[0];
        if (Kind is < ShardCommandKind.Writes or > ShardCommandKind.HeldLimit)
            throw new ConfigurationException(
                "Version", $"A shard command has kind {_rest[0]}, this build applies kinds 1 to 5. A newer build wrote it: run that one. "
                + "Nothing was skipped.");
        if (!Varint.TryRead(_rest[1..], out uint payloadBytes, out int lengthBytes) || payloadBytes > _rest.Length - 1 - lengthBytes)
            throw new InvalidDataException("A shard entry ends inside a command.");
        Payload = _rest.Slice(1 + lengthBytes, (int)payloadBytes);
        _rest = _rest[(1 + lengthBytes + (int)payloadBytes)..];
        if (Kind == ShardCommandKind.HistoryLimit && Payload.Length != sizeof(ulong))
            throw new InvalidDataException($"A history limit command has an invalid length of {Payload.Length} bytes.");
        if (Kind == ShardCommandKind.HeldLimit && Payload.Length != ShardEntry.HeldLimitBytes)
            throw new InvalidDataException($"A history limit command with holds has an invalid length of {Payload.Length} bytes.");
        return true;
    }

    public readonly Timestamp ReadTimestamp() => new(BinaryPrimitives.ReadUInt64LittleEndian(Payload));

    /// <summary>Decodes the payload of a <see cref="ShardCommandKind.HeldLimit"/> command.</summary>
    public readonly HeldHistory ReadHeld(out Timestamp limit)
    {
        limit = new(BinaryPrimitives.ReadUInt64LittleEndian(Payload[8..]));
        return new(BinaryPrimitives.ReadUInt64LittleEndian(Payload), new(BinaryPrimitives.ReadUInt64LittleEndian(Payload[16..])));
    }
}
