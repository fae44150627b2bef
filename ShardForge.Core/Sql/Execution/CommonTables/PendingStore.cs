using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Execution.CommonTables;

/// <summary>Keeps what several parts of one statement write until all have run. Until then queries see the rows as they were, and only who
/// is about to write a key sees what another part has written there.</summary>
internal sealed class PendingStore(IRowStore store) : IRowStore
{
    private readonly Dictionary<byte[], byte[]?> _writes = new(ByteOrder.Instance);

    public bool LocksRows => store.LocksRows;

    /// <summary>Another part of the statement has changed the row, so this one leaves it alone.</summary>
    public bool HasChanged(byte[] key) => _writes.ContainsKey(key);

    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        store.GetManyAsync(keys, cancellationToken);

    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) => store.ScanAsync(range, options, cancellationToken);

    public ValueTask<(bool IsLocked, byte[]? Value)> TryLockAsync(
        byte[] key, bool isShared, bool waits, CancellationToken cancellationToken) =>
        store.TryLockAsync(key, isShared, waits, cancellationToken);

    public async ValueTask<byte[]?[]> GetToWriteAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        byte[]?[] values = await store.GetToWriteAsync(keys, cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
        {
            if (_writes.TryGetValue(keys[i].ToArray(), out byte[]? written))
                values[i] = written;
        }

        return values;
    }

    public bool InsistsOnSnapshot(byte[] key) => !HasChanged(key) && store.InsistsOnSnapshot(key);

    public void Put(byte[] key, byte[]? value) => _writes[key] = value;

    public void KeepUnchanged(byte[] key) => store.KeepUnchanged(key);

    public void KeepUnchanged(PlacedRange range) => store.KeepUnchanged(range);

    public void NoteChange(Table table, byte[] rowKey) => store.NoteChange(table, rowKey);

    public Guid NextRowId() => store.NextRowId();

    public void Apply()
    {
        foreach ((byte[] key, byte[]? value) in _writes)
            store.Put(key, value);
    }
}
