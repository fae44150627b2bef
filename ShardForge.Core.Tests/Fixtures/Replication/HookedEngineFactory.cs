using System.Buffers;
using ShardForge.Storage;

namespace ShardForge.Tests.Replication;

/// <summary>Creates storage engines with hooks around their writes and reads.</summary>
internal sealed class HookedEngineFactory(IStorageEngineFactory inner) : IStorageEngineFactory
{
    /// <summary>Called before the engine gets a batch. An exception fails the write.</summary>
    public Func<ValueTask> BeforeWrite { get; set; } = static () => default;

    /// <summary>Called after the engine has written the batch and before the caller learns of it.</summary>
    public Func<ValueTask> AfterWrite { get; set; } = static () => default;

    /// <summary>Called before a range is scanned.</summary>
    public Action<KeyRange> OnScan { get; set; } = static _ => { };

    /// <summary>Called before one version of a key is read.</summary>
    public Action OnVersionRead { get; set; } = static () => { };

    /// <summary>Called before a snapshot is taken.</summary>
    public Action OnSnapshot { get; set; } = static () => { };

    public bool UsesFileSystem => inner.UsesFileSystem;

    public async ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) =>
        new HookedEngine(this, await inner.OpenAsync(directory, cancellationToken));

    public async ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default) =>
        new HookedEngine(this, await inner.OpenAsync(context, cancellationToken));

    private sealed class HookedEngine(HookedEngineFactory hooks, IStorageEngine inner) : IStorageEngine
    {
        public bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null) =>
            inner.TryGet(key, value, snapshot);

        public bool TryGetVersion(
            ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null)
        {
            hooks.OnVersionRead();
            return inner.TryGetVersion(key, suffixBytes, suffix, value, snapshot);
        }

        public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            inner.GetAsync(key, cancellationToken);

        public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default) =>
            inner.PutAsync(key, value, cancellationToken);

        public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            inner.DeleteAsync(key, cancellationToken);

        public async ValueTask WriteAsync(
            StorageBatch batch, StorageDurability durability = StorageDurability.Flushed, CancellationToken cancellationToken = default)
        {
            await hooks.BeforeWrite();
            await inner.WriteAsync(batch, durability, cancellationToken);
            await hooks.AfterWrite();
        }

        public IStorageIterator Scan(KeyRange range, StorageScanOptions? options = null)
        {
            hooks.OnScan(range);
            return inner.Scan(range, options);
        }

        public IStorageSnapshot CreateSnapshot()
        {
            hooks.OnSnapshot();
            return inner.CreateSnapshot();
        }

        public ValueTask<IStorageTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default) =>
            inner.BeginTransactionAsync(cancellationToken);

        public ValueTask FlushAsync(CancellationToken cancellationToken = default) => inner.FlushAsync(cancellationToken);

        public ValueTask CompactAsync(KeyRange range = default, CancellationToken cancellationToken = default) =>
            inner.CompactAsync(range, cancellationToken);

        public ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken = default) =>
            inner.CheckpointAsync(directory, cancellationToken);

        public StorageStatistics GetStatistics() => inner.GetStatistics();

        public ValueTask DisposeAsync() => inner.DisposeAsync();
    }
}
