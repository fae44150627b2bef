using ShardForge.Sql.Catalog;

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

    /// <summary>Returns the size of a table's rows, which are the entries of its primary key.</summary>
    public IndexSize RowsOf(Table table) => _sizes.GetValueOrDefault((table.StorageId, table.PrimaryKey.StorageId));

    /// <summary>Returns the bytes that an index takes besides the rows.</summary>
    public long BytesOf(Table table, TableIndex index) =>
        index.IsPrimary ? 0 : _sizes.GetValueOrDefault((table.StorageId, index.StorageId)).Bytes;

    public long IndexBytesOf(Table table) => table.Indexes.Sum(index => BytesOf(table, index));
}
