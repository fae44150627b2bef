using System.Data.Common;
using System.Net;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using Microsoft.Extensions.Logging;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Tests.Processes;

/// <summary>One copy of a service, which takes orders without retries until SIGTERM. Each output line ends with a dot.</summary>
/// <remarks><code>
/// arguments   service {run} {node id} {directory} list {storage nodes}   or   ... join {own address} {addresses to join}   or   ... alone
/// by itself   -> ack {order} .   or   failed {why} .        an order is a row and a key
/// status      -> answer {cluster id} {health} {problems} .
/// layout      -> answer {shards} {nodes that lead one} {nodes that have a replica} .
/// ready       -> answer {whether the readiness check passes} .
/// writers {n} -> answer ok .                                from now on, so many callers put keys as fast as they can
/// orders      -> answer {order} {order} ... .
/// </code></remarks>
internal static class ServiceSession
{
    private const int WritersMax = 12, BallastKeys = 16, BallastBytes = 64 * 1024;

    private static volatile int s_writers;

    public static async Task<int> RunAsync(string[] args)
    {
        using CancellationTokenSource stop = new();
        using PosixSignalRegistration signal = PosixSignalRegistration.Create(PosixSignal.SIGTERM, context =>
        {
            context.Cancel = true;
            stop.Cancel();
        });
        using ErrorStreamLog log = new();

        // The load of a test strains no node, so splits would wait for ten minutes.
        SteadyLoad.RoundsToLast = 5;
        ShardForgeConfig config = new()
        {
            NodeId = args[2],
            DataDirectory = args[3],
            ShareDirectory = true,
            ClusterSecret = NodeArguments.Secret,
            ShardCount = 4,
            LoggerFactory = log,

            // With the ballast, filling a new node takes seconds, as it takes minutes with real data.
            MoveBytesPerSecond = 256 * 1024,

            // Eight processes may share two cores. A shard without a majority outlasts these limits too.
            OperationTimeout = TimeSpan.FromSeconds(30),
            StopTimeout = TimeSpan.FromSeconds(90),
        };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(args[4] switch
        {
            "list" => config with { StorageNodes = args[5] },
            "join" => config with { ListenEndPoint = IPEndPoint.Parse(args[5]), Join = [.. args[6..].Select(IPEndPoint.Parse)] },
            _ => config,
        });
        new Thread(() => Answer(db)) { IsBackground = true }.Start();
        await ExecuteAsync(db, "create table if not exists orders (id text primary key)");
        for (int key = 0; key < BallastKeys && args[1] == "1"; key++)
            await db.PutAsync(System.Text.Encoding.UTF8.GetBytes($"ballast/{key}"), RandomNumberGenerator.GetBytes(BallastBytes));
        Task writing = Task.WhenAll(Enumerable.Range(0, WritersMax).Select(writer => WriteAsync(db, writer, stop.Token)));
        for (int number = 0; !stop.IsCancellationRequested; number++)
        {
            await OrderAsync(db, $"{args[1]}-{number}");
            await Task.Delay(200, CancellationToken.None);
        }

        await writing;
        return 0;
    }

    private static async Task WriteAsync(ShardForgeCluster db, int writer, CancellationToken stop)
    {
        for (long number = 0; !stop.IsCancellationRequested; number++)
        {
            try
            {
                await (writer < s_writers
                    ? db.PutAsync($"load/{db.NodeId}/{writer}/{number}", "some value", cancellationToken: CancellationToken.None).AsTask()
                    : Task.Delay(200, CancellationToken.None));
            }
            catch (ShardForgeException error)
            {
                Say($"failed {db.NodeId} {error.GetType().Name}: {error.Message}");
            }
        }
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
            if (command.Split(' ') is ["writers", var count])
                s_writers = int.Parse(count, System.Globalization.CultureInfo.InvariantCulture);
            Say(command switch
            {
                "status" => $"answer {status.ClusterId} {status.Health} {string.Join(' ', status.Problems)}",
                "layout" => $"answer {status.Shards.Count} {status.Shards.DistinctBy(static shard => shard.LeaderNodeId).Count()} "
                    + $"{status.Shards.SelectMany(static shard => shard.Replicas).DistinctBy(static replica => replica.NodeId).Count()}",
                "ready" => $"answer {status.IsReady && status.Health != ClusterHealth.Unhealthy}",
                "orders" => $"answer {string.Join(' ', ReadOrdersAsync(db).GetAwaiter().GetResult())}",
                _ => "answer ok",
            });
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
