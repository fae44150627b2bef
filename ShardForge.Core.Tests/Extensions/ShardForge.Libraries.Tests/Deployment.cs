using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Npgsql;
using ShardForge.Testing;

// The tests mostly wait for the libraries' timeouts.
[assembly: Parallelizable(ParallelScope.All)]
[assembly: LevelOfParallelism(3)]

namespace ShardForge.Tests.Libraries;

/// <summary>Three replicas of an application, each connected to its own node. Replica 0 loses its node for good.</summary>
/// <remarks>
/// If <c>SHARDFORGE_LIBRARIES_ON</c> has a superuser's connection string for a PostgreSQL server, they use a new database there. Replica 0
/// then loses its connections and the right to log in.
/// </remarks>
internal sealed class Deployment : IAsyncDisposable, ILoggerProvider, ILogger
{
    public const int Count = 3;

    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(4);
    private static readonly string? s_postgres = Environment.GetEnvironmentVariable("SHARDFORGE_LIBRARIES_ON");

    private readonly string _name = $"libraries_{Guid.NewGuid():N}";
    private readonly ConcurrentQueue<IHost> _hosts = [];
    private readonly ConcurrentDictionary<string, int> _warnings = [];
    private ShardForgeTestCluster? _cluster;
    private string[] _connectionStrings = [];
    private volatile bool _isLost;

    public string this[int replica] => _connectionStrings[replica];

    public static async Task<Deployment> StartAsync()
    {
        Deployment deployment = new();
        if (s_postgres is null)
        {
            // A busy machine must not change leaders, because only the loss of the node may cause errors.
            ShardForgeTestCluster cluster = deployment._cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
            {
                ShardCount = 3,
                ElectionTimeout = TimeSpan.FromSeconds(2),
                OperationTimeout = TimeSpan.FromSeconds(30),
                ReadyTimeout = s_patience,
            });
            TestContext.Out.WriteLine($"seed {cluster.Seed}");
            deployment._connectionStrings = [.. Enumerable.Range(0, Count).Select(node => cluster[node].ConnectionString)];
            return deployment;
        }

        string name = deployment._name, kept = $"{s_postgres};Database={name}";
        await QueryAsync(s_postgres, $"create role {name} superuser login password '{name}'");
        await QueryAsync(s_postgres, $"create database {name}");
        deployment._connectionStrings = [$"{kept};Username={name};Password={name}", kept, kept];
        return deployment;
    }

    /// <summary>Runs a statement through a replica that survives, and returns the first value as text.</summary>
    public Task<string?> QueryAsync(string text) => QueryAsync(this[1], text);

    /// <summary>Builds a replica's host, which is stopped at the end of the test.</summary>
    public IHost CreateHost(Action<HostApplicationBuilder> configure)
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Logging.AddProvider(this);
        builder.Services.Configure<HostOptions>(static options => options.ShutdownTimeout = TimeSpan.FromSeconds(3));
        configure(builder);
        IHost host = builder.Build();
        _hosts.Enqueue(host);
        return host;
    }

    public Task LoseNodeAsync()
    {
        _isLost = true;
        return _cluster?.KillAsync(0) ?? CutOffAsync();

        async Task CutOffAsync()
        {
            await QueryAsync($"alter role {_name} nologin");
            await QueryAsync($"select pg_terminate_backend(pid) from pg_stat_activity where usename = '{_name}'");
        }
    }

    /// <summary>
    /// Sends requests to all replicas, and loses the node in the middle. Like a client behind a load balancer, it sends a request again
    /// if the loss made it fail.
    /// </summary>
    /// <param name="count">The number of requests.</param>
    /// <param name="request">Handles a request, given the replica and the request's number. It must be idempotent.</param>
    public Task LoseNodeDuringAsync(int count, Func<int, int, Task> request) =>
        Parallel.ForAsync(0, count, new ParallelOptions { MaxDegreeOfParallelism = 6 }, async (number, _) =>
        {
            if (number == count / 2)
                await LoseNodeAsync();
            int replica = number % Count;
            await UntilAsync($"request {number} succeeds", async () =>
            {
                try
                {
                    await request(replica, number);
                    return true;
                }
                catch (Exception) when (_isLost && replica == 0)
                {
                    replica = 1 + (number % 2);
                    return false;
                }
            });
        });

    /// <summary>Waits for a condition. It may fail with a transient error while the cluster recovers from the loss.</summary>
    public async Task UntilAsync(string what, Func<Task<bool>> holds)
    {
        for (long begun = Stopwatch.GetTimestamp(); ; await Task.Delay(200))
        {
            Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(s_patience), $"waiting until {what}");
            try
            {
                if (await holds())
                    return;
            }
            catch (Exception error) when (_isLost && IsTransient(error))
            {
                Warn($"waiting until {what}", error);
            }
        }
    }

    public Task UntilAsync(string query, string answer) =>
        UntilAsync($"{query} gives {answer}", async () => await QueryAsync(query) == answer);

    /// <summary>Keeps a library's warning for the test's output, unless it only says that the lost node cannot be reached.</summary>
    public void Warn(string message, Exception? error)
    {
        if (error?.GetBaseException() is SocketException or PostgresException { SqlState: "28000" })
            return;
        string text = $"{message[..Math.Min(message.Length, 40)]} {error?.GetBaseException().Message}".ReplaceLineEndings(" ");
        _warnings.AddOrUpdate(text, 1, static (_, count) => count + 1);
    }

    public async ValueTask DisposeAsync()
    {
        // A replica without a database may not stop in time, and its errors are of no interest.
        Task stopping = Task.WhenAll(_hosts.Select(static host => Task.Run(async () =>
        {
            await host.StopAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await ((IAsyncDisposable)host).DisposeAsync();
        })));
        await stopping.WaitAsync(TimeSpan.FromSeconds(5)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        foreach ((string text, int count) in _warnings.OrderByDescending(static each => each.Value).Take(40))
            TestContext.Out.WriteLine($"{count} times: {text}");
        if (_cluster is not null)
        {
            await _cluster.DisposeAsync();
            return;
        }

        await QueryAsync(s_postgres!, $"drop database {_name} with (force)");
        await QueryAsync(s_postgres!, $"drop role {_name}");
    }

    ILogger ILoggerProvider.CreateLogger(string categoryName) => this;

    IDisposable? ILogger.BeginScope<TState>(TState state) => null;

    bool ILogger.IsEnabled(LogLevel logLevel) => logLevel is >= LogLevel.Warning and not LogLevel.None;

    void ILogger.Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        if (((ILogger)this).IsEnabled(logLevel))
            Warn(formatter(state, exception), exception);
    }

    void IDisposable.Dispose()
    {
        // The hosts share this logger, and do not own it.
    }

    private static bool IsTransient(Exception? error) =>
        error is NpgsqlException { IsTransient: true } or PostgresException { SqlState: PostgresErrorCodes.StatementCompletionUnknown }
        || (error is not null && IsTransient(error.InnerException));

    private static async Task<string?> QueryAsync(string connectionString, string text)
    {
        await using NpgsqlConnection connection = new(connectionString);
        await connection.OpenAsync();
        await using NpgsqlCommand command = new(text, connection);
        return (await command.ExecuteScalarAsync())?.ToString();
    }
}
