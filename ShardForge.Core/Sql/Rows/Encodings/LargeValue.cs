using System.Buffers;
using System.Buffers.Binary;
using System.Security.Cryptography;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>A pointer to a value that is stored apart from its row, in chunks, as by PostgreSQL's TOAST (R147).</summary>
/// <remarks><code>
/// pointer     | length 4 | hash 16 |                                  the first half of the value's SHA-256
/// chunk key   | table | IndexId | row's key columns | column id | hash 16 | number | row's slot |         64 KiB of the value
/// </code>
/// The hash is in the key, so a chunk never changes. Whichever snapshot has it, has the right bytes.
/// </remarks>
internal readonly record struct LargeValue(int ColumnId, int Length, UInt128 Hash)
{
    /// <summary>Takes the place of an index id in the keys of chunks. No index gets such a high one.</summary>
    public const long IndexId = 1L << 48;

    public const int InlineBytesMax = 16 * 1024, BytesMax = 256 * 1024 * 1024, PointerBytes = sizeof(int) + HashBytes;

    /// <summary>As in PostgreSQL, a longer vector is stored apart, so that an update of another column does not write it again.</summary>
    public const int InlineVectorBytesMax = 2_000;

    /// <summary>A chunk stays off the large object heap.</summary>
    public const int ChunkBytes = 64 * 1024;

    /// <summary>The most bytes by which the key of a chunk is longer than that of its row.</summary>
    public const int ExtraKeyBytes = 32;

    private const int HashBytes = 16;

    public int ChunkCount => (Length + ChunkBytes - 1) / ChunkBytes;

    /// <exception cref="SqlException">54000: the value is too large.</exception>
    public static LargeValue Of(int columnId, ReadOnlySpan<byte> stored) => stored.Length <= BytesMax
        ? new(columnId, stored.Length, BinaryPrimitives.ReadUInt128BigEndian(SHA256.HashData(stored)))
        : throw new SqlException(SqlState.LimitExceeded, $"a value of {stored.Length} bytes exceeds the maximum allowed ({BytesMax})")
        {
            Hint = "Store the value in several rows.",
        };

    public static LargeValue Read(int columnId, ReadOnlySpan<byte> pointer) =>
        pointer.Length == PointerBytes && BinaryPrimitives.ReadInt32LittleEndian(pointer) is > 0 and <= BytesMax and int length
            ? new(columnId, length, BinaryPrimitives.ReadUInt128BigEndian(pointer[sizeof(int)..]))
            : throw new CorruptionException("a row of a table", 0, "it has an invalid pointer to a large value.");

    public void Write(ArrayBufferWriter<byte> output)
    {
        BinaryPrimitives.WriteInt32LittleEndian(output.GetSpan(sizeof(int)), Length);
        output.Advance(sizeof(int));
        WriteHash(output);
    }

    public byte[] ChunkKeyOf(ReadOnlySpan<byte> rowKey, int number)
    {
        ArrayBufferWriter<byte> key = new(rowKey.Length + ExtraKeyBytes);
        ReadOnlySpan<byte> columns = NamespaceKey.BytesOf(rowKey);
        TableKey.AppendPrefix(key, KeyEncoding.ReadInteger(ref columns), IndexId);
        KeyEncoding.ReadInteger(ref columns);
        key.Write(columns);
        KeyEncoding.AppendInteger(key, ColumnId);
        WriteHash(key);
        KeyEncoding.AppendInteger(key, number);
        return NamespaceKey.Create(KeyNamespace.Tables, key.WrittenSpan, NamespaceKey.SlotOf(rowKey));
    }

    public bool HasChunk(ReadOnlySpan<byte> rowKey, ReadOnlySpan<byte> key) =>
        key.SequenceCompareTo(ChunkKeyOf(rowKey, 0)) >= 0 && key.SequenceCompareTo(ChunkKeyOf(rowKey, ChunkCount - 1)) <= 0;

    private void WriteHash(ArrayBufferWriter<byte> output)
    {
        BinaryPrimitives.WriteUInt128BigEndian(output.GetSpan(HashBytes), Hash);
        output.Advance(HashBytes);
    }
}

/// <summary>Stands in a decoded row for a large value that has not been read. Only null tests and partial reads may see it.</summary>
internal sealed record UnreadValue(LargeValue Pointer, SqlType Type, byte[] RowKey) : ILargeValue
{
    /// <summary>The ranges of the stored bytes that have been read.</summary>
    public (int First, byte[] Bytes)[] Parts { get; init; } = [];

    public int StoredBytes => Pointer.Length;

    public int LoadedBytes => Parts.Sum(static part => part.Bytes.Length);

    public static bool Is(SqlValue value) => value.Reference is UnreadValue;

    public bool Has(int first, int end) => first == end || FindPart(first, end) >= 0;

    public ReadOnlySpan<byte> Slice(int first, int end)
    {
        if (first == end)
            return [];
        (int start, byte[] bytes) = Parts[FindPart(first, end)];
        return bytes.AsSpan(first - start, end - first);
    }

    private int FindPart(int first, int end) =>
        Array.FindIndex(Parts, part => part.First <= first && end <= part.First + part.Bytes.Length);
}

/// <summary>What a statement needs of the large values that its scans meet. The executor's <c>LargeValueUse</c> knows more.</summary>
internal interface ILargeValueUse
{
    /// <summary>Whether no operator needs the whole of the value that a scan puts into a slot.</summary>
    bool StaysUnread(int slot);
}

/// <summary>A large value of a row that is being encoded, with its stored form.</summary>
internal readonly record struct MovedValue(LargeValue Pointer, ReadOnlyMemory<byte> Bytes);
