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

    /// <summary>A TRUNCATE statement. See <see cref="JournaledTruncate"/>.</summary>
    Truncate = 5,

    /// <summary>The transaction's DDL has changed a row of the catalog. Its key is <c>Old</c>, and its value <c>New</c>.</summary>
    Catalog = 6,

    /// <summary>The publications that have a table for the records after this one. See <see cref="JournaledMembership"/>.</summary>
    Membership = 7,
}

/// <summary>The catalog with which a <see cref="JournalRecord"/> is decoded. The numbers are stored.</summary>
internal enum JournalCatalog
{
    /// <summary>The one after the commit. Version 0.6 has written only such records.</summary>
    Final = 0,

    /// <summary>The one before the commit, because the transaction had run no DDL yet.</summary>
    Earlier = 1,

    /// <summary>That one with the rows of the <see cref="JournalAction.Catalog"/> records so far. Only one transaction has any.</summary>
    Own = 2,
}

/// <summary>One step of a transaction: a change of a row in a published table, a truncate, DDL, or a logical message.</summary>
/// <remarks><code>
/// record    | length of the rest 4, big-endian | catalog, flags and action 1 | Key | New | OldKey | Old |
/// part      | length, or -1 for null, as an integer of a key | bytes |
/// </code>
/// A stream of version 0.6 ignores the catalog's two bits, and takes an unknown action for a change of a row. So the actions after
/// a message have <see cref="NoRow"/> as their key, with which it skips them.
/// </remarks>
/// <param name="Action">What has happened.</param>
/// <param name="Key">The row's key after the change, or the prefix of a message.</param>
/// <param name="New">The new row with its large values in place, unless an update has kept them, or the content of a message. It is null
/// for a delete, and if the commit has stored this very row.</param>
internal readonly record struct JournalRecord(JournalAction Action, byte[] Key, byte[]? New)
{
    private const int ActionMask = 0x0F, FirstOfKeyFlag = 0x10, FirstOfOldKeyFlag = 0x20, CatalogShift = 6, OverheadBytes = 16;

    /// <summary>A key in the journals' own table, which no publication has.</summary>
    public static byte[] NoRow { get; } = JournalKeys.Create(default, default, number: 0, records: [], default);

    public JournalCatalog Catalog { get; init; }

    public bool IsOfRow => Action <= JournalAction.Delete;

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
            Catalog = (JournalCatalog)(head >> CatalogShift),
            IsFirstOfKey = (head & FirstOfKeyFlag) != 0,
            IsFirstOfOldKey = (head & FirstOfOldKeyFlag) != 0,
        };
        return true;
    }

    public void Write(ArrayBufferWriter<byte> bytes)
    {
        int start = bytes.WrittenCount;
        int flags = (IsFirstOfKey ? FirstOfKeyFlag : 0) | (IsFirstOfOldKey ? FirstOfOldKeyFlag : 0);
        bytes.Write<byte>([0, 0, 0, 0, (byte)(((int)Catalog << CatalogShift) | flags | (int)Action)]);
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
