using System.Data.Common;
using System.Globalization;
using ShardForge.Backup;
using ShardForge.Replication;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Backup;

/// <summary>
/// Tests backups and restores while nodes die, shards split and the store fails. A restore must return exactly the data of the backup's
/// timestamp, and no backup may be partly present.
/// </summary>
/// <remarks>CI runs a few rounds. <c>SHARDFORGE_BACKUP_ROUNDS</c> runs more, and <c>SHARDFORGE_SEED</c> repeats a run.</remarks>
[Category("Seeded")]
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class BackupFaultTests
{
    private const int AccountCount = 60, StartBalance = 1_000;
    private static readonly BackupOptions s_small = new() { Chain = "c", TableBytesMax = 2_000, BytesPerSecond = 0 };

    private static int Rounds => ReadNumber("SHARDFORGE_BACKUP_ROUNDS") ?? 2;

    [Category("Slow")]
    [Test]
    public async Task Every_backup_has_consistent_sums_while_nodes_die_and_shards_split()
    {
        Random random = NewRandom();
        MemoryStore store = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2, Seed = random.Next() });
        for (int i = 0; i < AccountCount; i++)
            await cluster[0].PutAsync(Account(i), $"{StartBalance}");
        using CancellationTokenSource end = new();
        Task clerk = TransferAsync(cluster[0], new Random(random.Next()), end.Token);
        List<BackupInfo> made = [];
        for (int round = 0; round < Rounds; round++)
        {
            // Node 0 runs the backup, while the nodes that it reads from die and restart and their shards split.
            Task<BackupInfo> backup = RepeatAsync(() => cluster[0].BackupAsync(store, s_small));
            int victim = random.Next(1, 3);
            await cluster.KillAsync(victim);
            await UntilServedAsync(() => cluster[0].SplitShardAsync(cluster[0].GetStatus().Shards[^1].ShardId));
            await cluster.RestartAsync(victim);
            made.Add(await backup);
        }

        await end.CancelAsync();
        await clerk;
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore)).Problems, Is.Empty);
        foreach (BackupInfo backup in made)
        {
            await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 3 });
            await target.RestoreAsync(store, new RestoreOptions { Chain = "c", AtTimestamp = backup.Timestamp });
            int sum = 0, count = 0;
            await foreach ((_, string balance) in target.ScanStringsAsync())
                (sum, count) = (sum + int.Parse(balance, CultureInfo.InvariantCulture), count + 1);
            Assert.That((count, sum), Is.EqualTo((AccountCount, AccountCount * StartBalance)), backup.Name);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_store_with_failures_and_torn_writes_yields_complete_backups_or_none()
    {
        Random random = NewRandom();
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        Dictionary<string, string> expected = [];
        int failures = 0;
        store.Writing = (name, bytes) =>
        {
            // A torn write: the store reports a failure, but keeps half of the object.
            if (random.Next(6) > 0)
                return Task.FromResult(bytes);
            Interlocked.Increment(ref failures);
            if (random.Next(2) == 0)
                store.Objects[name] = bytes[..(bytes.Length / 2)];
            throw new IOException("The store failed.");
        };
        for (int round = 0; round < 4 * Rounds; round++)
        {
            for (int i = 0; i < 100; i++)
                await ChangeAsync(db, expected, random);
            await RepeatAsync(() => db.BackupAsync(store, s_small));
        }

        Assert.That(failures, Is.GreaterThan(0));
        store.Writing = null;
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore)).Problems, Is.Empty);
        await AssertRestoresAsync(store, "c", expected);
    }

    [Category("Slow")]
    [Test]
    public async Task A_chain_of_incremental_backups_has_the_same_content_as_a_full_backup()
    {
        Random random = NewRandom();
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, HistoryWindow = TimeSpan.FromSeconds(1) });
        Dictionary<string, string> expected = [];
        for (int round = 0; round < 4 * Rounds; round++)
        {
            for (int i = 0; i < 150; i++)
                await ChangeAsync(db, expected, random);

            // Overwrite a value with one that expires immediately. The old value must not come back.
            string key = $"k{random.Next(200):D3}";
            await db.PutAsync(key, "over", new WriteOptions { TimeToLive = TimeSpan.FromMilliseconds(1) });
            expected.Remove(key);
            if (round % 2 == 1)
            {
                Timestamp now = await db.Node.Client.TakeTimestampAsync(CancellationToken.None);
                await UntilAsync(() => Array.TrueForAll([.. db.Node.Replicas], shard => shard.HistoryLimit > now), "history has passed");
                foreach (ShardReplica shard in db.Node.Replicas)
                    await shard.CompactAsync(default, CancellationToken.None);
            }

            Assert.That((await db.BackupAsync(store, s_small)).IsFull, Is.EqualTo(round == 0));
        }

        await db.BackupAsync(store, s_small with { Chain = "full" });
        await AssertRestoresAsync(store, "c", expected);
        await AssertRestoresAsync(store, "full", expected);
    }

    [Category("Slow")]
    [Test]
    public async Task An_archive_continues_through_failures_and_moves_between_nodes()
    {
        Random random = NewRandom();
        MemoryStore store = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Seed = random.Next() });
        Dictionary<string, string> expected = [];
        await ChangeAsync(cluster[0], expected, random);
        await cluster[0].BackupAsync(store, s_small);

        // A store should not throw this exception type, but the archive must continue anyway.
        store.Writing = (_, bytes) => random.Next(6) == 0 ? throw new InvalidOperationException("A bug of the store.") : Task.FromResult(bytes);
        Dictionary<Timestamp, Dictionary<string, string>> moments = [];
        for (int node = 0; node < 3; node++)
        {
            await using BackupArchive archive = await cluster[node].StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
            for (int i = 0; i < 30; i++)
                await ChangeAsync(cluster[node], expected, random);
            moments.Add(await cluster[node].Node.Client.TakeTimestampAsync(CancellationToken.None), new(expected));
            await archive.DisposeAsync();
            Assert.That(archive.RestorableUntil, Is.GreaterThanOrEqualTo(moments.Keys.Last()), archive.Problem);

            // No archive is running now. A backup in this period must not cause a gap.
            for (int i = 0; i < 10; i++)
                await ChangeAsync(cluster[node], expected, random);
            moments.Add(await cluster[node].Node.Client.TakeTimestampAsync(CancellationToken.None), new(expected));
            await ChangeAsync(cluster[node], expected, random);
            await RepeatAsync(() => cluster[node].BackupAsync(store, s_small));
        }

        store.Writing = null;
        foreach ((Timestamp at, Dictionary<string, string> state) in moments.SkipLast(1))
            await AssertRestoresAsync(store, "c", state, at);
    }

    [Category("Slow")]
    [Test]
    public async Task An_archive_stopped_while_a_dead_node_holds_the_lease_uploads_its_pending_changes()
    {
        MemoryStore store = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2, Durable = false });
        await cluster[0].BackupAsync(store, s_small);
        await using BackupArchive first = await cluster[0].StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
        await UntilAsync(() => !first.RestorableUntil.IsZero, "the first node sends");
        await using BackupArchive second = await cluster[1].StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });

        // In byte order, table rows lie between these two keys.
        await cluster[0].PutAsync("before", "1");
        await using (DbCommand define = cluster[0].Sql.CreateCommand("create table t (a int)"))
            await define.ExecuteNonQueryAsync();
        await cluster.KillAsync(0);
        await UntilServedAsync(async () => await cluster[1].PutAsync("\u00fcber", "2"));
        await second.DisposeAsync();
        Assert.That(second.Problem, Is.Null);
        await AssertRestoresAsync(store, "c", new() { ["before"] = "1", ["\u00fcber"] = "2" });
    }

    [Category("Slow")]
    [Test]
    public async Task An_archive_that_died_before_its_first_segment_is_resumed_from_before_a_newer_backup()
    {
        MemoryStore store = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = 1, ShardCount = 2, Durable = false });
        await cluster[0].BackupAsync(store, s_small);
        await using BackupArchive first = await cluster[0].StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
        await UntilAsync(() => !first.RestorableUntil.IsZero, "the archive has started");
        await cluster[0].PutAsync("k", "1");
        Timestamp between = await cluster[0].Node.Client.TakeTimestampAsync(CancellationToken.None);
        await cluster.KillAsync(0);
        await cluster.RestartAsync(0);
        await cluster[0].PutAsync("k", "2");
        await cluster[0].BackupAsync(store, s_small);

        BackupArchive second = await cluster[0].StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
        await second.DisposeAsync();

        Assert.That(second.Problem, Is.Null);
        await AssertRestoresAsync(store, "c", new() { ["k"] = "1" }, between);
        await AssertRestoresAsync(store, "c", new() { ["k"] = "2" });
    }

    private static Random NewRandom()
    {
        int seed = ReadNumber("SHARDFORGE_SEED") ?? TestContext.CurrentContext.Random.Next();
        TestContext.Out.WriteLine($"SHARDFORGE_SEED={seed}");
        return new Random(seed);
    }

    private static int? ReadNumber(string variable) =>
        int.TryParse(Environment.GetEnvironmentVariable(variable), CultureInfo.InvariantCulture, out int number) ? number : null;

    private static string Account(int number) => $"account{number:D2}";

    private static async Task TransferAsync(ShardForgeCluster db, Random random, CancellationToken end)
    {
        while (!end.IsCancellationRequested)
        {
            try
            {
                string from = Account(random.Next(AccountCount)), to = Account(random.Next(AccountCount));
                int amount = random.Next(10);
                await db.RunInTransactionAsync<bool>(async (transaction, _) =>
                {
                    await AddAsync(transaction, from, -amount);
                    await AddAsync(transaction, to, amount);
                    return true;
                }, cancellationToken: CancellationToken.None);
            }
            catch (ShardForgeException error) when (error.IsTransient || error is OutcomeUnknownException)
            {
                // A leader was lost.
            }
        }

        static async Task AddAsync(ShardForgeTransaction transaction, string account, int amount)
        {
            int balance = int.Parse((await transaction.GetStringAsync(account, CancellationToken.None))!, CultureInfo.InvariantCulture);
            await transaction.PutAsync(account, $"{balance + amount}", CancellationToken.None);
        }
    }

    private static async Task ChangeAsync(ShardForgeCluster db, Dictionary<string, string> expected, Random random)
    {
        string key = $"k{random.Next(200):D3}";
        if (random.Next(4) == 0)
        {
            await db.DeleteAsync(key);
            expected.Remove(key);
            return;
        }

        string value = Convert.ToHexString(BitConverter.GetBytes(random.NextInt64()));
        TimeSpan? life = random.Next(5) == 0 ? TimeSpan.FromHours(1) : null;
        await db.PutAsync(key, value, new WriteOptions { TimeToLive = life });
        expected[key] = value;
    }

    // Retries as a caller would. The next call resumes the backup.
    private static async Task<BackupInfo> RepeatAsync(Func<Task<BackupInfo>> backup)
    {
        for (int tries = 1; ; tries++)
        {
            try
            {
                return await backup();
            }
            catch (Exception error) when (tries < 200 && error is IOException or InvalidOperationException or ShardForgeException { IsTransient: true })
            {
                TestContext.Out.WriteLine($"try {tries}: {error.Message}");
            }
        }
    }

    private static async Task AssertRestoresAsync(
        IObjectStore store, string chain, Dictionary<string, string> expected, Timestamp? at = null)
    {
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await target.RestoreAsync(store, new RestoreOptions { Chain = chain, AtTimestamp = at });
        Dictionary<string, string> read = [];
        await foreach ((string key, string value) in target.ScanStringsAsync())
            read.Add(key, value);
        Assert.That(read, Is.EquivalentTo(expected), $"{chain} at {at}");
    }
}
