using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>The estimated sizes of all tables and indexes, for one replica of each shard.</summary>
internal sealed class RelationSizes
{
    private readonly Dictionary<(long Table, long Index), IndexSize> _sizes = [];

    public RelationSizes(IEnumerable<IndexSize> parts)
    {
        foreach (IndexSize part in parts)
            _sizes[(part.Table, part.Index)] = _sizes.GetValueOrDefault((part.Table, part.Index)).Plus(part);
    }

    /// <summary>Returns the size of a table's rows and large values, without the part that counts for its primary key.</summary>
    public IndexSize RowsOf(Table table)
    {
        IndexSize stored = Find(table, table.PrimaryKey);
        long large = _sizes.GetValueOrDefault((table.StorageId, LargeValue.IndexId)).Bytes;
        return stored with { Bytes = stored.Bytes + large - BytesOf(table, table.PrimaryKey) };
    }

    /// <summary>Returns the bytes of an index. The rows are the entries of the primary key, which counts with their keys.</summary>
    public long BytesOf(Table table, TableIndex index) => !index.IsPrimary ? Find(table, index).Bytes
        : table.Columns[table.IndexOfColumn(index.Columns[0].ColumnId)].IsHidden ? 0 : Find(table, index).KeyBytes;

    public long IndexBytesOf(Table table) => table.Indexes.Sum(index => BytesOf(table, index));

    private IndexSize Find(Table table, TableIndex index) => _sizes.GetValueOrDefault((table.StorageId, index.StorageId));
}
