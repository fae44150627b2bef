using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.JsonPaths;
using ShardForge.Sql.Types.Ltrees;
using ShardForge.Sql.Types.Ranges;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Types;

/// <summary>A SQL value of any type in 16 bytes, like PostgreSQL's Datum. The value does not record its type; the plan knows it.</summary>
/// <remarks><code>
/// type                                          bits                              reference
/// NULL                                          0                                 null
/// boolean                                       0 or 1                            a sentinel
/// smallint, integer, bigint, oid                the number                        a sentinel
/// real, double precision                        the bits of the double            a sentinel
/// date                                          days since 2000-01-01             a sentinel
/// time, timestamp, timestamptz                  microseconds (since 2000-01-01)   a sentinel
/// numeric                                       digits                            the scale or the whole number (SqlNumeric)
/// enum                                          the label's sort order            the label
/// text, varchar, char, name                     0                                 string
/// bytea, uuid, interval, jsonb, array, record   0                                 byte[], Guid, SqlInterval, JsonValue,
///                                                                                 SqlArray, SqlRecord
/// </code>
/// The default value is NULL, and numbers, dates and times need no allocation.
/// </remarks>
internal readonly struct SqlValue
{
    private static readonly object s_inline = new();

    private readonly long _bits;
    private readonly object? _reference;

    internal SqlValue(long bits, object? reference)
    {
        _bits = bits;
        _reference = reference;
    }

    public static SqlValue Null => default;

    public bool IsNull => _reference is null;

    /// <summary>The raw reference half, for code that moves values without knowing their types.</summary>
    public object? Reference => _reference;

    /// <summary>The value of a type that is represented as an integer: integers, dates and times.</summary>
    public long Integer => _bits;

    public bool Boolean => _bits != 0;

    public double Float => BitConverter.Int64BitsToDouble(_bits);

    public SqlNumeric Numeric => new(_bits, _reference!);

    /// <summary>The value of a type that is represented as a string, or the label of an enum.</summary>
    public string Text => (string)_reference!;

    public byte[] Bytes => (byte[])_reference!;

    public Guid Uuid => (Guid)_reference!;

    public SqlInterval Interval => (SqlInterval)_reference!;

    public JsonValue Json => (JsonValue)_reference!;

    public PathExpression JsonPath => (PathExpression)_reference!;

    public SqlRange Range => (SqlRange)_reference!;

    public SqlArray Array => (SqlArray)_reference!;

    public SqlRecord Record => (SqlRecord)_reference!;

    public TimeWithZone TimeWithZone => (TimeWithZone)_reference!;

    /// <summary>The estimated heap memory that the value uses in addition to its own 16 bytes.</summary>
    public int HeapBytes => _reference is null || ReferenceEquals(_reference, s_inline) || Numeric.IsSmall ? 0 : _reference switch
    {
        string text => 24 + (2 * text.Length),
        byte[] bytes => 24 + bytes.Length,
        SqlArray array => 120 + BytesOf(array.AsSpan()),
        SqlRecord record => 80 + BytesOf(record.Values),
        JsonValue json => BytesOf(json),
        TsQuery { Root: { } root } => (64 * root.Size) + root.LexemeBytes,
        PathQuery query => 192 * query.Size,
        LabelQuery query => 96 * query.Size,
        ILargeValue large => 128 + large.LoadedBytes,
        _ => 16,
    };

    /// <summary>Extrapolates from the middle element, so that the estimate takes constant time.</summary>
    private static int BytesOf(ReadOnlySpan<SqlValue> values) =>
        values.Length == 0 ? 0 : Times(values.Length, values[values.Length / 2].HeapBytes);

    private static int BytesOf(JsonValue json) => StackGuard.Descend(json) switch
    {
        JsonString text => 48 + (2 * text.Value.Length),
        { Source.Length: > 0 and int length } => (int)Math.Min(64 + (3L * length), 1 << 30),
        JsonArray { Items: { Count: > 0 } items } => Times(items.Count, BytesOf(items[items.Count / 2])),
        JsonObject fields => (int)Math.Min(64 + fields.Members.Sum(static member => 56L + BytesOf(member.Value)), 1 << 30),
        _ => 32,
    };

    private static int Times(int count, int bytes) => (int)Math.Min(count * (16L + bytes), 1 << 30);

    /// <summary>
    /// A cheap test for the same bits and the same reference. True implies equality in any type; false does not imply inequality.
    /// </summary>
    public bool IsIdentical(SqlValue other) => _bits == other._bits && ReferenceEquals(_reference, other._reference);

    /// <summary>Whether <see cref="IsIdentical"/> holds for some columns of two rows.</summary>
    public static bool AreIdentical(SqlValue[] left, SqlValue[] right, int[] ordinals)
    {
        foreach (int ordinal in ordinals)
        {
            if (!left[ordinal].IsIdentical(right[ordinal]))
                return false;
        }

        return true;
    }

    /// <summary>
    /// Assigns this value to a slot. If the reference is unchanged, as in a run of numbers, the GC write barrier is skipped.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void CopyTo(ref SqlValue place)
    {
        if (ReferenceEquals(place._reference, _reference))
            Unsafe.AsRef(in place._bits) = _bits;
        else
            place = this;
    }

    public static SqlValue From(long value) => new(value, s_inline);

    public static SqlValue From(bool value) => new(value ? 1 : 0, s_inline);

    public static SqlValue From(double value) => new(BitConverter.DoubleToInt64Bits(value), s_inline);

    public static SqlValue From(SqlNumeric value) => new(value.Bits, value.Reference);

    public static SqlValue From(string value) => new(0, value);

    public static SqlValue From(byte[] value) => new(0, value);

    public static SqlValue From(Guid value) => new(0, value);

    public static SqlValue From(SqlInterval value) => new(0, value);

    public static SqlValue From(JsonValue value) => new(0, value);

    public static SqlValue From(PathExpression value) => new(0, value);

    public static SqlValue From(SqlRange value) => new(0, value);

    public static SqlValue From(SqlArray value) => new(0, value);

    public static SqlValue From(SqlRecord value) => new(0, value);

    public static SqlValue From(TimeWithZone value) => new(0, value);

    public static SqlValue Enum(long order, string label) => new(order, label);
}

