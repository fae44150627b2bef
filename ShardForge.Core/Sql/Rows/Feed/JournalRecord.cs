using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.InteropServices;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>What a <see cref="JournalRecord"/> tells. The numbers are stored.</summary>
internal enum JournalAction
{
    Insert = 1,
    Update = 2,
    Delete = 3,
    Message = 4,
}

/// <summary>One step of a transaction: a change of a row in a published table, or a logical message.</summary>
/// <remarks><code>
/// record    | length of the rest 4, big-endian | action and flags 1 | Key | New | OldKey | Old |
/// part      | length, or -1 for null, as an integer of a key | bytes |
/// </code></remarks>
/// <param name="Action">What has happened.</param>
/// <param name="Key">The row's key after the change, or the prefix of a message.</param>
/// <param name="New">The new row with its large values in place, unless an update has kept them, or the content of a message. It is null
/// for a delete, and if the commit has stored this very row.</param>
internal readonly record struct JournalRecord(JournalAction Action, byte[] Key, byte[]? New)
{
    private const int ActionMask = 0x0F, FirstOfKeyFlag = 0x10, FirstOfOldKeyFlag = 0x20, OverheadBytes = 16;

    /// <summary>The key that an update has taken the row from, or null. For a message, the position that its function returned.</summary>
    public byte[]? OldKey { get; init; }

    /// <summary>The old row, or null if its key identifies it.</summary>
    public byte[]? Old { get; init; }

    /// <summary>Whether the transaction had not written <see cref="Key"/> before.</summary>
    public bool IsFirstOfKey { get; init; }

    /// <summary>Whether the transaction had not written <see cref="OldKey"/> before.</summary>
    public bool IsFirstOfOldKey { get; init; }

    /// <summary>An estimate of the stored size.</summary>
    public long Bytes => (long)OverheadBytes + Key.Length + (New?.Length ?? 0) + (OldKey?.Length ?? 0) + (Old?.Length ?? 0);

    /// <summary>Reads the record at the start of some bytes, unless they end before it does.</summary>
    public static bool TryRead(ref ReadOnlySpan<byte> bytes, out JournalRecord record)
    {
        record = default;
        if (!BinaryPrimitives.TryReadInt32BigEndian(bytes, out int length) || bytes.Length - sizeof(int) < length)
            return false;
        byte head = bytes[sizeof(int)];
        bytes = bytes[(sizeof(int) + 1)..];
        record = new((JournalAction)(head & ActionMask), ReadPart(ref bytes)!, ReadPart(ref bytes))
        {
            OldKey = ReadPart(ref bytes),
            Old = ReadPart(ref bytes),
            IsFirstOfKey = (head & FirstOfKeyFlag) != 0,
            IsFirstOfOldKey = (head & FirstOfOldKeyFlag) != 0,
        };
        return true;
    }

    public void Write(ArrayBufferWriter<byte> bytes)
    {
        int start = bytes.WrittenCount;
        bytes.Write<byte>(
            [0, 0, 0, 0, (byte)((int)Action | (IsFirstOfKey ? FirstOfKeyFlag : 0) | (IsFirstOfOldKey ? FirstOfOldKeyFlag : 0))]);
        foreach (byte[]? part in (ReadOnlySpan<byte[]?>)[Key, New, OldKey, Old])
        {
            KeyEncoding.AppendInteger(bytes, part?.Length ?? -1);
            bytes.Write(part);
        }

        Span<byte> record = MemoryMarshal.AsMemory(bytes.WrittenMemory).Span[start..];
        BinaryPrimitives.WriteInt32BigEndian(record, record.Length - sizeof(int));
    }

    private static byte[]? ReadPart(ref ReadOnlySpan<byte> bytes)
    {
        int length = (int)KeyEncoding.ReadInteger(ref bytes);
        byte[]? part = length < 0 ? null : bytes[..length].ToArray();
        bytes = bytes[Math.Max(length, 0)..];
        return part;
    }
}
