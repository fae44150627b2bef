using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Replication;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>What the benchmarks of growth ask of a node's process, beyond SQL. A call is a line, and its answer is a number.</summary>
internal static class NodeCalls
{
    public const string Prefix = "growth ", RestoredDatabase = "restored";

    public const string Backup = "backup", Restore = "restore", Set = "set", IsBusy = "busy", Flush = "flush";
    public const string Shards = "shards", StoredBytes = "stored", Reset = "reset", IsHealthy = "healthy", Verify = "verify";

    private const string Chain = "growth";

    public static string Line(string call, string argument = "") => $"{Prefix}{call} {argument}";

    public static async Task<long> RunAsync(ShardForgeCluster node, string line)
    {
        string[] words = line[Prefix.Length..].Split(' ', count: 2);
        IReadOnlyList<ShardReplica> replicas = [.. node.Node.Replicas];
        switch (words[0])
        {
            case Backup:
                return (await node.Admin.BackupAsync(words[1], new BackupOptions { Chain = Chain, BytesPerSecond = 1L << 40 })).Bytes;
            case Restore:
                RestoreOptions options = new() { Chain = Chain, Database = "postgres", TargetDatabase = RestoredDatabase };
                return (await node.Admin.RestoreAsync(words[1], options)).Keys;
            case Set:
                await node.Settings.SetAsync(words[1].Split('=')[0], words[1].Split('=')[1]);
                return 0;
            case Reset:
                await node.Settings.ResetAsync(words[1]);
                return 0;
            case Verify:
                DataVerification found = await node.Admin.VerifyAsync();
                return found is { IsIntact: true, Skipped: [] } ? found.Bytes
                    : throw new InvalidOperationException(string.Join(' ', found.Damage.Concat<object>(found.Skipped)));
            case Flush:
                foreach (ShardReplica replica in replicas)
                    await replica.FlushAsync(CancellationToken.None);
                return 0;
            case IsHealthy:
                return node.GetStatus() is { IsReady: true, Health: ClusterHealth.Healthy } ? 1 : 0;
            case IsBusy:
                return replicas.Count(static it => it.HasStagedWrites || it.NeedsCleaning || it.EngineStatistics?.CompactionsRunning > 0);
            case Shards:
                return node.GetStatus().Shards.Count;
            case StoredBytes:
                return replicas.Sum(static replica => replica.EngineStatistics?.DiskBytes ?? 0);
            default:
                throw new ArgumentException($"There is no call '{words[0]}'.", nameof(line));
        }
    }
}
