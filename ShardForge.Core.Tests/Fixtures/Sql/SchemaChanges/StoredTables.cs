using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Inspects the stored keys of tables directly, below the SQL layer.</summary>
internal static class StoredTables
{
    public static SchemaChangeService Changes(this ShardForgeCluster node) => node.Node.Sql.SchemaChanges;

    /// <summary>Makes schema changes treat tables of a few rows like large ones, and detects abandoned jobs quickly.</summary>
    public static void Hurry(this ShardForgeCluster node) =>
        (node.Changes().SmallTableRowsMax, node.Changes().Round) = (2, TimeSpan.FromMilliseconds(200));

    /// <summary>Asserts that every index has exactly the entries of its table's rows, with the right values and slots.</summary>
    public static async Task AssertIndexesAgreeAsync(this ShardForgeCluster node)
    {
        (CatalogImage catalog, List<KeyValuePair<byte[], byte[]>> stored) = await ReadAsync(node);
        foreach (Table table in catalog.Tables)
        {
            foreach (TableIndex index in table.Indexes.Skip(1))
            {
                IEnumerable<string> wanted = Of(table.PrimaryKey)
                    .Select(row => table.Storage.EntryOf(index, table.Storage.Read(row.Key, row.Value)))
                    .OfType<StoredEntry>().Select(static entry => Show(entry.Key, entry.Value!)).Order(StringComparer.Ordinal);
                Assert.That(Of(index).Select(static entry => Show(entry.Key, entry.Value)).ToArray(), Is.EqualTo(wanted.ToArray()),
                    $"index {index.Name} of {table.Name}");
            }

            IEnumerable<KeyValuePair<byte[], byte[]>> Of(TableIndex index) =>
                stored.Where(entry => NamespaceKey.BytesOf(entry.Key).StartsWith(table.Storage.PrefixOf(index)));
        }

        static string Show(byte[] key, byte[] value) => $"{Convert.ToHexString(key)} {Convert.ToHexString(value)}";
    }

    /// <summary>Waits until no schema change job is left, and no row or index entry that the catalog does not refer to.</summary>
    public static Task UntilSweptAsync(this ShardForgeCluster node) => SqlCalls.UntilAsync(
        async () =>
        {
            if (await JobRows.ReadAllAsync(node.Node.Client, default).AnyAsync())
                return false;
            (CatalogImage catalog, List<KeyValuePair<byte[], byte[]>> stored) = await ReadAsync(node);
            byte[][] prefixes = [.. catalog.Tables.SelectMany(static table => table.Indexes.Select(table.Storage.PrefixOf))];
            return stored.TrueForAll(entry =>
                !IsRowOrEntry(entry.Key) || Array.Exists(prefixes, prefix => NamespaceKey.BytesOf(entry.Key).StartsWith(prefix)));
        },
        "the sweep");

    public static bool IsRowOrEntry(byte[] key)
    {
        ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(key);
        return KeyEncoding.ReadInteger(ref rest) is < 0 or >= Oids.FirstUserId && KeyEncoding.ReadInteger(ref rest) > 0;
    }

    private static async Task<(CatalogImage, List<KeyValuePair<byte[], byte[]>>)> ReadAsync(ShardForgeCluster node)
    {
        ClientTransaction transaction = await node.Node.Client.BeginTransactionAsync(new() { Timeout = SqlCalls.Limit }, default);
        try
        {
            TransactionStore store = new(transaction, node.Node.Client);
            return (await node.Node.Sql.Catalogs.ReadAsync(store, default),
                await store.ScanAsync(RowSnapshot.RangeOf([]), new ScanOptions(), default).ToListAsync());
        }
        finally
        {
            transaction.Rollback();
        }
    }
}
