using System.Buffers.Binary;
using System.Data.Common;
using System.Globalization;
using ShardForge.Backup;
using ShardForge.Storage;

namespace ShardForge.Benchmarks.Disks;

/// <summary>The CPU time of a load, and of point reads that miss the block cache, on a single node without and with encryption.</summary>
/// <remarks><code>encryption [ROWS]</code></remarks>
internal static class EncryptionBenchmark
{
    private const int Loads = 5, ReadRounds = 21, Reads = 10_000, BatchKeys = 1_000, ValueBytes = 200;

    public static async Task<int> RunAsync(string[] args)
    {
        int rows = args is [string given] ? int.Parse(given, CultureInfo.InvariantCulture) : 200_000;
        DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-encryption-");
        try
        {
            ShardForgeConfig config =
                new() { Durable = false, StorageResources = new StorageResourceOptions { BlockCacheBytes = 2 << 20 } };
            await using ShardForgeCluster plain = await ShardForgeCluster.OpenAsync(
                config with { DataDirectory = Path.Combine(folder.FullName, "plain") });
            await using ShardForgeCluster encrypted = await ShardForgeCluster.OpenAsync(config with
            {
                DataDirectory = Path.Combine(folder.FullName, "encrypted"),
                Encryption = new EncryptionOptions { Passphrase = "benchmark" },
            });
            Console.WriteLine("CPU us for each       plain  encrypted  ratio");
            await FillAsync(plain, rows);
            await FillAsync(encrypted, rows);
            await CompareAsync("point read", ReadRounds, Reads, (node, _) => ReadAsync(node, rows));
            await CompareAsync("loaded row", Loads, rows, (node, round) => LoadAsync(node, $"load{round + Loads}", rows));
            await CompareAsync("SQL point read", ReadRounds, Reads, (node, _) => SelectAsync(node, $"load{Loads}", rows));
            Console.WriteLine($"{"MB of SSTables",-18} {await SizeAsync(plain),8:F2} {await SizeAsync(encrypted),10:F2}");
            return 0;

            // The rounds before 0 warm the code up.
            async Task CompareAsync(string name, int rounds, int count, Func<ShardForgeCluster, int, Task> work)
            {
                List<(double Plain, double Encrypted)> times = [];
                for (int round = -rounds / 2; round < rounds; round++)
                {
                    double without = await MeasureAsync(() => work(plain, round));
                    times.Add((without / count, await MeasureAsync(() => work(encrypted, round)) / count));
                }

                Console.WriteLine($"{name,-18} {Median(static it => it.Plain),8:F2} {Median(static it => it.Encrypted),10:F2} "
                    + $"{Median(static it => it.Plain / it.Encrypted),6:F2}");

                double Median(Func<(double Plain, double Encrypted), double> of) =>
                    times.TakeLast(rounds).Select(of).Order().ElementAt(rounds / 2);
            }
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static async Task<double> SizeAsync(ShardForgeCluster node)
    {
        await node.Admin.CompactAsync();
        return new DirectoryInfo(node.Node.Location.Path).GetFiles("*.sst", SearchOption.AllDirectories).Sum(static it => it.Length) / 1e6;
    }

    private static async Task<double> MeasureAsync(Func<Task> work)
    {
        TimeSpan before = Environment.CpuUsage.TotalTime;
        await work();
        return (Environment.CpuUsage.TotalTime - before).TotalMicroseconds;
    }

    private static async Task ReadAsync(ShardForgeCluster node, int count)
    {
        for (int read = 0; read < Reads; read++)
            _ = await node.GetAsync(KeyOf(Random.Shared.Next(count))) ?? throw new InvalidOperationException("A key is missing.");
    }

    private static async Task SelectAsync(ShardForgeCluster node, string table, int count)
    {
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await using DbCommand select = connection.CreateCommand();
        select.CommandText = $"select b from {table} where id = $1";
        DbParameter id = select.CreateParameter();
        select.Parameters.Add(id);
        for (int read = 0; read < Reads; read++)
        {
            id.Value = Random.Shared.Next(count);
            _ = await select.ExecuteScalarAsync() ?? throw new InvalidOperationException("A row is missing.");
        }
    }

    private static byte[] KeyOf(int number)
    {
        byte[] key = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64BigEndian(key, number);
        return key;
    }

    // The values compress to half, as those of the other benchmarks do.
    private static async Task FillAsync(ShardForgeCluster node, int count)
    {
        Random random = new(1);
        foreach (int[] numbers in Enumerable.Range(0, count).Chunk(BatchKeys))
        {
            WriteBatch batch = new();
            foreach (int number in numbers)
            {
                byte[] value = new byte[ValueBytes];
                random.NextBytes(value.AsSpan(0, ValueBytes / 2));
                batch.Put(KeyOf(number), value);
            }

            await node.WriteAsync(batch);
        }

        await node.Admin.CompactAsync();
    }

    // The flush is a part of the load, so that its rows are encrypted twice: in the log, and in SSTables.
    private static async Task LoadAsync(ShardForgeCluster node, string table, int rows)
    {
        await using DbCommand create = node.Sql.CreateCommand($"create table {table} (id int primary key, a int, b text, c text)");
        await create.ExecuteNonQueryAsync();
        for (int first = 0; first < rows; first += 10 * BatchKeys)
        {
            await using DbCommand insert = node.Sql.CreateCommand($"insert into {table} select n, n % 1000, md5(n::text), repeat('x', 60) "
                + $"from generate_series({first}, {Math.Min(rows, first + (10 * BatchKeys)) - 1}) n");
            await insert.ExecuteNonQueryAsync();
        }

        foreach (ShardForge.Replication.ShardReplica replica in node.Node.Replicas)
            await replica.ReleaseLogAsync(CancellationToken.None);
    }
}
