using System.Collections.Concurrent;
using System.Diagnostics;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Measures how far a consumer on one of three processes is behind eight writers of single rows at their full speed.</summary>
internal static class ConsumerBenchmark
{
    private const string Variable = "SHARDFORGE_BENCHMARK_CONSUMER", PerSet = "per set", PerChange = "per change";
    private const int Writers = 8, Rounds = 3;

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(10);

    public static async Task<int> RunAsync()
    {
        Environment.SetEnvironmentVariable(Variable, "1");
        using NodeProcesses cluster = await NodeProcesses.StartAsync(3);
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(cluster.ConnectionString(0));
        await RunAsync(source, "create table total (changes bigint); create table copies (id int primary key, n int)");
        await RunAsync(source, "insert into total values (0)");
        foreach (string table in (string[])["unwatched", PerSet, PerChange])
            await RunAsync(source, $"create table \"{table}\" (id int primary key, n int)");
        for (int round = 0; round <= Rounds; round++)
        {
            foreach (string table in (string[])["unwatched", PerSet, PerChange])
                Console.WriteLine($"{(round == 0 ? "warm-up" : "measured")}, {table,-11} {await MeasureAsync(cluster, source, table)}");
        }

        return 0;
    }

    /// <summary>Starts the consumers in a node's process, if it belongs to this benchmark.</summary>
    public static async Task HostAsync(ShardForgeCluster node)
    {
        if (Environment.GetEnvironmentVariable(Variable) is null)
            return;
        IServiceProvider services = new ServiceCollection().AddSingleton(node).AddShardForgeLeaderTableConsumer<Counter>(PerSet, PerSet)
            .AddShardForgeLeaderTableConsumer<Copier>(PerChange, PerChange).BuildServiceProvider();
        foreach (IHostedService service in services.GetServices<IHostedService>())
            await service.StartAsync(CancellationToken.None);
    }

    // The consumer is behind by the age of the oldest acknowledged write that its committed count does not cover.
    private static async Task<string> MeasureAsync(NodeProcesses cluster, NpgsqlDataSource source, string table)
    {
        await RunAsync(source, "update total set changes = 0");
        ConcurrentDictionary<long, long> acknowledgedAt = new();
        long begun = Stopwatch.GetTimestamp(), count = 0;
        Task writing = Task.WhenAll(Enumerable.Range(0, Writers).Select(async writer =>
        {
            await using NpgsqlConnection connection = new($"{cluster.ConnectionString(writer % 3)};Max Auto Prepare=10");
            await connection.OpenAsync();
            for (int i = 0; Stopwatch.GetElapsedTime(begun) < s_round; i++)
            {
                await using NpgsqlCommand command = connection.CreateCommand();
#pragma warning disable CA2100 // The names are those above.
                command.CommandText = $"insert into \"{table}\" as t values ($1, 1) on conflict (id) do update set n = t.n + 1";
#pragma warning restore CA2100
                command.Parameters.AddWithValue((i % 1_000 * Writers) + writer);
                await command.ExecuteNonQueryAsync();
                acknowledgedAt[Interlocked.Increment(ref count)] = Stopwatch.GetTimestamp();
            }
        }));
        List<double> lags = [0];
        for (long applied = 0; table != "unwatched" && (!writing.IsCompleted || applied < count); await Task.Delay(50))
        {
            long asked = Stopwatch.GetTimestamp();
            applied = (long)(await RunAsync(source, "select changes from total"))!;
            lags.Add(acknowledgedAt.TryGetValue(applied + 1, out long at) ? Stopwatch.GetElapsedTime(at, asked).TotalMilliseconds : 0);
        }

        await writing;
        lags.Sort();
        return $"{count / s_round.TotalSeconds,7:F0} writes/s, ms behind: {lags[lags.Count / 2],5:F0} median, {lags[^1],5:F0} most";
    }

    private static async Task<object?> RunAsync(NpgsqlDataSource source, string text)
    {
        await using NpgsqlCommand command = source.CreateCommand(text);
        return await command.ExecuteScalarAsync();
    }

    private static async Task ExecuteAsync(ShardForgeCluster node, string text, params object[] values)
    {
        await using ShardForgeCommand command = node.Sql.CreateCommand(text);
        Array.ForEach(values, value => command.Parameters.Add(new ShardForgeParameter { Value = value }));
        await command.ExecuteNonQueryAsync();
    }

    private sealed class Counter(ShardForgeCluster node) : ITableConsumer
    {
        public Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken) =>
            ExecuteAsync(node, "update total set changes = changes + $1", set.Changes.Count);
    }

    private sealed class Copier(ShardForgeCluster node) : ITableConsumer
    {
        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            foreach (TableRow row in set.Changes.Select(static change => change.Row))
                await ExecuteAsync(node, "insert into copies values ($1, $2) on conflict (id) do update set n = $2", row["id"]!, row["n"]!);
            await new Counter(node).ConsumeAsync(set, cancellationToken);
        }
    }
}
