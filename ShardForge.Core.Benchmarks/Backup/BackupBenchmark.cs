using System.Buffers.Binary;
using System.Diagnostics;
using System.Globalization;
using Microsoft.Data.Sqlite;
using ShardForge.Backup;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Backup;

/// <summary>Measures a full backup and a restore beside PostgreSQL and SQLite, and how much a backup slows writers down.</summary>
/// <remarks><code>
/// backup [--rows=2000000] [--runs=3] [--callers=16] [--peers=1] [--speed=1]        0 for callers, peers or speed skips that part
/// </code>
/// Rows have 16-byte keys and incompressible 100-byte values. ShardForge is one node with eight shards, and PostgreSQL has its default
/// settings. They run one after the other on the same disk. Throughput counts the bytes of keys and values. CPU time and allocations per
/// megabyte are printed too, because other load on the machine hardly changes them.
/// </remarks>
internal static class BackupBenchmark
{
    private const int KeyBytes = 16, ValueBytes = 100, BatchKeys = 1_000;

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, int> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2)).ToDictionary(
            static parts => parts[0], static parts => int.Parse(parts[1], CultureInfo.InvariantCulture));
        int rows = options.GetValueOrDefault("rows", 2_000_000), runs = options.GetValueOrDefault("runs", 3);
        int callers = options.GetValueOrDefault("callers", 16);
        string folder = Directory.CreateTempSubdirectory("shardforge-backup-").FullName;
        try
        {
            Dictionary<string, List<double>> seconds = [];
            double megabytes = (double)rows * (KeyBytes + ValueBytes) / 1e6;
            void Note(string what, Stopwatch watch)
            {
                if (!seconds.TryGetValue(what, out List<double>? all))
                    seconds[what] = all = [];
                all.Add(watch.Elapsed.TotalSeconds);
            }

            async Task<T> CostAsync<T>(string what, Func<Task<T>> work)
            {
                TimeSpan used = Environment.CpuUsage.TotalTime;
                long allocated = GC.GetTotalAllocatedBytes();
                long before = Environment.WorkingSet, peak = before;
                Stopwatch watch = Stopwatch.StartNew();
                Task<T> working = Task.Run(work);
                while (await Task.WhenAny(working, Task.Delay(50)) != working)
                    peak = Math.Max(peak, Environment.WorkingSet);
                T result = await working;
                Note(what, watch);
                Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                    $"{what}: {(Environment.CpuUsage.TotalTime - used).TotalMilliseconds / megabytes:0.0} ms of processors and "
                        + $"{(GC.GetTotalAllocatedBytes() - allocated) / 1e6 / megabytes:0.0} MB of allocations for each megabyte; "
                        + $"memory of the process from {before / 1e6:N0} to at most {peak / 1e6:N0} MB"));
                return result;
            }

            bool hasPeers = options.GetValueOrDefault("peers", 1) != 0;
            using PostgresPeer? postgres = hasPeers ? PostgresPeer.TryStart() : null;
            postgres?.Query("postgres", "create database source");
            string random = string.Join(" || ", Enumerable.Repeat("uuid_send(gen_random_uuid())", 7));
            postgres?.Query("source", $"""
                create table rows (key bytea primary key, value bytea not null);
                alter table rows alter column value set storage external;
                insert into rows select int8send(0) || int8send(i), substring({random}, 1, {ValueBytes}) from generate_series(1, {rows}) i
                """);
            using SqliteConnection sqlite = OpenSqlite(Path.Combine(folder, "sqlite"), hasPeers ? rows : 1);
            await using ShardForgeCluster node = await OpenAsync(Path.Combine(folder, "node"));
            await FillAsync(node, rows);
            for (int run = 0; run < runs && options.GetValueOrDefault("speed", 1) != 0; run++)
            {
                FolderObjectStore store = new(Path.Combine(folder, $"store{run}"));
                await CostAsync(
                    "backup", () => node.BackupAsync(store, new BackupOptions { Chain = "bench", BytesPerSecond = 0 }));
                string target = Path.Combine(folder, $"target{run}");
                await using (ShardForgeCluster restored = await OpenAsync(target))
                {
                    RestoreInfo result = await CostAsync(
                        "restore", () => restored.RestoreAsync(store, new RestoreOptions { Chain = "bench" }));
                    if (result.Keys != rows)
                        throw new InvalidOperationException($"{result.Keys:N0} of {rows:N0} keys came back.");
                }

                Directory.Delete(target, recursive: true);
                if (!hasPeers)
                    continue;
                Stopwatch watch = new();
                if (postgres is not null)
                {
                    watch.Restart();
                    postgres.Dump("source", "-Z0");
                    Note("pg_dump, not compressed", watch);
                    watch.Restart();
                    postgres.Dump("source");
                    Note("pg_dump", watch);
                    postgres.Query("postgres", $"create database target{run}");
                    watch.Restart();
                    postgres.Restore($"target{run}");
                    Note("pg_restore", watch);
                    postgres.Query("postgres", $"drop database target{run}");
                }

                using SqliteConnection copy = new($"Data Source={Path.Combine(folder, $"copy{run}")};Pooling=False");
                copy.Open();
                watch.Restart();
                sqlite.BackupDatabase(copy);
                Note("SQLite's online backup", watch);
            }

            foreach ((string what, List<double> all) in seconds)
            {
                double median = all.Order().ElementAt(all.Count / 2);
                Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{what}: {median:0.00} s, {megabytes / median:N0} MB/s"));
            }

            if (callers > 0)
                await WriteBesideAsync(node, folder, rows, runs, callers);
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }

        return 0;
    }

    /// <summary>Measures the puts per second before, during and after a backup at its default rate.</summary>
    private static async Task WriteBesideAsync(ShardForgeCluster node, string folder, int rows, int runs, int callers)
    {
        using CancellationTokenSource stop = new();
        long puts = 0;
        Task[] writers = [.. Enumerable.Range(0, callers).Select(caller => Task.Run(async () =>
        {
            Random random = new(caller);
            byte[] value = new byte[ValueBytes];
            while (!stop.IsCancellationRequested)
            {
                random.NextBytes(value);
                await node.PutAsync(KeyOf(random.Next(rows)), value);
                Interlocked.Increment(ref puts);
            }
        }))];
        async Task<double> CountAsync(Task until)
        {
            long first = Interlocked.Read(ref puts);
            Stopwatch watch = Stopwatch.StartNew();
            await until;
            return (Interlocked.Read(ref puts) - first) / watch.Elapsed.TotalSeconds;
        }

        TimeSpan length = TimeSpan.FromSeconds(3);
        await Task.Delay(2 * length);
        double after = await CountAsync(Task.Delay(length));
        for (int run = 0; run < runs; run++)
        {
            double before = after;
            FolderObjectStore store = new(Path.Combine(folder, $"beside{run}"));
            Stopwatch backup = Stopwatch.StartNew();
            double during = await CountAsync(node.BackupAsync(store, new BackupOptions { Chain = "bench" }));
            backup.Stop();
            after = await CountAsync(Task.Delay(length));
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                $"puts a second, {callers} callers: {before:N0} before a backup, {during:N0} beside it, {after:N0} after it; "
                    + $"ratio {during * 2 / (before + after):0.00}; the backup took {backup.Elapsed.TotalSeconds:0.0} s"));
        }

        await stop.CancelAsync();
        await Task.WhenAll(writers);
    }

    private static Task<ShardForgeCluster> OpenAsync(string directory) =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = directory, ShardCount = 8 });

    private static SqliteConnection OpenSqlite(string path, int rows)
    {
        SqliteConnection connection = new($"Data Source={path};Pooling=False");
        connection.Open();
        using SqliteCommand fill = connection.CreateCommand();
        fill.CommandText = $"""
            create table rows (key blob primary key, value blob not null) without rowid;
            with recursive n(i) as (select 1 union all select i + 1 from n where i < {rows})
            insert into rows select cast(printf('%016d', i) as blob), randomblob({ValueBytes}) from n
            """;
        fill.CommandTimeout = 0;
        fill.ExecuteNonQuery();
        return connection;
    }

    // Each batch stays within one shard, because a batch across shards needs a two-phase commit.
    private static Task FillAsync(ShardForgeCluster node, int rows) =>
        Task.WhenAll(Enumerable.Range(0, rows).Select(KeyOf).GroupBy(key => node.Node.Router.Maps.Current!.Find(key).Shard)
            .Select(shard => Task.Run(async () =>
    {
        Random random = new(1);
        foreach (byte[][] chunk in shard.Chunk(BatchKeys))
        {
            WriteBatch batch = new();
            foreach (byte[] key in chunk)
            {
                byte[] value = new byte[ValueBytes];
                random.NextBytes(value);
                batch.Put(key, value);
            }

            await node.WriteAsync(batch);
        }
    })));

    private static byte[] KeyOf(int number)
    {
        byte[] key = new byte[KeyBytes];
        BinaryPrimitives.WriteInt64BigEndian(key.AsSpan(sizeof(long)), number);
        return key;
    }
}
