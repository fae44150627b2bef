using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;

namespace ShardForge.Admin.Restoring;

/// <summary>A read-only, forward-only row store over the catalog rows of a backup, for <see cref="CatalogReader"/>.</summary>
internal sealed class BackupCatalogRowStore(SortedDictionary<byte[], byte[]> rows) : IRowStore
{
    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        new(keys.Select(key => rows.GetValueOrDefault(key.ToArray())).ToArray());

    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        rows.Where(row => range.Contains(row.Key)).ToAsyncEnumerable();

    public Guid NextRowId() => throw new NotSupportedException();
}
