using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests that a restore writes its own keys and rows and no others, also when it is replaced or abandoned.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class RestoreScopeTests
{
    private static readonly BackupOptions s_backup = new() { Chain = "c", TableBytesMax = 1, BytesPerSecond = 0 };
    private static readonly RestoreOptions s_all = new() { Chain = "c" };

    [Test]
    [Category("Slow")]
    public async Task A_range_is_restored_to_each_moment_and_the_keys_around_it_are_neither_written_nor_deleted()
    {
        byte[][] keys = [[], [1], [1, 0], [1, 0xFF], [2], [0x99], [0x9A], [0xFF], [0xFF, 0]];
        Random random = new(2);
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), db = await OpenAsync();
        await source.RunAsync("create table t as select 1 as a");
        string?[] model = new string?[keys.Length];
        List<(Timestamp At, string?[] Values)> moments = [];
        for (int step = 0; step < 6; step++)
        {
            for (int at = 0; at < keys.Length; at++)
            {
                if (random.Next(3) > 0)
                    await SetAsync(source, keys[at], model[at] = random.Next(3) == 0 ? null : $"{step}");
            }

            await source.RunAsync("insert into t values (2)");
            moments.Add((step < 3 ? (await source.BackupAsync(store, s_backup)).Timestamp : await NowAsync(source), [.. model]));
        }

        await (await source.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" })).DisposeAsync();
        KeyRange[] ranges = [KeyRange.Prefix(keys[1]), KeyRange.Between(keys[2], keys[7]), KeyRange.From(keys[6])];
        foreach ((KeyRange range, (Timestamp at, string?[] values)) in ranges.SelectMany(_ => moments, static (range, it) => (range, it)))
        {
            foreach (byte[] key in keys)
                await SetAsync(db, key, range.Contains(key) ? null : "own");
            RestoreInfo done = await db.RestoreAsync(store, s_all with { Range = range, AtTimestamp = at });
            for (int i = 0; i < keys.Length; i++)
                Assert.That(TestData.Text(await db.GetAsync(keys[i])), Is.EqualTo(range.Contains(keys[i]) ? values[i] : "own"));
            Assert.That(done.Keys, Is.EqualTo(keys.Where((key, i) => range.Contains(key) && values[i] is not null).Count()));
        }

        Assert.That(await db.RunAsync("table t").StateAsync(), Is.EqualTo("42P01"));

        static async Task SetAsync(ShardForgeCluster db, byte[] key, string? value) =>
            await db.WriteAsync(value is null ? new WriteBatch().Delete(key) : new WriteBatch().Put(key, TestData.Bytes(value)));
    }

    [Test]
    public async Task The_last_key_of_an_interrupted_backup_counts_once_when_it_has_changed_before_the_resumption()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), db = await OpenAsync();
        await source.WriteAsync(new WriteBatch().Put("a", "1").Put("b", "1"));
        int tables = 0;
        store.Writing = (name, bytes) => name.EndsWith(".sst", StringComparison.Ordinal) && Interlocked.Increment(ref tables) == 2
            ? throw new IOException() : Task.FromResult(bytes);
        await Assert.ThatAsync(() => source.BackupAsync(store, s_backup), Throws.TypeOf<IOException>());
        await source.PutAsync("a", "22");
        BackupInfo made = await source.BackupAsync(store, s_backup);
        RestoreInfo done = await db.RestoreAsync(store, s_all);
        Assert.That((made.Keys, made.Bytes, done.Keys, done.Bytes), Is.EqualTo((2L, 5L, 2L, 5L)));
    }

    [Test]
    public async Task A_restore_of_another_chain_does_not_resume_an_interrupted_one()
    {
        WrittenChain chain = new();
        BackupManifest backup = await chain.BackUpAsync(0);
        await using ShardForgeCluster db = await OpenAsync();
        await db.BackupAsync(chain, s_backup with { Chain = "d" });
        chain.Memory.Reading = name => name == TableOf(backup, 1) ? throw new IOException() : Task.CompletedTask;
        await Assert.ThatAsync(() => db.RestoreAsync(chain, s_all), Throws.TypeOf<IOException>());
        await Assert.ThatAsync(() => db.RestoreAsync(chain, s_all with { Chain = "d" }),
            Throws.InvalidOperationException.With.Message.Contains("from 'c'"));

        chain.Memory.Reading = null;
        await db.RestoreAsync(chain, s_all);
        Assert.That(await TestData.ScanAsync(db, KeyRange.All), Is.EqualTo(["a=0", "b=0"]));
    }

    [Test]
    [Category("Slow")]
    public async Task A_restore_of_another_moment_removes_the_rows_of_the_interrupted_one_but_not_those_of_another_table()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("""
            create table t (k int primary key, v int unique); insert into t select i, i from generate_series(1, 4) i;
            create table u (k int primary key); insert into u select generate_series(1, 9)
            """);
        RestoreOptions first = s_all with { AtTimestamp = (await db.BackupAsync(store, s_backup)).Timestamp };
        await db.RunAsync("delete from t where k < 3");
        RestoreOptions second = s_all with { AtTimestamp = (await db.BackupAsync(store, s_backup)).Timestamp };
        await db.RunAsync("drop table t, u");
        RestoreNote ofT = await InterruptAsync(db, store, first with { Tables = ["t"] }, rows: 5);
        await InterruptAsync(db, store, first with { Tables = ["u"] }, rows: 3);

        await db.RestoreAsync(store, second with { Tables = ["t"] });
        Assert.That(await CountAsync(db, ofT), Is.Zero);
        await db.RestoreAsync(store, first with { Tables = ["u"] });
        Assert.That(await db.RunAsync("select k from t order by k; select sum(k) from u"), Is.EqualTo("3 4 45"));
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    [Category("Slow")]
    public async Task An_abandoned_restore_loses_the_rows_of_all_its_tables_and_keeps_its_keys()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), db = await OpenAsync();
        await source.PutAsync("a", "1");
        await source.RunAsync("create table t as select 1 as k; create table u as select generate_series(1, 8) as k");
        await source.BackupAsync(store, s_backup);
        RestoreNote note = await InterruptAsync(db, store, s_all, rows: 3);
        await db.Node.Admin.DropHoldAsync(RestoreRecord.NameOf(s_all));
        Assert.That((await CountAsync(db, note), await db.GetStringAsync("a")), Is.EqualTo((0, "1")));
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all), Throws.InvalidOperationException.With.Message.Contains("not empty"));
    }

    [Test]
    [Category("Slow")]
    public async Task A_table_is_restored_to_each_moment_of_a_segment_in_which_its_storage_and_its_name_change_hands()
    {
        const string Query = "select * from t order by 1; select count(*) from pg_indexes where tablename = 't'";
        string[] steps =
        [
            "create table t (k int primary key, v int); insert into t values (1, 10), (2, 20); create unique index i on t (v)",
            "reindex index i; update t set v = v + 1",
            "alter table t alter v type text using v || 'x'; delete from t where k = 1",
            "begin; truncate t; insert into t values (3, 'c'); drop index i; create index i on t (v, k); commit",
            "alter table t rename to old; create table t (n text unique); insert into t values ('new')",
            "drop table t; alter table old rename to t; alter table t drop v, add w int default 7",
        ];
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), db = await OpenAsync();
        await source.BackupAsync(store, s_backup);
        await source.PutAsync(new byte[] { 0xFF }, new byte[] { 1 });
        List<(Timestamp At, string Rows)> moments = [];
        foreach (string step in steps)
        {
            await source.RunAsync(step);
            moments.Add((await NowAsync(source), await source.RunAsync(Query)));
        }

        await (await source.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" })).DisposeAsync();
        foreach ((Timestamp at, string rows) in moments)
        {
            await db.RestoreAsync(store, s_all with { Tables = ["t"], AtTimestamp = at });
            Assert.That(await db.RunAsync(Query), Is.EqualTo(rows));
            Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
            await db.RunAsync("drop table t");
        }
    }

    private static async Task<RestoreNote> InterruptAsync(ShardForgeCluster db, MemoryStore store, RestoreOptions options, int rows)
    {
        RestoreRecord record = new(db.Node.Client, RestoreRecord.NameOf(options));
        store.Reading = async _ =>
        {
            if (await record.ReadAsync(default) is { } note && await CountAsync(db, note) >= rows)
                throw new IOException();
        };
        await Assert.ThatAsync(() => db.RestoreAsync(store, options), Throws.TypeOf<IOException>());
        store.Reading = null;
        return (await record.ReadAsync(default))!;
    }

    private static async Task<int> CountAsync(ShardForgeCluster db, RestoreNote note)
    {
        StoreClient client = db.Node.Client;
        int count = 0;
        foreach (PrefixMove move in note.Moves)
            count += await client.ExportAsync(KeyRange.Prefix(move.To), after: null, await NowAsync(db), default).CountAsync();
        return count;
    }

    private static ValueTask<Timestamp> NowAsync(ShardForgeCluster db) => db.Node.Client.TakeTimestampAsync(default);

    private static Task<ShardForgeCluster> OpenAsync() =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2, OperationTimeout = SqlCalls.Limit });
}
