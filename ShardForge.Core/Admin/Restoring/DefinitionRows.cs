using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;

namespace ShardForge.Admin.Restoring;

/// <summary>The catalog's rows out of a backup, for <see cref="CatalogReader"/>. Only to be read, and scanned forwards.</summary>
internal sealed class DefinitionRows(SortedDictionary<byte[], byte[]> rows) : IRowStore
{
    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        new(keys.Select(key => rows.GetValueOrDefault(key.ToArray())).ToArray());

    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        rows.Where(row => range.Contains(row.Key)).ToAsyncEnumerable();

    public void Put(byte[] key, byte[]? value) => throw new NotSupportedException();

    public Guid NextRowId() => throw new NotSupportedException();
}
