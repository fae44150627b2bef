using System.Diagnostics;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Overload;

/// <summary>Counts the failures among many imports at once, on nodes with the heap limit of a container of 1 GiB.</summary>
internal static class Imports
{
    private const int Rows = 6_000, RowBytes = 1_000;

    public static async Task MeasureAsync(int nodes, int count, string? command)
    {
        using NodeProcesses cluster = await StartAsync(nodes, command);
        await OverloadBenchmark.ExecuteAsync(cluster, database: null, "create table uploads (id int primary key, body bytea)");
        Stopwatch watch = Stopwatch.StartNew();

        // No import commits before all have sent their rows.
        Task<(NpgsqlConnection Connection, string? Failure)>[] sending =
            [.. Enumerable.Range(0, count).Select(number => SendAsync(cluster, number))];
        string?[] failures = await Task.WhenAll((await Task.WhenAll(sending)).Select(static async sent =>
        {
            await using NpgsqlConnection connection = sent.Connection;
            return sent.Failure ?? await TryAsync(() => ExecuteAsync(connection, "commit"));
        }));
        Console.WriteLine("nodes  imports  failed  seconds  peak MB");
        Console.WriteLine($"{nodes,5} {count,8} {failures.OfType<string>().Count(),7} {watch.Elapsed.TotalSeconds,8:F1} "
            + $"{cluster.PeakBytes >> 20,8}  {string.Join(", ", failures.OfType<string>().Distinct(StringComparer.Ordinal))}");
    }

    // The nodes inherit the variable. The runtime takes three quarters of a container for the heap.
    private static async Task<NodeProcesses> StartAsync(int nodes, string? command)
    {
        const string HeapLimit = "DOTNET_GCHeapHardLimit";
        string? before = Environment.GetEnvironmentVariable(HeapLimit);
        Environment.SetEnvironmentVariable(HeapLimit, $"{768 << 20:x}");
        try
        {
            return await NodeProcesses.StartAsync(nodes, command);
        }
        finally
        {
            Environment.SetEnvironmentVariable(HeapLimit, before);
        }
    }

    private static async Task<(NpgsqlConnection, string?)> SendAsync(NodeProcesses cluster, int number)
    {
        NpgsqlConnection connection =
            new(new NpgsqlConnectionStringBuilder(cluster.ConnectionString(number)) { CommandTimeout = 0, Pooling = false }.ToString());
        return (connection, await TryAsync(async () =>
        {
            await connection.OpenAsync();
            await ExecuteAsync(connection, "begin");
            await using NpgsqlBinaryImporter rows = await connection.BeginBinaryImportAsync("copy uploads from stdin (format binary)");
            (Random random, byte[] body) = (new Random(number), new byte[RowBytes]);
            for (int id = number * Rows; id < (number + 1) * Rows; id++)
            {
                random.NextBytes(body);
                await rows.WriteRowAsync(CancellationToken.None, id, body);
            }

            await rows.CompleteAsync();
        }));
    }

    private static async Task ExecuteAsync(NpgsqlConnection connection, string statement)
    {
        await using NpgsqlCommand command = new(statement, connection);
        await command.ExecuteNonQueryAsync();
    }

    private static async Task<string?> TryAsync(Func<Task> step)
    {
        try
        {
            await step();
            return null;
        }
        catch (NpgsqlException error)
        {
            return error.SqlState ?? error.Message;
        }
    }
}
