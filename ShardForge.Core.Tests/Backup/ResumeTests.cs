using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Mvcc;

namespace ShardForge.Tests.Backup;

/// <summary>Interrupted backups and restores resume where they stopped.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ResumeTests
{
    private static readonly BackupOptions s_small = new() { Chain = "c", TableBytesMax = 4_000 };

    [Test]
    public async Task A_call_that_has_paused_since_its_timestamp_builds_on_nothing_later([Values] bool isOtherFinished)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        SortedDictionary<string, string> expected = new(StringComparer.Ordinal);
        for (int i = 0; i < 300; i++)
            await db.PutAsync($"k{i:D4}", expected[$"k{i:D4}"] = Noise($"k{i}"));
        TaskCompletionSource paused = new(), goesOn = new();
        store.Listing = () => paused.TrySetResult() ? goesOn.Task : Task.CompletedTask;
        Task<BackupInfo> first = db.BackupAsync(store, s_small);
        await paused.Task;

        await db.PutAsync("k0001", "later");
        Timestamp later = (await db.GetFeedPositionAsync()).Timestamp;
        int tables = 0;
        store.Writing = (name, bytes) => !isOtherFinished && name.Contains("/tables/", StringComparison.Ordinal)
            && Interlocked.Increment(ref tables) == 3 ? throw new IOException("The store is away.") : Task.FromResult(bytes);
        Task other = db.BackupAsync(store, s_small);
        await other.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.That(other.IsCompletedSuccessfully, Is.EqualTo(isOtherFinished));
        goesOn.SetResult();
        BackupInfo made = await first;

        Assert.That(made.IsFull, Is.EqualTo(!isOtherFinished));
        Assert.That(made.Timestamp >= later, Is.EqualTo(isOtherFinished), "an increment is not older than its base");
        if (isOtherFinished)
            expected["k0001"] = "later";
        await CheckAsync(store, null, expected);
    }

    [Test]
    public async Task Increments_go_on_after_a_call_that_failed_once_its_manifest_was_written()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.PutAsync("key", "value");
        store.Writing = static (name, bytes) => name.Contains("/known/", StringComparison.Ordinal)
            ? throw new IOException("The store is away.") : Task.FromResult(bytes);
        await Assert.ThrowsAsync<IOException>(() => db.BackupAsync(store, s_small));
        store.Writing = null;

        await db.BackupAsync(store, s_small);

        Assert.That((await db.BackupAsync(store, s_small)).IsFull, Is.False);
    }

    // A node that pauses for longer than its lease finds that another one has resumed its backup.
    [Test]
    public async Task A_backup_that_another_call_has_finished_meanwhile_stays_and_a_new_one_is_made()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.PutAsync("key", "value");
        (string Name, byte[] Bytes)? other = null;
        store.Writing = (name, bytes) =>
        {
            if (other is null && name.EndsWith("/manifest.json", StringComparison.Ordinal))
            {
                BackupManifest own = CheckedJson.Read(name, bytes, CatalogJson.Default.BackupManifest);
                other = (name, store.Objects[name] =
                    CheckedJson.Write(own with { Timestamp = own.Timestamp + 1 }, CatalogJson.Default.BackupManifest));
            }

            return Task.FromResult(bytes);
        };

        BackupInfo made = await db.BackupAsync(store, s_small);

        Assert.That(store.Objects[other!.Value.Name], Is.EqualTo(other.Value.Bytes));
        Assert.That(other.Value.Name, Does.Not.Contain(made.Name));
        await CheckAsync(store, null, new(StringComparer.Ordinal) { ["key"] = "value" });
    }

    [Category("Slow")]
    [TestCase(false)]
    [TestCase(true)]
    public async Task An_interrupted_backup_resumes_where_it_stopped(bool isEncrypted)
    {
        MemoryStore store = new();
        BackupOptions options = s_small with { Encryption = isEncrypted ? BackupEncryption.FromPassphrase("p") : null };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 3 });
        SortedDictionary<string, string> expected = new(StringComparer.Ordinal);
        for (int i = 0; i < 1_000; i++)
            await PutAsync($"k{i:D4}", $"first {i}");

        // The backup is interrupted in the middle of the eighth SSTable.
        int tables = 0;
        store.Writing = (name, bytes) => name.Contains("/tables/", StringComparison.Ordinal) && Interlocked.Increment(ref tables) == 8
            ? throw new IOException("The store is away.")
            : Task.FromResult(bytes);
        await Assert.ThrowsAsync<IOException>(() => db.BackupAsync(store, options));
        Assert.That(await Backups.ListAsync(store).CountAsync(), Is.Zero);
        string[] before = [.. store.Objects.Keys.Where(static name => name.Contains("/tables/", StringComparison.Ordinal))];
        Assert.That(before, Has.Length.EqualTo(7));

        // Changes to keys that were already copied must be in the backup too, because its timestamp is that of the second call.
        await PutAsync("k0003", "second");
        await PutAsync("k0003a", "new");
        await db.DeleteAsync("k0004");
        expected.Remove("k0004");
        await PutAsync("k0999", "second");
        store.Puts.Clear();
        BackupInfo made = await db.BackupAsync(store, options);
        Assert.That(made.IsFull);
        int sentAgain = store.Puts.Count(static name => name.Contains("/tables/", StringComparison.Ordinal));
        BackupManifest manifest = await new BackupCatalog(store).ReadManifestAsync("c", made.Name, CancellationToken.None);
        Assert.That(manifest.Objects, Has.Count.EqualTo(before.Length + sentAgain), "no table was sent again");
        Assert.That(before, Is.SubsetOf(manifest.Objects.Select(part => $"c/{made.Name}/{part.Name}")));
        Assert.That(store.Objects.Keys, Has.None.EndsWith("progress.json"));
        await CheckAsync(store, options.Encryption, expected);

        // An incremental backup resumes too.
        for (int i = 0; i < 1_000; i += 2)
            await PutAsync($"k{i:D4}", $"third {i}");
        tables = 3;
        await Assert.ThrowsAsync<IOException>(() => db.BackupAsync(store, options));
        await PutAsync("k0000", "fourth");
        store.Puts.Clear();
        made = await db.BackupAsync(store, options);
        Assert.That(made.IsFull, Is.False);
        sentAgain = store.Puts.Count(static name => name.Contains("/tables/", StringComparison.Ordinal));
        manifest = await new BackupCatalog(store).ReadManifestAsync("c", made.Name, CancellationToken.None);
        Assert.That(manifest.Objects, Has.Count.EqualTo(sentAgain + 4));
        await CheckAsync(store, options.Encryption, expected);

        async Task PutAsync(string key, string value)
        {
            value += Noise(key);
            await db.PutAsync(key, value);
            expected[key] = value;
        }
    }

    [Test]
    [Category("Slow")]
    public async Task A_backup_of_many_SSTables_stores_its_progress_seldom_and_still_resumes()
    {
        const int Keys = 1_500, InterruptedAt = 1_200;
        MemoryStore store = new();
        BackupOptions options = s_small with { TableBytesMax = 1, BytesPerSecond = 0 };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        SortedDictionary<string, string> expected = new(StringComparer.Ordinal);
        WriteBatch batch = new();
        for (int i = 0; i < Keys; i++)
            batch.Put($"k{i:D4}", expected[$"k{i:D4}"] = Noise($"{i}"));
        await db.WriteAsync(batch);

        int tables = 0;
        store.Writing = (name, bytes) =>
            name.Contains("/tables/", StringComparison.Ordinal) && Interlocked.Increment(ref tables) == InterruptedAt
                ? throw new IOException("The store is away.")
                : Task.FromResult(bytes);
        await Assert.ThrowsAsync<IOException>(() => db.BackupAsync(store, options));
        Assert.That(store.Puts.Count(static name => name.EndsWith("progress.json", StringComparison.Ordinal)), Is.LessThan(Keys / 5));

        await db.BackupAsync(store, options);
        Assert.That(tables, Is.InRange(Keys, Keys + (Keys / 30)), "few SSTables were sent again");
        await CheckAsync(store, encryption: null, expected);
    }

    [Test]
    public async Task An_interrupted_restore_resumes_even_if_the_chain_has_grown()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        for (int i = 0; i < 500; i++)
            await db.PutAsync($"k{i:D4}", $"{i}" + Noise($"{i}"));
        BackupInfo made = await db.BackupAsync(store, s_small);
        BackupManifest manifest = await new BackupCatalog(store).ReadManifestAsync("c", made.Name, CancellationToken.None);
        string damaged = $"c/{made.Name}/{manifest.Objects[3].Name}";
        store.Objects[damaged][10] ^= 1;
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await Assert.ThrowsAsync<CorruptionException>(() => target.RestoreAsync(store, new RestoreOptions { Chain = "c" }));
        store.Objects[damaged][10] ^= 1;

        await db.PutAsync("k0000", "later");
        await db.BackupAsync(store, s_small);
        RestoreInfo restored = await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(restored.Timestamp, Is.EqualTo(made.Timestamp), "the call that goes on is of the moment of the first");
        Assert.That(restored.Keys, Is.LessThan(400), "tables that were applied are not applied again");
        Assert.That(await target.ScanStringsAsync().CountAsync(), Is.EqualTo(500));
        Assert.That(await target.GetStringAsync("k0000"), Is.EqualTo("0" + Noise("0")));
    }

    [Test]
    public async Task Of_two_concurrent_restores_one_completes_and_the_other_changes_nothing()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        for (int i = 0; i < 300; i++)
            await db.PutAsync($"k{i:D4}", "1");
        await db.BackupAsync(store, s_small);
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        Task<RestoreInfo>[] calls = [.. Enumerable.Range(0, 2).Select(_ => target.RestoreAsync(store, new RestoreOptions { Chain = "c" }))];
        Task<RestoreInfo> first = await Task.WhenAny(calls), second = calls.Single(call => call != first);
        await first;
        await target.PutAsync("k0000", "2");
        await Assert.ThrowsAsync<InvalidOperationException>(() => second);
        Assert.That(await target.GetStringAsync("k0000"), Is.EqualTo("2"));
    }

    [Test]
    public async Task All_versions_of_a_key_are_in_one_SSTable()
    {
        MemoryStore store = new();
        ConcurrentBag<StoredTable> tables = [];
        await using RunWriter run = new(store, "f", key: null, tableBytesMax: 1)
        {
            Stored = (table, _) =>
            {
                tables.Add(table);
                return Task.CompletedTask;
            },
        };
        foreach (string key in new[] { "a", "b", "c" })
        {
            for (ulong commit = 9; commit > 0; commit--)
                await run.AddAsync(
                    new VersionRow([(byte)key[0]], new StoredVersion { Commit = new Timestamp(commit) }, new byte[5_000]),
                    CancellationToken.None);
        }

        await run.FinishAsync(CancellationToken.None);
        Assert.That(tables.Select(static table => table.Details.Rows), Is.EqualTo(new[] { 9, 9, 9 }));
    }

    // Returns incompressible text, so that the SSTables fill up despite compression.
    private static string Noise(string of) => Convert.ToBase64String(SHA512.HashData(Encoding.UTF8.GetBytes(of)));

    private static async Task CheckAsync(IObjectStore store, BackupEncryption? encryption, SortedDictionary<string, string> expected)
    {
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore, encryption)).Problems, Is.Empty);
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await target.RestoreAsync(store, new RestoreOptions { Chain = "c", Encryption = encryption });
        SortedDictionary<string, string> read = new(StringComparer.Ordinal);
        await foreach ((string key, string value) in target.ScanStringsAsync())
            read.Add(key, value);
        Assert.That(read, Is.EqualTo(expected));
    }
}
