using System.Numerics;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>A growing list of rows of one width, stored one after the other in large arrays.</summary>
/// <remarks>
/// A hash table with an object for each row spends most of its time in the garbage collector, which copies each object twice. These
/// segments are on the large object heap and never move. The first one starts small and doubles.
/// </remarks>
internal sealed class ValueRows(int width)
{
    private const int SegmentValuesBits = 13, FirstRows = 4, CountedMax = 256;

    private readonly int _shift = Math.Max(SegmentValuesBits - BitOperations.Log2((uint)width), 2);
    private SqlValue[][] _segments = [[]];
    private int _capacity;
    private string?[]? _counted;

    public int Count { get; private set; }

    /// <summary>A row, which is valid until the next <see cref="Add"/>.</summary>
    public Span<SqlValue> this[int number]
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => _segments[number >> _shift].AsSpan((number & ((1 << _shift) - 1)) * width, width);
    }

    /// <summary>Adds a row of NULLs.</summary>
    public Span<SqlValue> Add()
    {
        if (Count == _capacity)
            Grow();
        return this[Count++];
    }

    /// <summary>Returns the bytes that values use, with the objects that they refer to.</summary>
    public static long SizeOf(ReadOnlySpan<SqlValue> values)
    {
        long bytes = 0;
        foreach (SqlValue value in values)
            bytes += 16 + value.HeapBytes;
        return bytes;
    }

    /// <summary>Returns the bytes that a new row adds. A string that recent rows share, such as a category, counts only once.</summary>
    public long CountBytes(ReadOnlySpan<SqlValue> row)
    {
        if (Count < CountedMax)
            return SizeOf(row);
        long bytes = 16L * row.Length;
        foreach (SqlValue value in row)
        {
            if (value.Reference is string { Length: > 0 } text)
            {
                ref string? counted = ref (_counted ??= new string?[CountedMax])[PlaceOf(text) & (CountedMax - 1)];
                if (ReferenceEquals(counted, text))
                    continue;
                counted = text;
            }

            bytes += value.HeapBytes;
        }

        return bytes;
    }

    /// <summary>A very cheap hash of a text that is not empty, for caches that compare references.</summary>
    public static int PlaceOf(string text) => text[0] + (7 * text[text.Length / 4]) + (19 * text[text.Length / 2]) + (3 * text[^1]);

    private void Grow()
    {
        int segment = Count >> _shift;
        if (segment == 0)
        {
            _capacity = Math.Max(2 * _capacity, FirstRows);
            Array.Resize(ref _segments[0], _capacity * width);
            return;
        }

        if (segment == _segments.Length)
            Array.Resize(ref _segments, 2 * segment);
        _segments[segment] = new SqlValue[width << _shift];
        _capacity += 1 << _shift;
    }
}
