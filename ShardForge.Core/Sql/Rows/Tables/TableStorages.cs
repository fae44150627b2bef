using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Gives a table of the catalog its key and row layout.</summary>
internal static class TableStorages
{
    extension(Table table)
    {
        /// <summary>The layout is built on first use. A copy made by <c>with</c> inherits the cached one, and so builds its own.</summary>
        public TableStorage Storage => table.CachedStorage is TableStorage known && ReferenceEquals(known.Table, table)
            ? known : (TableStorage)(table.CachedStorage = new TableStorage(table));
    }
}
