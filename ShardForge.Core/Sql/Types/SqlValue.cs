using System.Runtime.CompilerServices;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.JsonPaths;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Types;

/// <summary>One value of any type, in 16 bytes. Which type it is of, the plan knows; the value does not.</summary>
/// <remarks><code>
/// type                                          bits                              reference
/// NULL                                          0                                 null
/// boolean                                       0 or 1                            a mark
/// smallint, integer, bigint, oid                the number                        a mark
/// real, double precision                        of the double                     a mark
/// date                                          days since 2000-01-01             a mark
/// time, timestamp, timestamptz                  microseconds (since 2000-01-01)   a mark
/// numeric                                       digits                            their scale; or all of it, see SqlNumeric
/// enum                                          place among the labels            the label
/// text, varchar, char, name                     0                                 string
/// bytea, uuid, interval, jsonb, array, record   0                                 byte[], Guid, SqlInterval, JsonValue,
///                                                                                 SqlArray, SqlRecord
/// </code>
/// So the default is NULL, and numbers and times need no allocation.</remarks>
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

    /// <summary>For code that moves values without knowing their types.</summary>
    public object? Reference => _reference;

    /// <summary>Of the types that are whole numbers inside: integers, dates, times.</summary>
    public long Integer => _bits;

    public bool Boolean => _bits != 0;

    public double Float => BitConverter.Int64BitsToDouble(_bits);

    public SqlNumeric Numeric => new(_bits, _reference!);

    /// <summary>Of every type that is a string inside, and the label of an enum.</summary>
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

    /// <summary>What it has outside of its 16 bytes, as an estimate.</summary>
    public int HeapBytes => _reference is null || ReferenceEquals(_reference, s_inline) ? 0 : _reference switch
    {
        string text => 24 + (2 * text.Length),
        byte[] bytes => 24 + bytes.Length,
        SqlArray array => 120 + BytesOf(array.Elements),
        SqlRecord record => 80 + BytesOf(record.Values),
        JsonValue json => BytesOf(json),
        _ => 16,
    };

    /// <summary>Judged by the element in the middle, so that the estimate costs the same for any length.</summary>
    private static int BytesOf(SqlValue[] values) => values.Length == 0 ? 0 : Times(values.Length, values[values.Length / 2].HeapBytes);

    private static int BytesOf(JsonValue json) => StackGuard.Descend(json) switch
    {
        JsonString text => 48 + (2 * text.Value.Length),
        JsonArray { Items: { Count: > 0 } items } => Times(items.Count, BytesOf(items[items.Count / 2])),
        JsonObject { TextLength: int length } => (int)Math.Min(64 + (4L * length), 1 << 30),
        JsonObject fields => (int)Math.Min(64 + fields.Members.Sum(static member => 56L + BytesOf(member.Value)), 1 << 30),
        _ => 32,
    };

    private static int Times(int count, int bytes) => (int)Math.Min(count * (16L + bytes), 1 << 30);

    /// <summary>Equal at first sight, in whatever type. Others may be equal too.</summary>
    public bool IsIdentical(SqlValue other) => _bits == other._bits && ReferenceEquals(_reference, other._reference);

    /// <summary>An assignment for places that get one number after the other: it spares the collector's look at a reference.</summary>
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

/// <summary>A span of time in the three parts that do not turn into each other: a month has no fixed number of days, a day none of
/// hours.</summary>
internal sealed record SqlInterval(long Microseconds, int Days, int Months)
{
    public static SqlInterval Zero { get; } = new(0, 0, 0);
}

/// <summary>A time of day with its distance from UTC, in seconds west of it, as PostgreSQL keeps it.</summary>
internal sealed record TimeWithZone(long Microseconds, int SecondsWest);

internal sealed record SqlRecord(IReadOnlyList<SqlType> Types, SqlValue[] Values)
{
    // A recursive query can put a row into a row again and again, and everything that reads rows recurses.
    private const int DepthMax = 100;

    // Fields are shared, so row(r, r) again and again costs no memory, but doubles the work of whoever reads the row.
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
                SqlArray { ElementType.IsRow: true } rows => Measure(rows.Elements),
                SqlRecord record => record.Extent,
                _ => (0, 1L),
            };
            (deepest, all) = (Math.Max(deepest, depth), all + bytes);
        }

        return (deepest, all);
    }

    /// <summary>Of its fields, where they have some: a row of a table does, <c>row(1, 2)</c> does not.</summary>
    public IReadOnlyList<string>? Names { get; init; }
}

/// <summary>Elements row by row. An array without elements has no dimensions.</summary>
internal sealed record SqlArray(SqlType ElementType, int[] Lengths, int[] LowerBounds, SqlValue[] Elements)
{
    public static SqlArray Empty(SqlType elementType) => new(elementType, [], [], []);

    /// <summary>Of one dimension, counted from 1.</summary>
    public static SqlArray Of(SqlType elementType, params SqlValue[] elements) =>
        elements.Length == 0 ? Empty(elementType) : new SqlArray(elementType, [elements.Length], [1], elements);
}
