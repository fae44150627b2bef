using System.Data.Common;
using System.Net;
using System.Runtime.InteropServices;
using Microsoft.Extensions.Logging;

namespace ShardForge.Tests.Processes;

/// <summary>One copy of a service, which takes orders without retries until SIGTERM. Each output line ends with a dot.</summary>
/// <remarks><code>
/// arguments   service {run} {node id} {directory} list {storage nodes}   or   ... join {own address} {addresses to join}
/// by itself   -> ack {order} .   or   failed {why} .        an order is a row and a key
/// status      -> answer {cluster id} {health} {problems} .
/// orders      -> answer {order} {order} ... .
/// </code></remarks>
internal static class ServiceSession
{
    public static async Task<int> RunAsync(string[] args)
    {
        using CancellationTokenSource stop = new();
        using PosixSignalRegistration signal = PosixSignalRegistration.Create(PosixSignal.SIGTERM, context =>
        {
            context.Cancel = true;
            stop.Cancel();
        });
        using ErrorStreamLog log = new();
        ShardForgeConfig config = new()
        {
            NodeId = args[2],
            DataDirectory = args[3],
            ShareDirectory = true,
            ShardCount = 4,
            LoggerFactory = log,

            // Eight processes may share two cores. A shard without a majority outlasts these limits too.
            OperationTimeout = TimeSpan.FromSeconds(30),
            StopTimeout = TimeSpan.FromSeconds(90),
        };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(args[4] == "list" ? config with { StorageNodes = args[5] }
            : config with { ListenEndPoint = IPEndPoint.Parse(args[5]), Join = [.. args[6..].Select(IPEndPoint.Parse)] });
        await ExecuteAsync(db, "create table if not exists orders (id text primary key)");
        new Thread(() => Answer(db)) { IsBackground = true }.Start();
        for (int number = 0; !stop.IsCancellationRequested; number++)
        {
            await OrderAsync(db, $"{args[1]}-{number}");
            await Task.Delay(200, CancellationToken.None);
        }

        return 0;
    }

    private static async Task OrderAsync(ShardForgeCluster db, string order)
    {
        try
        {
            await ExecuteAsync(db, $"insert into orders values ('{order}')");
            await db.PutAsync(order, "paid");
            Say($"ack {order}");
        }
        catch (Exception error) when (error is ShardForgeException or DbException)
        {
            Say($"failed {db.NodeId} {error.GetType().Name}: {error.Message}");
        }
    }

    private static void Answer(ShardForgeCluster db)
    {
        while (Console.ReadLine() is { } command)
        {
            ClusterStatus status = db.GetStatus();
            Say(command == "status" ? $"answer {status.ClusterId} {status.Health} {string.Join(' ', status.Problems)}"
                : $"answer {string.Join(' ', ReadOrdersAsync(db).GetAwaiter().GetResult())}");
        }

        // The test's process is gone.
        Environment.Exit(1);
    }

    private static async Task<IEnumerable<string>> ReadOrdersAsync(ShardForgeCluster db)
    {
        string rows = (string)(await ExecuteAsync(db, "select string_agg(id, ' ') from orders"))!;
        return rows.Split(' ').Intersect(
            await db.ScanAsync(KeyRange.All).Select(static entry => System.Text.Encoding.UTF8.GetString(entry.Key)).ToListAsync());
    }

    private static async Task<object?> ExecuteAsync(ShardForgeCluster db, string sql)
    {
        await using DbCommand command = db.Sql.CreateCommand(sql);
        command.CommandTimeout = 0;
        return await command.ExecuteScalarAsync();
    }

    private static void Say(string words) => Console.WriteLine($"{words.ReplaceLineEndings(" ")} .");

    private sealed class ErrorStreamLog : ILoggerFactory, ILogger
    {
        public ILogger CreateLogger(string categoryName) => this;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public IDisposable? BeginScope<TState>(TState state) where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            Console.Error.WriteLine($"{logLevel} {eventId.Id}: {formatter(state, exception)} {exception?.Message}");

        public void Dispose()
        {
        }
    }
}
