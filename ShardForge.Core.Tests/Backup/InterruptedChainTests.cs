using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using ShardForge.Mvcc;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the exact data that backups, archives and restores yield when they stop and go on at any step.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class InterruptedChainTests
{
    private static readonly BackupOptions s_backup = new() { Chain = "c", TableBytesMax = 1, BytesPerSecond = 0 };
    private static readonly RestoreOptions s_restore = new() { Chain = "c" };
    private static readonly ArchiveOptions s_archive = new() { Chain = "c" };

    [Test]
    [Category("Slow")]
    public async Task A_backup_that_is_interrupted_again_and_again_amid_writes_has_the_state_of_its_last_call([Values] bool isRange)
    {
        Random random = new(5);
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create table t (k int primary key, v int unique)");
        BackupOptions options = s_backup with { Range = isRange ? KeyRange.Between("k1"u8.ToArray(), "k8"u8.ToArray()) : KeyRange.All };
        int version = 0, left = 0;
        store.Writing = (name, bytes) => name.EndsWith(".sst", StringComparison.Ordinal) && Interlocked.Decrement(ref left) < 0
            ? throw new IOException() : Task.FromResult(bytes);
        for (int round = 0; round < 2; round++)
        {
            await ChangeAsync(12);
            foreach (int tables in new[] { 4, 1, 9, 2, 40, 1, 3 })
            {
                left = tables;
                await ((Task)db.BackupAsync(store, options)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                await ChangeAsync(4);
            }

            left = int.MaxValue;
            await db.BackupAsync(store, options);
            await using ShardForgeCluster target = await OpenAsync();
            await target.RestoreAsync(store, s_restore);
            Assert.That(await TestData.ScanAsync(target, KeyRange.All), Is.EqualTo(await TestData.ScanAsync(db, options.Range)));
            Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore)).Problems, Is.Empty);
            if (isRange)
                continue;
            Assert.That(await target.RunAsync("select * from t order by k"), Is.EqualTo(await db.RunAsync("select * from t order by k")));
            Assert.That((await target.Admin.CheckAsync()).Problems, Is.Empty);
        }

        async Task ChangeAsync(int count)
        {
            for (int i = 0; i < count; i++)
            {
                // A key that ends in a zero byte is the first one after the key at which a backup may have stopped.
                int row = random.Next(9);
                string key = $"k{row}" + new string('\0', random.Next(2));
                bool deletes = random.Next(4) == 0;
                await db.WriteAsync(deletes ? new WriteBatch().Delete(key) : new WriteBatch().Put(key, $"{++version}"));
                await db.RunAsync($"delete from t where k = {row}; insert into t select {row}, {version} where not {deletes}");
            }
        }
    }

    [Test]
    public async Task A_restore_that_fails_at_every_table_in_turn_ends_with_the_versions_of_its_moment([Values(2, 3, 4, 5, 6)] int hour)
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(1, await chain.BackUpAsync(0));
        await AddSegmentAsync(chain, 1, 4, Deleted("a", 4), Row("a", Hour(2), "2"), Expired("b", 3), Row("c", Hour(3), "3"));
        await AddSegmentAsync(
            chain, 3, 6, Row("a", Hour(6), "6"), Deleted("a", 4), Row("b", Hour(5), "5"), Deleted("c", 6), Row("c", Hour(5), "5"));
        await using ShardForgeCluster db = await OpenAsync();
        RestoreOptions options = s_restore with { Range = KeyRange.From("a"u8.ToArray()), AtTimestamp = Hour(hour) };
        HashSet<string> failed = [];
        chain.Memory.Reading = name =>
        {
            lock (failed)
                return name.EndsWith(".sst", StringComparison.Ordinal) && failed.Add(name) ? throw new IOException() : Task.CompletedTask;
        };
        Task<RestoreInfo> call;
        do
        {
            call = db.RestoreAsync(chain, options);
            await ((Task)call).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        while (call.Exception?.InnerException is IOException);

        string[] expected = ["a=2 b=1", "a=2 c=3", "c=3", "b=5 c=5", "a=6 b=5"];
        Assert.That(await ReadAsync(db), Is.EqualTo(expected[hour - 2]));
        Assert.That((await call).TotalKeys, Is.EqualTo(expected[hour - 2].Split(' ').Length));
    }

    [Test]
    public async Task A_resumed_restore_skips_no_table_of_a_segment_that_has_replaced_the_one_it_had_applied()
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(0);
        await AddSegmentAsync(chain, 0, 1, Row("c", Hour(1), "1"));
        await AddSegmentAsync(chain, 1, 3, Deleted("a", 2));
        string last = chain.Memory.Puts.Last(static name => name.EndsWith(".sst", StringComparison.Ordinal));
        await using ShardForgeCluster db = await OpenAsync();
        RestoreOptions options = s_restore with { Range = KeyRange.From("a"u8.ToArray()) };
        chain.Memory.Reading = name => name == last ? throw new IOException() : Task.CompletedTask;
        await Assert.ThatAsync(() => db.RestoreAsync(chain, options), Throws.TypeOf<IOException>());

        await AddSegmentAsync(chain, 0, 4, Deleted("a", 2), Row("c", Hour(4), "4"), Row("c", Hour(1), "1"));
        await db.RestoreAsync(chain, options);
        Assert.That(await ReadAsync(db), Is.EqualTo("b=0 c=1"));
    }

    [Test]
    public async Task A_restore_that_has_ended_without_an_answer_writes_nothing_when_it_is_repeated()
    {
        WrittenChain chain = new();
        BackupManifest backup = await chain.BackUpAsync(0);
        await using ShardForgeCluster db = await OpenAsync();
        RestoreRecord record = new(db.Node.Client, RestoreRecord.NameOf(s_restore));
        await record.ReplaceAsync(null, new RestoreNote("c", backup.Name, backup.Timestamp, []) { IsEnded = true }, null, default);
        await db.PutAsync("a", "in use");
        await Assert.ThatAsync(() => db.RestoreAsync(chain, s_restore with { Range = KeyRange.Prefix("a") }),
            Throws.InvalidOperationException);

        RestoreInfo done = await db.RestoreAsync(chain, s_restore);
        Assert.That((done.Timestamp, done.Keys, done.TotalKeys, await ReadAsync(db)), Is.EqualTo((Hour(0), 0L, 1L, "a=in use")));
        Assert.That(await record.ReadAsync(default), Is.Null);
    }

    [Test]
    [Category("Slow")]
    public async Task Keys_that_were_cleared_after_a_second_interruption_among_the_rows_are_restored_again()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), db = await OpenAsync();
        await source.RunAsync("create table t (k int primary key); insert into t select generate_series(1, 12)");
        await source.PutAsync("a", "1");
        await source.BackupAsync(store, s_backup);
        RestoreRecord record = new(db.Node.Client, RestoreRecord.NameOf(s_restore));
        foreach (int applied in new[] { 1, 5 })
        {
            store.Reading = async _ =>
            {
                if ((await record.ReadAsync(default))?.Tables >= applied)
                    throw new IOException();
            };
            await Assert.ThatAsync(() => db.RestoreAsync(store, s_restore), Throws.TypeOf<IOException>());
        }

        Assert.That(await ReadAsync(db), Is.EqualTo("a=1"));
        await db.DeleteAsync("a");
        store.Reading = null;
        await db.RestoreAsync(store, s_restore);
        Assert.That((await ReadAsync(db), await db.RunAsync("select sum(k) from t")), Is.EqualTo(("a=1", "78")));
    }

    [Test]
    [Category("Slow")]
    public async Task A_restarted_archive_sends_a_lost_segment_again_and_the_changes_of_its_pause()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(), target = await OpenAsync();
        await db.WriteAsync(new WriteBatch().Put("a", "0").Put("b", "0").Put("c", "0"));
        await db.BackupAsync(store, s_backup);
        await db.DeleteAsync("a");
        await (await db.StartArchiveAsync(store, s_archive)).DisposeAsync();
        await db.PutAsync("b", "gone", new WriteOptions { TimeToLive = TimeSpan.FromMilliseconds(1) });
        await (await db.StartArchiveAsync(store, s_archive)).DisposeAsync();
        store.Objects.TryRemove(store.Puts.First(static name => name.StartsWith("c/archive/tables/", StringComparison.Ordinal)), out _);
        await db.PutAsync("c", "paused");
        await SqlCalls.UntilAsync(async () => await db.GetAsync("b") is null, "the value expires");
        await (await db.StartArchiveAsync(store, s_archive)).DisposeAsync();

        await target.RestoreAsync(store, s_restore);
        await SqlCalls.UntilAsync(async () => await target.GetAsync("b") is null, "the restored value expires");
        Assert.That(await ReadAsync(target), Is.EqualTo("c=paused"));
    }

    [Test]
    [Category("Slow")]
    public async Task A_commit_that_is_too_large_for_the_feed_is_archived_in_order_with_the_changes_around_it()
    {
        MemoryStore store = new();
        const string Query = "select k, left(v, 6), length(v) from t order by k";
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create table t (k int primary key, v text); insert into t values (0, 'a'), (5, 'a')");
        await db.BackupAsync(store, s_backup with { TableBytesMax = 1 << 20 });
        List<(Timestamp At, string Rows)> moments = [];
        string[] steps =
        [
            "insert into t values (1, 'b'), (50, 'b'), (200, 'b')",
            """
            delete from t where k = 5;
            insert into t select 10 + i % 90, string_agg(md5(i::text), '') from generate_series(1, 180000) i group by 1
            on conflict (k) do update set v = excluded.v
            """,
            "update t set v = 'c' where k in (0, 60)",
        ];
        foreach (string step in steps)
        {
            await db.RunAsync(step);
            moments.Add((await db.Node.Client.TakeTimestampAsync(default), await db.RunAsync(Query)));
        }

        await (await db.StartArchiveAsync(store, s_archive)).DisposeAsync();
        foreach ((Timestamp at, string rows) in moments)
        {
            await db.RunAsync("drop table t");
            await db.RestoreAsync(store, s_restore with { Tables = ["t"], AtTimestamp = at });
            Assert.That(await db.RunAsync(Query), Is.EqualTo(rows));
        }
    }

    private static VersionRow Deleted(string key, int hour) =>
        new(TestData.Bytes(key), new StoredVersion { Commit = Hour(hour), IsDeleted = true }, default);

    private static VersionRow Expired(string key, int hour) =>
        Row(key, Hour(hour)) with { Version = new StoredVersion { Commit = Hour(hour), Expiry = Hour(hour + 1) } };

    private static async Task AddSegmentAsync(WrittenChain chain, int after, int upTo, params VersionRow[] rows)
    {
        await using RunWriter run = new(chain, "c/archive", key: null, tableBytesMax: 1);
        foreach (VersionRow row in rows)
            await run.AddAsync(row, default);
        await run.FinishAsync(default);
        ManifestObject[] objects = [.. run.Tables.Select(static table => table.Object)];
        await chain.Catalog.AddSegmentAsync(
            "c", new() { Cluster = Ours, After = Hour(after).Value, UpTo = Hour(upTo).Value, Objects = objects }, default);
    }

    private static async Task<string> ReadAsync(ShardForgeCluster db) => string.Join(' ', await TestData.ScanAsync(db, KeyRange.All));

    private static Task<ShardForgeCluster> OpenAsync() =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2, OperationTimeout = SqlCalls.Limit });
}
