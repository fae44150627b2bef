using System.Buffers;
using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Json;

/// <summary>A jsonb value: parsed, with no insignificant white space and no duplicate keys.</summary>
/// <remarks>
/// The sort order is PostgreSQL's: null, strings, numbers, booleans, arrays, objects. Of two arrays or two objects, the larger is greater.
/// </remarks>
internal abstract class JsonValue : IComparable<JsonValue>
{
    private const int BytesMax = 0x0FFFFFFF;

    public static JsonValue Null { get; } = new JsonNull();

    public static JsonValue True { get; } = new JsonBoolean(true);

    public static JsonValue False { get; } = new JsonBoolean(false);

    /// <summary>The name that <c>jsonb_typeof</c> returns.</summary>
    public abstract string TypeName { get; }

    public bool IsEmptyArray => this is JsonArray array && (Source.IsEmpty ? array.Items.Count == 0 : Source.Span[1] == ']');

    protected abstract int Rank { get; }

    /// <summary>The canonical text in UTF-8 from which an object or an array was read. It is empty for any other value.</summary>
    public virtual ReadOnlyMemory<byte> Source => default;

    /// <summary>Writes the canonical text, which <see cref="JsonText"/> reads.</summary>
    public void WriteUtf8(IBufferWriter<byte> output)
    {
        if (Source.IsEmpty)
            Encoding.UTF8.GetBytes(ToString(), output);
        else
            output.Write(Source.Span);
    }

    /// <summary>Converts the value for <c>->></c>: a string loses its quotes, and JSON null gives null.</summary>
    public string? ToText() => this is JsonString text ? text.Value : this is JsonNull ? null : ToString();

    protected abstract int CompareSame(JsonValue other);

    public abstract void Write(StringBuilder text);

    protected virtual Extent Measured => new(Depth: 0, Bytes: 4);

    /// <summary>
    /// Measures a new array or object and enforces the limits, so that no function can build a value that can be stored but not parsed
    /// again.
    /// </summary>
    /// <remarks>Parts are shared, so doubling a value 40 times costs no memory but describes a terabyte.</remarks>
    protected static Extent MeasureAround(IEnumerable<JsonValue> parts, Extent? before = null)
    {
        (int deepest, long bytes) = before is { } known ? (known.Depth - 1, known.Bytes) : (0, 4);
        foreach (JsonValue part in parts)
            (deepest, bytes) = (Math.Max(deepest, part.Measured.Depth), bytes + part.Measured.Bytes);
        if (bytes > BytesMax)
            throw new SqlException(SqlState.LimitExceeded, $"total size of jsonb elements exceeds the maximum of {BytesMax} bytes");
        return deepest < JsonParser.DepthMax - 1 ? new Extent(deepest + 1, (int)bytes) : throw StackGuard.TooDeep();
    }

    /// <summary>
    /// Follows one path step: an object's member, or an array's zero-based element, counted from the end if negative. Returns null if it is
    /// missing.
    /// </summary>
    public JsonValue? Step(string key)
    {
        if (this is JsonObject members)
            return members.TryGet(key, out JsonValue? member) ? member : null;
        return this is JsonArray array && TryParseIndex(key, out int index) ? array.ElementAt(index) : null;
    }

    /// <summary>Reads a path step as an array index. As in PostgreSQL, white space may stand before the number, but not after it.</summary>
    public static bool TryParseIndex(string step, out int index) =>
        int.TryParse(step, NumberStyles.AllowLeadingWhite | NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out index);

    public int CompareTo(JsonValue? other) => other is null ? 1 : Rank != other.Rank ? Rank.CompareTo(other.Rank) : CompareSame(other);

    public override string ToString()
    {
        if (!Source.IsEmpty)
            return Texts.FromUtf8(Source.Span);
        StringBuilder text = new();
        Write(text);
        return text.ToString();
    }

    public override bool Equals(object? obj) => obj is JsonValue other && CompareTo(other) == 0;

    public override int GetHashCode() => ToString().GetHashCode(StringComparison.Ordinal);

    /// <summary>A value's nesting depth, and its approximate size in bytes when written out.</summary>
    protected readonly record struct Extent(int Depth, int Bytes);

    private sealed class JsonNull : JsonValue
    {
        public override string TypeName => "null";

        protected override int Rank => 0;

        protected override int CompareSame(JsonValue other) => 0;

        public override void Write(StringBuilder text) => text.Append("null");
    }
}

internal sealed class JsonString(string value) : JsonValue
{
    public string Value { get; } = value;

    public override string TypeName => "string";

    protected override int Rank => 1;

    protected override Extent Measured => new(Depth: 0, Bytes: 4 + Value.Length);

