using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>The columns by which an application looks rows up. Gives a row and a .NET key the same bytes if SQL finds them equal.</summary>
/// <remarks>So <c>"TEA"</c> matches the <c>citext</c> <c>'tea'</c>, and an <c>int</c> matches a <c>bigint</c>. Immutable.</remarks>
internal sealed class LookupColumns(Column[] columns, EvaluationContext context)
{
    /// <param name="table">The watched table.</param>
    /// <param name="names">The columns, or none for the primary key.</param>
    /// <param name="keyTypes">The .NET types of the key's parts.</param>
    /// <param name="whyNot">Why keys cannot be matched with rows, if the result is null.</param>
    public static LookupColumns? TryCreate(WatchedPart table, IReadOnlyList<string> names, Type[] keyTypes, out string? whyNot)
    {
        Table stored = table.Table;
        Column?[] columns = names.Count == 0
            ? [.. stored.PrimaryKey.Columns.Select(key => stored.Columns[stored.IndexOfColumn(key.ColumnId)])]
            : [.. names.Select(name => table.FindStored(name) is { } found ? stored.Columns[stored.FindColumn(found)] : null)];
        whyNot = Array.IndexOf(columns, null) is >= 0 and int missing ? $"it has no column {names[missing]}"
            : columns[0]!.IsHidden ? "it has no primary key"
            : columns.Length != keyTypes.Length || !columns.Zip(keyTypes).All(static part => Fits(part.First!.Type, part.Second))
                ? $"a key of {string.Join(", ", keyTypes.Select(static type => type.Name))} cannot be compared with "
                    + string.Join(", ", columns.Select(static column => $"{column!.Name} {column.Type}"))
            : null;
        return whyNot is null ? new(columns!, table.Context) : null;
    }

    /// <returns>Null if the key is no value of the columns, so that no change of a row could be matched with it.</returns>
    public byte[]? TryEncode(object key)
    {
        try
        {
            return Encode((column, i) => ToValue(key is ITuple parts ? parts[i] : key, column.Type));
        }
        catch (SqlException)
        {
            return null;
        }
    }

    public byte[] Encode(TableRow row) => Encode((column, _) => row.GetStored(column.Name));

    // Other pairs are left out, because only the application knows how it converts them, as with a .NET enum in a text column.
    private static bool Fits(SqlType column, Type key)
    {
        key = Nullable.GetUnderlyingType(key) ?? key;
        bool isInteger = Type.GetTypeCode(key) is >= TypeCode.SByte and <= TypeCode.UInt64;
        return key == typeof(string) || key == ClrValues.TypeOf(column)
            || (isInteger && (KeyTypes.IsInteger(column) || column == SqlTypes.Numeric))
            || (key == typeof(DateOnly) && column == SqlTypes.Date) || (key == typeof(TimeOnly) && column == SqlTypes.Time)
            || (key == typeof(DateTimeOffset) && column == SqlTypes.TimestampTz);
    }

    private SqlValue ToValue(object? part, SqlType type)
    {
        StatementParameter given = ClrValues.ToParameter(part, given: null);
        return given.Type == type || given.Type == SqlTypes.Unknown || (KeyTypes.IsInteger(given.Type) && KeyTypes.IsInteger(type))
            ? given.ConvertTo(type, context) : type.Format.Parse(given.Type.Format.Format(given.Value, context), context);
    }

    private byte[] Encode(Func<Column, int, SqlValue> valueOf)
    {
        ArrayBufferWriter<byte> key = new(32);
        for (int i = 0; i < columns.Length; i++)
            KeyEncoding.Append(key, KeyColumn.Ascending(columns[i].Type), valueOf(columns[i], i));
        return key.WrittenSpan.ToArray();
    }
}
