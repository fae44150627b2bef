using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>What a transaction has done to a table besides giving it new storage. The numbers are stored.</summary>
internal enum TableMark
{
    Truncated = 1,
    RestartedIdentity = 2,

    /// <summary>The transaction has rewritten the table, and has also inserted, updated or deleted rows.</summary>
    Written = 3,

    /// <summary>The transaction has copied the rows as they were, as <c>vacuum full</c> does. Version 0.5 does not say so.</summary>
    Moved = 4,

    /// <summary>The transaction has computed new values while it rewrote the table.</summary>
    Converted = 5,

    /// <summary>The journal has the table's truncates and its changes in every storage. Version 0.6 does not say so.</summary>
    Journaled = 6,
}

/// <summary>Tells the reader of a commit why a table has new storage, which the catalog alone does not show (R172).</summary>
/// <remarks><code>
/// 69 table marks    (database, table, mark)    always a tombstone
/// </code>
/// No version reads a tombstone as a row, so marks need no feature level. They go with the history of their commit.
/// </remarks>
internal static class TableMarks
{
    private static readonly TableStorage s_marks =
        SystemTables.Define(69, "table_marks", 3, ("database", SqlTypes.Int8), ("table", SqlTypes.Int8), ("mark", SqlTypes.Int4)).Storage;

    public static void Write(TransactionStore store, Table table, TableMark mark)
    {
        if (!SchemaNames.IsTemporary(table.Schema))
            store.WriteDerived(KeyOf(store.Database, table, mark), value: null);
    }

    /// <summary>Returns the function that tells whether the commit at a timestamp has left a mark on a table.</summary>
    public static async ValueTask<Func<Table, TableMark, bool>> ReadAsync(
        StoreClient client, DatabaseId database, Timestamp at, CancellationToken cancellationToken)
    {
        HashSet<byte[]> keys = await client
            .ExportAsync(SystemTables.RangeOf(s_marks.Table.Id, s_marks.Table.Id), at.Previous, at, cancellationToken)
            .Select(static row => row.Key).ToHashSetAsync(ByteOrder.Instance, cancellationToken).ConfigureAwait(false);
        return (table, mark) => keys.Contains(KeyOf(database, table, mark));
    }

    private static byte[] KeyOf(DatabaseId database, Table table, TableMark mark) =>
        s_marks.KeyOf([Cell.Number(database.Number), Cell.Number(table.Id), Cell.Number((long)mark)]);
}