    protected override int CompareSame(JsonValue other) => Texts.Compare(Value, ((JsonString)other).Value);

    public override void Write(StringBuilder text) => WriteQuoted(text, Value);

    public static void WriteQuoted(StringBuilder text, string value)
    {
        text.Append('"');
        foreach (char c in value)
        {
            Interrupts.Spend(1);
            _ = c switch
            {
                '"' => text.Append("\\\""),
                '\\' => text.Append("\\\\"),
                '\b' => text.Append("\\b"),
                '\f' => text.Append("\\f"),
                '\n' => text.Append("\\n"),
                '\r' => text.Append("\\r"),
                '\t' => text.Append("\\t"),
                < ' ' => text.Append("\\u").Append(((int)c).ToString("x4", null)),
                _ => text.Append(c),
            };
        }

        text.Append('"');
    }
}

internal sealed class JsonNumber(SqlNumeric value) : JsonValue
{
    public SqlNumeric Value { get; } = value;

    public override string TypeName => "number";

    protected override int Rank => 2;

    protected override int CompareSame(JsonValue other) => Value.CompareTo(((JsonNumber)other).Value);

    public override void Write(StringBuilder text) => text.Append(Value);
}

internal sealed class JsonBoolean(bool value) : JsonValue
{
    public bool Value { get; } = value;

    public override string TypeName => "boolean";

    protected override int Rank => 3;

    protected override int CompareSame(JsonValue other) => Value.CompareTo(((JsonBoolean)other).Value);

    public override void Write(StringBuilder text) => text.Append(Value ? "true" : "false");
}

internal sealed class JsonArray : JsonValue
{
    private readonly ReadOnlyMemory<byte> _source;
    private IReadOnlyList<JsonValue>? _items;

    // An array that was read from text is measured when that is first needed. The flag is written last, for other threads.
    private Extent _measured;
    private volatile bool _isMeasured;

    public JsonArray(IReadOnlyList<JsonValue> items) : this(items, MeasureAround(items))
    {
    }

    /// <summary>Wraps canonical text without parsing it; see <see cref="JsonText.Read"/>.</summary>
    public JsonArray(ReadOnlyMemory<byte> text) => _source = text;

    private JsonArray(IReadOnlyList<JsonValue> items, Extent measured) => (_items, _measured, _isMeasured) = (items, measured, true);

    public IReadOnlyList<JsonValue> Items => _items ??= JsonText.ReadElements(_source.Span);

    public override ReadOnlyMemory<byte> Source => _source;

    protected override Extent Measured
    {
        get
        {
            if (!_isMeasured)
            {
                _measured = MeasureAround(Items);
                _isMeasured = true;
            }

            return _measured;
        }
    }

    /// <summary>Returns false if a string certainly occurs nowhere in the array. That is found out without reading its elements.</summary>
    [SkipLocalsInit]
    public bool MayMention(string text)
    {
        Span<byte> bytes = stackalloc byte[JsonText.NeedleBytesMax];
        return _items is not null || JsonText.TryEncode(text, bytes) is not (>= 0 and int length)
            || _source.Span.IndexOf(bytes[..length]) >= 0;
    }

    /// <summary>Appends items, in amortized constant time for each.</summary>
    public JsonArray Extend(IReadOnlyList<JsonValue> added)
    {
        Extent measured = MeasureAround(added, Measured);
        return new((Items as SharedList<JsonValue>)?.Extend([.. added]) ?? new SharedList<JsonValue>([.. Items, .. added]), measured);
    }

    /// <summary>Returns the element at an index, counted from the end if negative, or null if it is out of range.</summary>
    public JsonValue? ElementAt(long index)
    {
        index = index < 0 ? Items.Count + index : index;
        return index >= 0 && index < Items.Count ? Items[(int)index] : null;
    }

    public override string TypeName => "array";

    protected override int Rank => 4;

    protected override int CompareSame(JsonValue other)
    {
        IReadOnlyList<JsonValue> others = ((JsonArray)StackGuard.Descend(other)).Items;
        int order = Items.Count.CompareTo(others.Count);
        for (int i = 0; order == 0 && i < Items.Count; i++)
            order = Items[i].CompareTo(others[i]);
        return order;
    }

    public override void Write(StringBuilder text)
    {
        if (!_source.IsEmpty)
        {
            text.Append(ToString());
            return;
        }

        StackGuard.Check();
        text.Append('[');
        for (int i = 0; i < Items.Count; i++)
        {
            if (i > 0)
                text.Append(", ");
            Items[i].Write(text);
            Texts.CheckGrowth(text);
        }

        text.Append(']');
    }
}
