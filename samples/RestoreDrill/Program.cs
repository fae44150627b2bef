using System.Diagnostics;
using System.Globalization;
using ShardForge;
using ShardForge.Backup;
using ShardForge.Samples.RestoreDrill;
using ShardForge.Storage;
using ShardForge.Testing;

// Rehearses point-in-time recovery. Three nodes process transfers while a backup is taken and the archive stores every change. Then half of
// the accounts are deleted by mistake, and a node dies. The state just before the mistake is restored into a cluster with another storage
// engine and other numbers of nodes and shards, and the total balance is checked.
string folder = Directory.CreateTempSubdirectory("shardforge-drill-").FullName;
FolderObjectStore store = new(folder);
BackupEncryption encryption = BackupEncryption.FromPassphrase("a passphrase that is kept elsewhere");
const long Expected = Bank.AccountCount * Bank.StartBalance;
try
{
    DateTimeOffset before;
    await using (ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { FlushesReachDisk = true }))
    {
        await Bank.OpenAccountsAsync(cluster[0]);
        using CancellationTokenSource evening = new();
        long transfers = 0;
        Task[] clerks = [.. Enumerable.Range(0, 6).Select(clerk => TransferAsync(new Bank(cluster[clerk % 2]), new Random(clerk)))];

        BackupInfo nightly = await cluster[2].BackupAsync(store, new BackupOptions { Chain = "nightly", Encryption = encryption });
        Say($"backup of {nightly.Keys:N0} accounts as of {nightly.Timestamp.Time:HH:mm:ss.fff}, while transfers went on");
        await using BackupArchive first = await cluster[0].StartArchiveAsync(
            store, new ArchiveOptions { Chain = "nightly", Encryption = encryption });
        await using (BackupArchive second = await cluster[1].StartArchiveAsync(
            store, new ArchiveOptions { Chain = "nightly", Encryption = encryption }))
        {
            await Task.Delay(TimeSpan.FromSeconds(2));
            before = DateTimeOffset.UtcNow;
            await Task.Delay(TimeSpan.FromMilliseconds(50));
            long deleted = await new Bank(cluster[1]).DeleteHalfAsync();
            Say(
                $"{deleted:N0} accounts were deleted by mistake at {DateTimeOffset.UtcNow:HH:mm:ss.fff}, after "
                + $"{Interlocked.Read(ref transfers):N0} transfers");
            await cluster.KillAsync(2);
            await evening.CancelAsync();
            await Task.WhenAll(clerks);
            await first.DisposeAsync();
        }

        async Task TransferAsync(Bank bank, Random random)
        {
            while (!evening.IsCancellationRequested)
            {
                try
                {
                    await bank.TransferAsync(
                        random.Next(Bank.AccountCount), random.Next(Bank.AccountCount), random.Next(1, 500_00), CancellationToken.None);
                    Interlocked.Increment(ref transfers);
                }
                catch (ShardForgeException error) when (error.IsTransient || error is OutcomeUnknownException)
                {
                    // A leader was lost. Continue with the next transfer.
                }
            }
        }
    }

    BackupVerification verified = await Backups.VerifyAsync(store, "nightly", BackupCheck.Content);
    Say(verified.IsSound ? "the backup and the archive passed verification" : string.Join('\n', verified.Problems));

    long started = Stopwatch.GetTimestamp();
    await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(
        new ShardForgeConfig { Durable = false, ShardCount = 3, StorageEngine = StorageEngines.InMemory() });
    RestoreInfo info = await restored.RestoreAsync(store, new RestoreOptions { Chain = "nightly", At = before, Encryption = encryption });
    (int accounts, long sum) = await new Bank(restored).CountAsync();
    Say(
        $"restored as of {info.Timestamp.Time:HH:mm:ss.fff} in {Stopwatch.GetElapsedTime(started).TotalSeconds:0.0} s: {accounts:N0} "
        + $"accounts with {sum / 100m:N2}, {Expected / 100m:N2} expected");
    return verified.IsSound && accounts == Bank.AccountCount && sum == Expected ? 0 : 1;
}
finally
{
    Directory.Delete(folder, recursive: true);
}

static void Say(string line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
