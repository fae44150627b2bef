using ShardForge.Sql.Catalog;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Reads the store at any timestamp, merged with a transaction's own writes. These reads are not validated at commit.</summary>
internal sealed record RowSnapshot(SnapshotReads Reads, Timestamp At, OwnWrites Own)
{
    public static PlacedRange RangeOf(byte[] prefix) => new(NamespaceKey.Prefix(KeyNamespace.Tables, prefix), SlotRange.All);

    public static PlacedRange RangeOf(Table table, byte[] prefix) => RangeOf(prefix) with { Slots = table.Home };

    public static PlacedRange RowsOf(Table table) => RangeOf(table, table.Storage.PrefixOf(table.PrimaryKey));

    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(PlacedRange range, CancellationToken cancellationToken) =>
        Reads.ScanAsync(range, At, Own, new ScanOptions(), cancellationToken);

    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        byte[]?[] values = new byte[]?[keys.Count];
        List<int> others = new(keys.Count);
        for (int i = 0; i < values.Length; i++)
        {
            if (!Own.Buffered.TryGet(keys[i].Span, out values[i]))
                others.Add(i);
        }

        return Own.OverlayAsync(keys, Reads.FillAsync(keys, others, values, At, passesBarrier: true, cancellationToken), cancellationToken);
    }

    /// <summary>Returns those of the keys that exist, with their values.</summary>
    public async ValueTask<List<KeyValuePair<byte[], byte[]>>> FindAsync(byte[][] keys, CancellationToken cancellationToken)
    {
        byte[]?[] values = await GetManyAsync(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), cancellationToken)
            .ConfigureAwait(false);
        return [.. keys.Zip(values).Where(static pair => pair.Second is not null)
            .Select(static pair => KeyValuePair.Create(pair.First, pair.Second!))];
    }
}
