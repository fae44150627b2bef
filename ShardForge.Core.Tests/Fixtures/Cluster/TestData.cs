using System.Text;

namespace ShardForge.Tests.Cluster;

/// <summary>Helpers for tests that use the public key-value API.</summary>
internal static class TestData
{
    public static byte[] Bytes(string text) => Encoding.UTF8.GetBytes(text);

    public static string? Text(byte[]? bytes) => bytes is null ? null : Encoding.UTF8.GetString(bytes);

    public static async Task<List<string>> ScanAsync(IKeyValueStore store, KeyRange range, ScanOptions? options = null)
    {
        List<string> entries = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in store.ScanAsync(range, options))
            entries.Add($"{Text(entry.Key)}={Text(entry.Value)}");
        return entries;
    }

    /// <summary>Makes a single node commit as a multi-node cluster does: through routed requests, and with locks across shards.</summary>
    public static ShardForgeCluster WithLocks(this ShardForgeCluster node, bool takesLocks = true)
    {
        if (takesLocks)
            node.Node.Transactions.FindLocalReplica = null;
        return node;
    }

    /// <summary>Polls a condition for at most 30 seconds. <paramref name="what"/> describes the condition in the failure message.</summary>
    public static Task UntilAsync(Func<bool> condition, string what) => UntilAsync(condition, TimeSpan.FromSeconds(30), what);

    /// <summary>
    /// Polls a condition for at most <paramref name="within"/>. Use this overload for work that takes longer on a busy machine.
    /// </summary>
    public static async Task UntilAsync(Func<bool> condition, TimeSpan within, string what)
    {
        using CancellationTokenSource limit = new(within);
        using PeriodicTimer timer = new(TimeSpan.FromMilliseconds(10));
        while (!condition())
        {
            try
            {
                await timer.WaitForNextTickAsync(limit.Token);
            }
            catch (OperationCanceledException)
            {
                Assert.Fail($"not within {within.TotalSeconds:0} s: {what}");
            }
        }
    }

    /// <summary>
    /// Retries <paramref name="work"/> for at most a minute after transient errors and unknown outcomes, such as a leader change causes.
    /// The work must be idempotent.
    /// </summary>
    public static async Task UntilServedAsync(Func<Task> work)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(60));
        while (true)
        {
            try
            {
                await work();
                return;
            }
            catch (ShardForgeException error) when (error is { IsTransient: true } or OutcomeUnknownException && !limit.IsCancellationRequested)
            {
                // Retry.
            }
        }
    }
}

/// <summary>A temporary folder for one test. Disposing it deletes the folder and its contents.</summary>
internal sealed class TempFolder : IDisposable
{
    public TempFolder() => Path = Directory.CreateTempSubdirectory("shardforge-test-").FullName;

    public string Path { get; }

    public static implicit operator string(TempFolder folder) => folder.Path;

    public void Dispose()
    {
        if (Directory.Exists(Path))
            Directory.Delete(Path, recursive: true);
    }
}
