using System.Globalization;
using ShardForge.Backup;
using ShardForge.Node;
using ShardForge.Node.Cold;
using ShardForge.Replication;

namespace ShardForge.Tests.Processes;

/// <summary>Uploads, splits or deletes cold data while a client writes, and is killed at a step of that work.</summary>
/// <remarks>It prints <c>ack {n} .</c> after the put of <c>live-{n}</c>, and <c>done .</c> if the work has ended first.</remarks>
internal static class ColdSession
{
    /// <param name="args">The session name, the data directory, the store's folder, the work and the step.</param>
    public static async Task<int> RunAsync(string[] args)
    {
        KillingFileSystem files = new();
        FolderObjectStore store = new(args[2], files);
        SkippedDays time = new();
        ShardForgeConfig config = new()
        {
            DataDirectory = args[1],
            ShardCount = 1,
            LocalAdministration = false,
            OperationTimeout = TimeSpan.FromMinutes(2),
            TimeProvider = time,
            ColdStorage = new ColdStorageOptions { Store = store, After = TimeSpan.FromHours(1), CacheBytes = 0 },
        };
        NodeEnvironment environment = new() { FileSystem = files, ColdRound = TimeSpan.FromMilliseconds(20), DiskReserveBytes = 0 };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
        await node.PutAsync("key-000000 and more", "makes the cold SSTable overlap with a newer one");
        await node.DeleteAsync("key-000000 and more");
        await SettleAsync(node);
        using CancellationTokenSource stop = new();
        Task writer = WriteAsync(node, stop.Token);

        files.KillBefore(int.Parse(args[4], CultureInfo.InvariantCulture));
        if (args[3] == "Split")
            await node.SplitShardAsync(node.GetStatus().Shards[0].ShardId);
        foreach (ShardReplica replica in args[3] == "Upload" ? [] : node.Node.Replicas)
            await replica.Engine.CompactAsync();
        do
        {
            time.Skip();
            await SettleAsync(node);
        }
        while (StubScan.Of(files, [args[1]], CancellationToken.None).Named.Count is int named && (named == 0
            || named != await store.ListAsync().CountAsync(static it => it.Name.EndsWith(".sst", StringComparison.Ordinal))));

        files.KillBefore(int.MaxValue);
        await stop.CancelAsync();
        await writer;
        await Console.Out.WriteAsync("done .\n");
        return 0;
    }

    private static async Task SettleAsync(ShardForgeCluster node)
    {
        for (long rounds = node.Node.Cold!.IdleRoundCount; node.Node.Cold.IdleRoundCount < rounds + 2;)
            await Task.Delay(10);
    }

    private static async Task WriteAsync(ShardForgeCluster node, CancellationToken stop)
    {
        for (int number = 0; !stop.IsCancellationRequested; number++)
        {
            try
            {
                await node.PutAsync($"live-{number}", $"{number}", cancellationToken: CancellationToken.None);
                await Console.Out.WriteAsync($"ack {number} .\n", CancellationToken.None);
            }
            catch (ShardForgeException error) when (error.IsTransient || error is OutcomeUnknownException)
            {
                // A put may become too old when a day is skipped.
            }
        }
    }

    private sealed class SkippedDays : TimeProvider
    {
        // The clock starts beyond the days that the parent has skipped.
        private int _days = 100;

        public void Skip() => Interlocked.Increment(ref _days);

        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddDays(Volatile.Read(ref _days));
    }
}
