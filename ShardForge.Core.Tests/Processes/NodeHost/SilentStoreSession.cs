using System.Globalization;
using System.Security.Cryptography;
using ShardForge.Backup;
using ShardForge.Node;

namespace ShardForge.Tests.Processes;

/// <summary>Writes and reads while far more calls than the pool may have threads wait for an object store that is silent.</summary>
internal static class SilentStoreSession
{
    private const int Keys = 1_000;

    /// <param name="args">The session name, the directory and the number of scans.</param>
    /// <returns>Zero. If the pool is starved, the process hangs.</returns>
    public static async Task<int> RunAsync(string[] args)
    {
        SilentStore store = new(new FolderObjectStore(Path.Combine(args[1], "store")));
        ShardForgeConfig config = new()
        {
            DataDirectory = Path.Combine(args[1], "data"),
            ShardCount = 1,
            OperationTimeout = TimeSpan.FromMinutes(2),
            ColdStorage = new ColdStorageOptions { Store = store, After = TimeSpan.Zero },
        };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            config, new NodeEnvironment { ColdRound = TimeSpan.FromMilliseconds(20), ColdReadTimeout = TimeSpan.FromHours(1) }, default);
        WriteBatch batch = new();
        for (int number = 0; number < Keys; number++)
            batch.Put(KeyOf(number), RandomNumberGenerator.GetBytes(500));
        await node.WriteAsync(batch);
        await node.Admin.CompactAsync();
        while (node.Node.Telemetry.GetStorageStatistics().ColdBytes == 0)
            await Task.Delay(20);

        int threads = Environment.ProcessorCount + 8;
        if (!ThreadPool.SetMinThreads(Environment.ProcessorCount, 1) || !ThreadPool.SetMaxThreads(threads, threads))
            throw new InvalidOperationException("The pool could not be limited.");
        TaskCompletionSource silence = new(TaskCreationOptions.RunContinuationsAsynchronously);
        store.Answers = silence.Task;
        Task<bool>[] calls = [.. Enumerable.Range(0, int.Parse(args[2], CultureInfo.InvariantCulture)).SelectMany(number => new[]
        {
            Task.Run(async () => await node.ScanAsync(KeyRange.Prefix("key-"u8.ToArray())).CountAsync() == Keys),
            Task.Run(async () => !await node.CompareAndSetAsync(KeyOf(100 + (number % 800)), new byte[1], new byte[1])),
        })];
        for (int number = 0; number < 20; number++)
        {
            await node.PutAsync("new", $"{number}");
            if (await node.GetStringAsync("new") != $"{number}")
                throw new InvalidOperationException("A hot key has a wrong value.");
        }

        silence.SetResult();
        return (await Task.WhenAll(calls)).Contains(false) ? throw new InvalidOperationException("A cold read was wrong.") : 0;
    }

    private static byte[] KeyOf(int number) => System.Text.Encoding.UTF8.GetBytes($"key-{number:D6}");

    private sealed class SilentStore(IObjectStore inner) : IObjectStore
    {
        public Task Answers { get; set; } = Task.CompletedTask;

        public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default) =>
            inner.PutAsync(name, content, onlyIfAbsent, cancellationToken);

        public async Task<Stream> OpenReadAsync(
            string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
        {
            // The probe reads one byte. It succeeds, so the node never learns that the store is down.
            if (length != 1)
                await Answers.WaitAsync(cancellationToken);
            return await inner.OpenReadAsync(name, offset, length, cancellationToken);
        }

        public IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default) =>
            inner.ListAsync(prefix, cancellationToken);

        public Task DeleteAsync(string name, CancellationToken cancellationToken = default) => inner.DeleteAsync(name, cancellationToken);
    }
}
