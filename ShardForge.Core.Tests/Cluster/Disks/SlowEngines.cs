using System.Buffers;
using System.Collections.Concurrent;
using ShardForge.Storage;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>Opens engines whose writes, flushes, scrubs and closes a test can delay or fail.</summary>
internal sealed class SlowEngines(IStorageEngineFactory inner) : IStorageEngineFactory
{
    private readonly ConcurrentDictionary<IStorageEngine, string> _open = new();
    private volatile Func<string, string, Task>? _before;

    public string Name => inner.Name;

    public bool UsesFileSystem => inner.UsesFileSystem;

    /// <summary>Is awaited with the engine's directory and <c>write</c>, <c>flush</c>, <c>scrub</c> or <c>close</c>.</summary>
    public Func<string, string, Task>? Before { get => _before; set => _before = value; }

    /// <summary>The directories of the engines that are not closed yet.</summary>
    public string[] Open => [.. _open.Values];

    public ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) =>
        OpenAsync(new StorageEngineContext { Directory = directory }, cancellationToken);

    public async ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default)
    {
        IStorageEngine engine = await inner.OpenAsync(context, cancellationToken);
        return new Engine(this, engine, _open[engine] = context.Directory ?? "");
    }

    private sealed class Engine(SlowEngines owner, IStorageEngine inner, string directory) : IStorageEngine
    {
        public async ValueTask WriteAsync(
            StorageBatch batch, StorageDurability durability = StorageDurability.Flushed, CancellationToken cancellationToken = default)
        {
            await StepAsync("write");
            await inner.WriteAsync(batch, durability, cancellationToken);
        }

        public async ValueTask FlushAsync(CancellationToken cancellationToken = default)
        {
            await StepAsync("flush");
            await inner.FlushAsync(cancellationToken);
        }

        public void Scrub(Action<long> progress, CancellationToken cancellationToken = default)
        {
            StepAsync("scrub").Wait(cancellationToken);
            inner.Scrub(progress, cancellationToken);
        }

        public async ValueTask DisposeAsync()
        {
            try
            {
                await using (inner)
                    await StepAsync("close");
            }
            finally
            {
                owner._open.TryRemove(inner, out _);
            }
        }

        public bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null) =>
            inner.TryGet(key, value, snapshot);

        public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            inner.GetAsync(key, cancellationToken);

        public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default) =>
            inner.PutAsync(key, value, cancellationToken);

        public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            inner.DeleteAsync(key, cancellationToken);

        public IStorageIterator Scan(KeyRange range, StorageScanOptions? options = null) => inner.Scan(range, options);

        public IStorageSnapshot CreateSnapshot() => inner.CreateSnapshot();

        public ValueTask<IStorageTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default) =>
            inner.BeginTransactionAsync(cancellationToken);

        public ValueTask CompactAsync(KeyRange range = default, CancellationToken cancellationToken = default) =>
            inner.CompactAsync(range, cancellationToken);

        public ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken = default) =>
            inner.CheckpointAsync(directory, cancellationToken);

        public StorageStatistics GetStatistics() => inner.GetStatistics();

        private Task StepAsync(string step) => owner.Before?.Invoke(directory, step) ?? Task.CompletedTask;
    }
}
