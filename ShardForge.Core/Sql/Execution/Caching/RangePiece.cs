using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Mvcc;

namespace ShardForge.Sql.Execution.Caching;

/// <summary>The entries of a <see cref="RangePiece"/> from one up to another.</summary>
internal readonly record struct PieceSlice(byte[] Piece, int First, int End);

/// <summary>All entries of an index from one key up to another, each with its row, in one array that never changes.</summary>
/// <remarks><code>
/// count 4 | bounds of the items, 4 each | items                                     in memory only
/// items   start, end, the keys of the entries without what these two have in common, the rows
/// row     length of its key 4 | key | value
/// </code>
/// All that a search looks at lies at the beginning.</remarks>
internal readonly ref struct RangePiece
{
    private const int FirstKeyItem = 2;

    private readonly byte[] _bytes;
    private readonly ReadOnlySpan<int> _bounds;

    public RangePiece(byte[] bytes)
    {
        _bytes = bytes;
        Count = MemoryMarshal.Read<int>(bytes);
        _bounds = MemoryMarshal.Cast<byte, int>(bytes.AsSpan(sizeof(int), sizeof(int) * BoundCount(Count)));
    }

    public int Count { get; }

    public ReadOnlyMemory<byte> Start => _bytes.AsMemory(_bounds[0].._bounds[1]);

    /// <summary>The first key that it says nothing about.</summary>
    public ReadOnlyMemory<byte> End => _bytes.AsMemory(_bounds[1].._bounds[2]);

    /// <param name="range">Its start and its end.</param>
    /// <param name="keys">Of the entries.</param>
    /// <param name="rows">One for each of them, with its value.</param>
    /// <param name="reverse">They come from the last to the first.</param>
    public static byte[] Pack(KeyRange range, ByteList keys, ReadBatch rows, bool reverse)
    {
        int count = keys.Count, common = range.Start.Span.CommonPrefixLength(range.End.Span), at = sizeof(int) * (1 + BoundCount(count));
        int bytes = at + range.Start.Length + range.End.Length + keys.Bytes - (count * common);
        for (int i = 0; i < count; i++)
        {
            Invariant.Require(rows.TryGetValue(i, out ReadOnlySpan<byte> value));
            bytes += sizeof(int) + rows.KeyAt(i).Length + value.Length;
        }

        byte[] piece = GC.AllocateUninitializedArray<byte>(bytes);
        Span<int> numbers = MemoryMarshal.Cast<byte, int>(piece.AsSpan(0, at));
        (numbers[0], numbers[1]) = (count, at);
        numbers[2] = Append(range.Start.Span);
        numbers[3] = Append(range.End.Span);
        for (int i = 0; i < count; i++)
            numbers[4 + i] = Append(keys[reverse ? count - 1 - i : i][common..]);
        for (int i = 0; i < count; i++)
        {
            int from = reverse ? count - 1 - i : i, keyBytes = rows.KeyAt(from).Length;
            rows.TryGetValue(from, out ReadOnlySpan<byte> value);
            Append(MemoryMarshal.AsBytes(new ReadOnlySpan<int>(in keyBytes)));
            Append(rows.KeyAt(from));
            numbers[4 + count + i] = Append(value);
        }

        Invariant.Check(at == piece.Length);
        return piece;

        int Append(scoped ReadOnlySpan<byte> item)
        {
            item.CopyTo(piece.AsSpan(at));
            return at += item.Length;
        }
    }

    public ReadOnlySpan<byte> RowAt(int entry, out ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<byte> row = RowsOf(entry, entry + 1);
        key = row.Slice(sizeof(int), MemoryMarshal.Read<int>(row));
        return row[(sizeof(int) + key.Length)..];
    }

    /// <summary>Of the entries from one up to another.</summary>
    public ReadOnlySpan<byte> RowsOf(int first, int end) => Items(FirstKeyItem + Count + first, FirstKeyItem + Count + end);

    /// <summary>How many entries lie before a key that is between its start and its end.</summary>
    public int CountBefore(ReadOnlySpan<byte> key)
    {
        Prefetch.Lines(_bytes.AsSpan(0, _bounds[FirstKeyItem + Count]));
        key = key[Items(0, 1).CommonPrefixLength(Items(1, 2))..];
        int low = 0, high = Count;
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            if (Items(FirstKeyItem + middle, FirstKeyItem + middle + 1).SequenceCompareTo(key) < 0)
                low = middle + 1;
            else
                high = middle;
        }

        return low;
    }

    private static int BoundCount(int count) => FirstKeyItem + (2 * count) + 1;

    private ReadOnlySpan<byte> Items(int first, int end) => new(_bytes, _bounds[first], _bounds[end] - _bounds[first]);
}
