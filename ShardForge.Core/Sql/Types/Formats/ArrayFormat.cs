using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The text and binary formats of arrays, such as <c>{1,NULL,"a b"}</c>, <c>{{1,2},{3,4}}</c> and <c>[0:1]={1,2}</c>.</summary>
internal sealed class ArrayFormat(SqlType element) : TypeFormat
{
    private const int DimensionsMax = 6;
    private const int ElementsMax = 134_217_727;
    private const int KeptBytesMax = 16 * 1024;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_value;

    private readonly SqlType _element = element;

    /// <summary>The type that the binary format names.</summary>
    public uint ElementOid { get; init; } = element.Oid;

    public override bool HasOrder => _element.Format.HasOrder;

    public override char Delimiter => _element.Format.Delimiter;

    public override SqlValue Parse(string text, EvaluationContext context) => Parse(text, TypeModifier.None, context);

    public override SqlValue Parse(string text, int modifier, EvaluationContext context) =>
        SqlValue.From(new ArrayParser(text, _element, modifier, context).Parse());

    public override string Format(SqlValue value, EvaluationContext context)
    {
        SqlArray array = value.Array;
        if (array.Elements.Length == 0)
            return "{}";
        StringBuilder text = new();
        if (Array.Exists(array.LowerBounds, bound => bound != 1))
        {
            for (int i = 0; i < array.Lengths.Length; i++)
                text.Append(CultureInfo.InvariantCulture, $"[{array.LowerBounds[i]}:{array.LowerBounds[i] + array.Lengths[i] - 1}]");
            text.Append('=');
        }

        int next = 0;
        Append(text, array, 0, ref next, context);
        return text.ToString();
    }

    private void Append(StringBuilder text, SqlArray array, int dimension, ref int next, EvaluationContext context)
    {
        text.Append('{');
        for (int i = 0; i < array.Lengths[dimension]; i++)
        {
            Texts.CheckGrowth(text);
            if (i > 0)
                text.Append(Delimiter);
            if (dimension + 1 < array.Lengths.Length)
                Append(text, array, dimension + 1, ref next, context);
            else if (array.Elements[next++] is { IsNull: false } each)
                AppendQuoted(text, _element.Format.Format(each, context));
            else
                text.Append("NULL");
        }

        text.Append('}');
    }

