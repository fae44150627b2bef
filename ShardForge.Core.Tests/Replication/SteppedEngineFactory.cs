using System.Buffers;
using System.Threading.Channels;
using ShardForge.Storage;

namespace ShardForge.Tests.Replication;

/// <summary>Creates in-memory engines whose asynchronous steps a test can hold or fail, one at a time.</summary>
internal sealed class SteppedEngineFactory : IStorageEngineFactory
{
    private readonly IStorageEngineFactory _inner = StorageEngines.InMemory();
    private volatile Channel<(string Name, TaskCompletionSource Go)>? _steps;

    public bool UsesFileSystem => _inner.UsesFileSystem;

    /// <summary>Called before a range is scanned.</summary>
    public Action<KeyRange> OnScan { get; set; } = static _ => { };

    /// <summary>Runs an operation, and checks at each step that it neither ends nor begins another step while that one is held.</summary>
    /// <param name="operation">The operation.</param>
    /// <param name="failing">The number of the step that fails, counted from 1, or 0 for none.</param>
    /// <returns>The names of the steps, and then "failed" if the operation has ended with an I/O error.</returns>
    public async Task<string> TraceAsync(Func<Task> operation, int failing = 0)
    {
        Channel<(string Name, TaskCompletionSource Go)> steps = _steps = Channel.CreateUnbounded<(string, TaskCompletionSource)>();
        List<string> names = [];
        Task running = RunAsync();
        await foreach ((string name, TaskCompletionSource go) in steps.Reader.ReadAllAsync())
        {
            await Task.Delay(10);
            names.Add(_steps is null || steps.Reader.Count > 0 ? $"{name} (not awaited)" : name);
            if (names.Count == failing)
                go.SetException(new IOException("The step has failed."));
            else
                go.SetResult();
        }

        try
        {
            await running;
        }
        catch (IOException)
        {
            names.Add("failed");
        }

        return string.Join(' ', names);

        async Task RunAsync()
        {
            try
            {
                await operation().WaitAsync(TimeSpan.FromMinutes(2));
            }
            finally
            {
                _steps = null;
                steps.Writer.Complete();
            }
        }
    }

    /// <summary>Takes a step, which waits for its turn if an operation is being traced.</summary>
    public Task StepAsync(string name)
    {
        TaskCompletionSource go = new(TaskCreationOptions.RunContinuationsAsynchronously);
        return _steps?.Writer.TryWrite((name, go)) == true ? go.Task : Task.CompletedTask;
    }

    public async ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) =>
        new SteppedEngine(this, await _inner.OpenAsync(directory, cancellationToken));

    public async ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default) =>
        new SteppedEngine(this, await _inner.OpenAsync(context, cancellationToken));

    private sealed class SteppedEngine(SteppedEngineFactory steps, IStorageEngine inner) : ITombstoneEngine
    {
        public bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null) =>
            inner.TryGet(key, value, snapshot);

        public bool TryGetVersion(
            ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null) =>
            inner.TryGetVersion(key, suffixBytes, suffix, value, snapshot);

        public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            inner.GetAsync(key, cancellationToken);

        public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default) =>
            inner.PutAsync(key, value, cancellationToken);

        public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            inner.DeleteAsync(key, cancellationToken);

        public ValueTask WriteAsync(
            StorageBatch batch, StorageDurability durability = StorageDurability.Flushed, CancellationToken cancellationToken = default) =>
            AfterAsync("write", () => inner.WriteAsync(batch, durability, cancellationToken));

        public IStorageIterator Scan(KeyRange range, StorageScanOptions? options = null)
        {
            steps.OnScan(range);
            return inner.Scan(range, options);
        }

        public IStorageSnapshot CreateSnapshot() => inner.CreateSnapshot();

        public ValueTask<IStorageTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default) =>
            inner.BeginTransactionAsync(cancellationToken);

        public ValueTask FlushAsync(CancellationToken cancellationToken = default) =>
            AfterAsync("flush", () => inner.FlushAsync(cancellationToken));

        public ValueTask CompactAsync(KeyRange range = default, CancellationToken cancellationToken = default) =>
            AfterAsync("compact", () => inner.CompactAsync(range, cancellationToken));

        public ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken = default) =>
            AfterAsync("checkpoint", () => inner.CheckpointAsync(directory, cancellationToken));

        public StorageStatistics GetStatistics() => inner.GetStatistics();

        public ValueTask DisposeAsync() => AfterAsync("close", inner.DisposeAsync);

        private async ValueTask AfterAsync(string name, Func<ValueTask> step)
        {
            await steps.StepAsync(name);
            await step();
        }
    }
}
