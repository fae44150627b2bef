using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>The stored results of ANALYZE. Their keys are under the table's prefix, so DROP and TRUNCATE remove them too.</summary>
/// <remarks><code>
/// storage id | 0 | 0 | slot           rows, bytes, rows by the quick sample, time
/// storage id | 0 | column id | slot   type, null fraction, width, distinct, common values, their fractions, bounds
/// </code>
/// An index expression has a negative id in place of a column's.
/// Each value is a row (<see cref="RowEncoding"/>) with these fields as columns 1, 2 and so on. The common values and bounds are stored as
/// text.
/// </remarks>
internal static class StoredStatistics
{
    private const int WholeTable = 0;

    private static readonly SqlType[] s_tableFields = [SqlTypes.Float8, SqlTypes.Int8, SqlTypes.Float8, SqlTypes.Int8];

    private static readonly SqlType[] s_columnFields =
        [SqlTypes.Oid, SqlTypes.Float8, SqlTypes.Int4, SqlTypes.Float8, SqlTypes.Text.Array, SqlTypes.Float8.Array, SqlTypes.Text.Array];

    public static byte[] KeyOf(Table table, int columnId = WholeTable)
    {
        ArrayBufferWriter<byte> key = PrefixOf(table);
        Slot slot = table.Home.Place(Slot.OfPartitionKey(key.WrittenSpan));
        KeyEncoding.AppendInteger(key, columnId);
        return NamespaceKey.Create(KeyNamespace.Tables, key.WrittenSpan, slot);
    }

    /// <summary>The keys of all statistics of a table, including those of its dropped columns and indexes.</summary>
    public static PlacedRange RangeOf(Table table)
    {
        byte[] prefix = PrefixOf(table).WrittenSpan.ToArray();
        Slot slot = table.Home.Place(Slot.OfPartitionKey(prefix));
        return new(NamespaceKey.Prefix(KeyNamespace.Tables, prefix), new SlotRange(slot.Value, slot.Value));
    }

    private static ArrayBufferWriter<byte> PrefixOf(Table table)
    {
        ArrayBufferWriter<byte> prefix = new(32);
        TableKey.AppendPrefix(prefix, table.StorageId, indexId: 0);
        return prefix;
    }

    /// <summary>Returns the entries that store a table's row count, and the statistics of some columns.</summary>
    public static IEnumerable<(byte[] Key, byte[] Value)> Encode(Table table, TableStatistics statistics, IReadOnlyList<Column> columns)
    {
        yield return (KeyOf(table), Encode(s_tableFields, SqlValue.From(statistics.Rows), SqlValue.From(statistics.Bytes),
            SqlValue.From(statistics.SampledRows), SqlValue.From(statistics.AnalyzedAt)));
        foreach ((int id, SqlType type) in TableStatistics.PartsOf(table, columns, withExpressions: columns.Count > 0))
        {
            if (statistics.Find(id, type) is not { } found)
                continue;
            yield return (KeyOf(table, id), Encode(s_columnFields, SqlValue.From((long)type.Oid), SqlValue.From(found.NullFraction),
                SqlValue.From(found.Width), SqlValue.From(found.Distinct), ToTexts(type, found.CommonValues),
                SqlValue.From(SqlArray.Of(SqlTypes.Float8, Array.ConvertAll(found.CommonFractions, SqlValue.From))),
                ToTexts(type, found.Bounds)));
        }
    }

    /// <summary>Reads a table's statistics, or returns null if the table has never been analyzed.</summary>
    public static async Task<TableStatistics?> ReadAsync(Table table, TableSampler.Scanner scan, CancellationToken cancellationToken)
    {
        int prefixBytes = PrefixOf(table).WrittenCount;
        Dictionary<int, ColumnStatistics> columns = [];
        TableStatistics? statistics = null;
        await foreach ((byte[] key, byte[] value) in scan(RangeOf(table), new ScanOptions(), cancellationToken).ConfigureAwait(false))
        {
            ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(key)[prefixBytes..];
            long id = KeyEncoding.ReadInteger(ref rest);
            if (id == WholeTable)
                statistics = ReadTable(Decode(s_tableFields, value), columns);
            else if (TableStatistics.PartsOf(table, table.Columns, withExpressions: id < 0).FirstOrDefault(each => each.Id == id)
                is (_, { } type) && ReadColumn(type, value) is { } found)
                columns[(int)id] = found;
        }

        return statistics;
    }

    private static TableStatistics ReadTable(SqlValue[] fields, Dictionary<int, ColumnStatistics> columns) =>
        new(fields[0].Float, columns) { Bytes = fields[1].Integer, SampledRows = fields[2].Float, AnalyzedAt = fields[3].Integer };

    /// <summary>
    /// Decodes a column's statistics. Returns null if its type has changed, or if a stored value is no longer valid, as with a renamed enum
    /// label.
    /// </summary>
    private static ColumnStatistics? ReadColumn(SqlType type, byte[] value)
    {
        SqlValue[] fields = Decode(s_columnFields, value);
        try
        {
            return fields[0].Integer != type.Oid ? null
                : new ColumnStatistics(type, fields[1].Float, (int)fields[2].Integer, fields[3].Float)
                {
                    CommonValues = FromTexts(type, fields[4]),
                    CommonFractions = Array.ConvertAll(fields[5].Array.Elements, static fraction => fraction.Float),
                    Bounds = FromTexts(type, fields[6]),
                };
        }
        catch (SqlException)
        {
            return null;
        }
    }

    public static SqlValue ToTexts(SqlType type, SqlValue[] values) => SqlValue.From(SqlArray.Of(
        SqlTypes.Text, Array.ConvertAll(values, value => SqlValue.From(type.Format.Format(value, EvaluationContext.Default)))));

    private static SqlValue[] FromTexts(SqlType type, SqlValue texts) =>
        Array.ConvertAll(texts.Array.Elements, text => type.Format.Parse(text.Text, EvaluationContext.Default));

    private static byte[] Encode(SqlType[] types, params SqlValue[] fields) =>
        RowEncoding.Encode(transaction: 0, [.. Enumerable.Range(1, types.Length)], types, fields);

    private static SqlValue[] Decode(SqlType[] types, byte[] value)
    {
        RowReader reader = new(value);
        SqlValue[] fields = new SqlValue[types.Length];
        for (int i = 0; i < fields.Length; i++)
            reader.Read(i + 1, types[i], out fields[i]);
        return fields;
    }
}