    private void AppendQuoted(StringBuilder text, string element)
    {
        bool needsQuotes = element.Length == 0 || (Delimiter == ',' && element.AsSpan().ContainsAny(Texts.ArraySpecialChars))
            || element.Equals("null", StringComparison.OrdinalIgnoreCase);
        if (!needsQuotes)
        {
            text.Append(element);
            return;
        }

        Texts.CheckSize((long)element.Length + element.AsSpan().CountAny('"', '\\'));
        Interrupts.Spend(element.Length);
        text.Append('"').Append(element.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\\\"", StringComparison.Ordinal));
        text.Append('"');
    }

    /// <summary><code>
    /// dimensions 4 | has NULLs 4 | oid of elements 4 | length 4, lower bound 4, for each dimension |
    /// length 4 (-1: NULL), bytes, for each element
    /// </code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        SqlArray array = value.Array;
        WriteInt32(output, array.Lengths.Length);
        WriteInt32(output, Array.Exists(array.Elements, element => element.IsNull) ? 1 : 0);
        WriteInt32(output, (int)ElementOid);
        for (int i = 0; i < array.Lengths.Length; i++)
        {
            WriteInt32(output, array.Lengths[i]);
            WriteInt32(output, array.LowerBounds[i]);
        }

        foreach (SqlValue each in array.Elements)
            WriteWithLength(output, _element, each);
    }

    /// <summary>Writes a value with its length prefix, as array elements and record fields are written.</summary>
    public static void WriteWithLength(IBufferWriter<byte> output, SqlType type, SqlValue value)
    {
        if (value.IsNull)
        {
            WriteInt32(output, -1);
            return;
        }

        // The buffer is taken away while it is in use, because the value may be a record or an array itself.
        ArrayBufferWriter<byte> bytes = s_value ?? new();
        s_value = null;
        type.Format.Write(value, bytes);
        WriteInt32(output, bytes.WrittenCount);
        output.Write(bytes.WrittenSpan);
        bytes.ResetWrittenCount();
        s_value = bytes.Capacity <= KeptBytesMax ? bytes : null;
    }

    public static void WriteInt32(IBufferWriter<byte> output, int value)
    {
        BinaryPrimitives.WriteInt32BigEndian(output.GetSpan(4), value);
        output.Advance(4);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        int dimensionCount = ReadInt32(ref bytes);
        ReadInt32(ref bytes);
        uint elementOid = (uint)ReadInt32(ref bytes);
        if (dimensionCount is < 0 or > DimensionsMax)
            throw new SqlException(SqlState.LimitExceeded,
                $"number of array dimensions ({dimensionCount}) exceeds the maximum allowed ({DimensionsMax})");
        if (elementOid != ElementOid)
            throw new SqlException(SqlState.DatatypeMismatch,
                $"binary data has array element type {elementOid} instead of expected {ElementOid} ({_element})");
        int[] lengths = new int[dimensionCount];
        int[] lowerBounds = new int[dimensionCount];
        long count = dimensionCount == 0 ? 0 : 1;
        for (int i = 0; i < dimensionCount; i++)
        {
            lengths[i] = ReadInt32(ref bytes);
            lowerBounds[i] = ReadInt32(ref bytes);
            count *= lengths[i];
            // Each element takes at least four bytes. Check that before allocating, so that a false count cannot exhaust memory.
            if (lengths[i] < 0 || count > ElementsMax || count * 4 > bytes.Length + 8L * DimensionsMax)
                throw InvalidBinary("the array has too few bytes for its dimensions");
        }

        SqlValue[] elements = new SqlValue[count];
        for (int i = 0; i < elements.Length; i++)
            elements[i] = ReadWithLength(ref bytes, _element);
        return SqlValue.From(count == 0 ? SqlArray.Empty(_element) : new SqlArray(_element, lengths, lowerBounds, elements));
    }

    public static SqlValue ReadWithLength(ref ReadOnlySpan<byte> bytes, SqlType type)
    {
        int length = ReadInt32(ref bytes);
        if (length == -1)
            return SqlValue.Null;
        if (length < 0 || length > bytes.Length)
            throw InvalidBinary("insufficient data left in message");
        SqlValue value = type.Format.Read(bytes[..length]);
        bytes = bytes[length..];
        return value;
    }

    public static int ReadInt32(ref ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < 4)
            throw InvalidBinary("insufficient data left in message");
        int value = BinaryPrimitives.ReadInt32BigEndian(bytes);
        bytes = bytes[4..];
        return value;
    }

    /// <summary>
    /// Compares element by element, with NULL greater than any value, then by element count, and then by dimensions and bounds.
    /// </summary>
    public override int Compare(SqlValue left, SqlValue right)
    {
        SqlValue[] first = left.Array.Elements;
        SqlValue[] second = right.Array.Elements;
        int order = RecordFormat.CompareAll(first, second, _ => _element);
        if (order == 0)
            order = first.Length.CompareTo(second.Length);
        if (order == 0)
            order = left.Array.Lengths.Length.CompareTo(right.Array.Lengths.Length);
        if (order == 0)
            order = left.Array.Lengths.AsSpan().SequenceCompareTo(right.Array.Lengths);
        return order != 0 ? order : left.Array.LowerBounds.AsSpan().SequenceCompareTo(right.Array.LowerBounds);
    }

    public override int Hash(SqlValue value)
    {
        HashCode hash = default;
        foreach (SqlValue each in value.Array.Elements)
            hash.Add(each.IsNull ? 0 : _element.Format.Hash(each));
        return hash.ToHashCode();
    }
}
