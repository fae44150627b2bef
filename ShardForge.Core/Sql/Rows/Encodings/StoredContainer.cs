using System.Buffers;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>
/// The stored format of composite values and arrays of user-defined types. The wire format is unsuitable, because it contains enum labels,
/// which can be renamed.
/// </summary>
/// <remarks><code>
/// composite   items                                                       fields added later are absent, and read as NULL
/// array       dimensions | length, lower bound of each | items
/// item        length (-1: NULL) | the value as in StoredValue             all numbers are encoded like integers in keys
/// </code></remarks>
internal static class StoredContainer
{
    public static void Write(ArrayBufferWriter<byte> output, SqlType type, SqlValue value)
    {
        if (type.IsArray)
        {
            KeyEncoding.AppendInteger(output, value.Array.Lengths.Length);
            foreach ((int length, int lowerBound) in value.Array.Lengths.Zip(value.Array.LowerBounds))
            {
                KeyEncoding.AppendInteger(output, length);
                KeyEncoding.AppendInteger(output, lowerBound);
            }
        }

        SqlValue[] items = type.IsArray ? value.Array.Elements : value.Record.Values;
        ArrayBufferWriter<byte> item = new();
        for (int i = 0; i < items.Length; i++)
        {
            item.ResetWrittenCount();
            if (!items[i].IsNull)
                StoredValue.Write(item, type.Element ?? type.Fields![i].Type.Base, items[i]);
            KeyEncoding.AppendInteger(output, items[i].IsNull ? -1 : item.WrittenCount);
            output.Write(item.WrittenSpan);
        }
    }

    public static SqlValue Read(ReadOnlySpan<byte> bytes, SqlType type)
    {
        if (type.Format is RowTypeFormat composite)
        {
            SqlValue[] fields = new SqlValue[type.Fields!.Count];
            for (int i = 0; !bytes.IsEmpty; i++)
                fields[i] = i < fields.Length ? ReadItem(ref bytes, type.Fields[i].Type.Base) : throw new StatementOutdatedException();
            return composite.Create(fields);
        }

        int[] lengths = new int[KeyEncoding.ReadInteger(ref bytes)];
        int[] lowerBounds = new int[lengths.Length];
        for (int i = 0; i < lengths.Length; i++)
            (lengths[i], lowerBounds[i]) = ((int)KeyEncoding.ReadInteger(ref bytes), (int)KeyEncoding.ReadInteger(ref bytes));
        List<SqlValue> elements = [];
        while (!bytes.IsEmpty)
            elements.Add(ReadItem(ref bytes, type.Element!));
        return SqlValue.From(new SqlArray(type.Element!, lengths, lowerBounds, [.. elements]));
    }

    private static SqlValue ReadItem(ref ReadOnlySpan<byte> bytes, SqlType type) =>
        KeyEncoding.ReadInteger(ref bytes) is >= 0 and long length
            ? StoredValue.Read(KeyEncoding.Take(ref bytes, (int)length), type) : default;
}