/// <summary>An <c>interval</c> value. The three parts are kept separate, because the lengths of months and of days vary.</summary>
internal sealed record SqlInterval(long Microseconds, int Days, int Months)
{
    public static SqlInterval Zero { get; } = new(0, 0, 0);
}

/// <summary>A <c>timetz</c> value. As in PostgreSQL, the offset is in seconds west of UTC.</summary>
internal sealed record TimeWithZone(long Microseconds, int SecondsWest);

internal sealed record SqlRecord(IReadOnlyList<SqlType> Types, SqlValue[] Values)
{
    // A recursive query can nest rows without limit, and all code that reads rows is recursive.
    private const int DepthMax = 100;

    // Nested rows are shared, so repeating row(r, r) takes no memory, but it doubles the work of reading the row each time.
    private const int BytesMax = 0x3FFFFFFF;

    private (int Depth, int Bytes) Extent { get; } = Measure(Values) switch
    {
        { Depth: >= DepthMax } => throw StackGuard.TooDeep(),
        { Bytes: > BytesMax } => throw new SqlException(SqlState.LimitExceeded, $"row size exceeds the maximum allowed ({BytesMax})"),
        var (depth, bytes) => (depth + 1, (int)bytes),
    };

    private static (int Depth, long Bytes) Measure(SqlValue[] values)
    {
        (int deepest, long all) = (0, 24);
        foreach (SqlValue value in values)
        {
            (int depth, long bytes) = value.Reference switch
            {
                SqlArray { ElementType: { IsRow: true } or { IsArray: true } } rows => Measure(rows.Elements),
                SqlRecord record => record.Extent,
                _ => (0, 1L),
            };
            (deepest, all) = (Math.Max(deepest, depth), all + bytes);
        }

        return (deepest, all);
    }

    /// <summary>The field names, or null if there are none. A table's row has names; <c>row(1, 2)</c> does not.</summary>
    public IReadOnlyList<string>? Names { get; init; }
}

/// <summary>An array value, with its elements in row-major order. An empty array has no dimensions.</summary>
internal sealed record SqlArray(SqlType ElementType, int[] Lengths, int[] LowerBounds, SqlValue[] Elements)
{
    private SqlValue[]? _elements = Elements;
    private SharedList<SqlValue>? _extended;

    /// <summary>The elements. Reading them copies an array that has grown by <see cref="Extend"/>; <see cref="AsSpan"/> does not.</summary>
    public SqlValue[] Elements
    {
        get => _elements ??= _extended!.AsArray();
        init => (_elements, _extended) = (value, null);
    }

    public ReadOnlySpan<SqlValue> AsSpan() => _extended is null ? _elements : _extended.AsSpan();

    /// <summary>Appends elements to a one-dimensional array that is not empty, in amortized constant time for each.</summary>
    public SqlArray Extend(ReadOnlySpan<SqlValue> added)
    {
        SizeLimits.CheckArray((long)Lengths[0] + added.Length);
        SharedList<SqlValue> longer = _extended?.Extend(added) ?? new SharedList<SqlValue>([.. AsSpan(), .. added]);
        return new SqlArray(ElementType, [longer.Count], LowerBounds, []) { _elements = null, _extended = longer };
    }

    public static SqlArray Empty(SqlType elementType) => new(elementType, [], [], []);

    /// <summary>Creates a one-dimensional array with lower bound 1.</summary>
    public static SqlArray Of(SqlType elementType, params SqlValue[] elements) =>
        elements.Length == 0 ? Empty(elementType) : new SqlArray(elementType, [elements.Length], [1], elements);
}
