using ShardForge.Backup;

namespace ShardForge.Samples;

internal static class SettingsSnippets
{
    public static async Task ChangeAsync(ShardForgeCluster db)
    {
        // snippet: settings
        await db.Settings.SetAsync("history.window", "02:00:00");                        // or 2h
        await db.Settings.SetAsync(ClusterSetting.MoveBytesPerSecond, 16 * 1024 * 1024);
        SettingValue read = await db.Settings.GetAsync("shard.max-bytes");
        bool isMine = await db.Settings.TrySetAsync(read.Name, "20GiB", read.Revision);  // false: somebody changed it since
        foreach (SettingChange change in await db.Settings.GetHistoryAsync())            // the last 1,000, the newest first
            Console.WriteLine($"{change.At:u} {change.By}: {change.Name} {change.OldValue} -> {change.NewValue}");
        // end
        Console.WriteLine(isMine);
    }

    public static ShardForgeConfig WithColdStorage(Backup.IObjectStore store)
    {
        // snippet: cold-storage
        ShardForgeConfig config = new()
        {
            DataDirectory = "data",
            ColdStorage = new ColdStorageOptions { Store = store, After = TimeSpan.FromDays(7), CacheBytes = 4L << 30 },
        };
        // end
        return config;
    }

    public static ShardForgeConfig WithEncryption(string passphrase)
    {
        // snippet: encryption
        ShardForgeConfig config = new()
        {
            DataDirectory = "data",
            Encryption = new EncryptionOptions { Passphrase = passphrase },
        };
        // end
        return config;
    }

    public static ShardForgeConfig WithDisks()
    {
        // snippet: disks
        ShardForgeConfig config = new()
        {
            DataDirectory = "/ssd/db",
            LogDirectory = "/nvme/log",
            ShardDirectories = ["/disk1/db", "/disk2/db", "/disk3/db"],
        };
        // end
        return config;
    }
}
