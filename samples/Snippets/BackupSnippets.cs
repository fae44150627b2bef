// snippet: backup archive restore-range restore
using ShardForge;
using ShardForge.Backup;
// end

namespace ShardForge.Samples;

/// <summary>Examples for docs/backup.md and docs/restore.md.</summary>
public static class BackupSnippets
{
    public static async Task BackUpAsync(ShardForgeCluster db, string passphrase)
    {
        // snippet: backup
        FolderObjectStore store = new("/mnt/backup/orders");
        BackupEncryption encryption = BackupEncryption.FromPassphrase(passphrase);
        BackupInfo made = await db.BackupAsync(store, new BackupOptions { Chain = "nightly", Encryption = encryption });
        Console.WriteLine($"{made.Keys} keys as of {made.Timestamp.Time}");
        await Backups.PruneAsync(store, "nightly", new BackupRetention { KeepFor = TimeSpan.FromDays(30) });
        // end
    }

    public static async Task ArchiveAsync(ShardForgeCluster db, IObjectStore store, BackupEncryption encryption, CancellationToken stopping)
    {
        // snippet: archive
        await using BackupArchive archive = await db.StartArchiveAsync(
            store, new ArchiveOptions { Chain = "nightly", Encryption = encryption }, stopping);
        await Task.Delay(Timeout.Infinite, stopping);           // for as long as the application runs
        // end
    }

    public static async Task RestoreRangeAsync(ShardForgeCluster db, IObjectStore store, BackupEncryption encryption)
    {
        // snippet: restore-range
        KeyRange orders = KeyRange.Prefix("order/");
        DateTimeOffset before = DateTimeOffset.Parse("2026-12-21T14:05:00Z");
        await db.DeleteRangeAsync(orders);
        await db.RestoreAsync(store, new RestoreOptions { Chain = "nightly", At = before, Range = orders, Encryption = encryption });
        // end
    }

    public static async Task RestoreAllAsync(IObjectStore store, BackupEncryption encryption)
    {
        // snippet: restore
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = "/var/lib/orders" });
        RestoreInfo restored = await db.RestoreAsync(store, new RestoreOptions { Chain = "nightly", Encryption = encryption });
        Console.WriteLine($"{restored.Keys} keys as of {restored.Timestamp.Time}");
        // end
    }
}
