using System.Data.Common;
using System.Security.Cryptography;
using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// The listener behind a node's connection string. It starts on first use, and trusts whoever may enter its directory. Thread-safe.
/// </summary>
/// <remarks>
/// Libraries such as Wolverine identify a database by the host in its connection string, and expect all replicas of an application to
/// agree. So the nodes of a cluster use directories of the same name, and differ in the port number that names the socket.
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "StopAsync disposes everything.")]
internal sealed class PrivateListener(
    PostgresListenerOptions? configured, SqlEngine engine, Func<CancellationToken, Task> waitUntilReady, ILogger logger)
{
    public const int DefaultPort = 5432;

    // An application migrates its schema as soon as it has started, while the other replicas may still be starting. A login waits for
    // them, and ends with 57P03 before the client's own timeout.
    private const int ReadySeconds = 50, ClientTimeoutSeconds = 60;
    private const int PortAttemptsMax = 5;

    // The socket for sessions at the leader has a number this far from the first one. A pool follows the leader within their lifetime.
    private const int LeaderPortOffset = 20_000, LeaderLifetimeSeconds = 60;

    private readonly Lock _gate = new();
    private PrivateSocketDirectory? _own;
    private PostgresListener? _listener, _leaderListener;
    private string? _connectionString, _leaderConnectionString, _inHome;
    private int _port;
    private bool _isStopped;

    /// <summary>Whether the node can be one of several.</summary>
    public bool HasPeers { get; init; }

    /// <summary>The address that a test cluster has chosen, which stays the same over a restart.</summary>
    public (PrivateSocketDirectory Directory, int Port)? Given { get; init; }

    public NpgsqlCallers Callers { get; } = new(engine);

    public static string ConnectionStringOf(string host, int port, string database)
    {
        StringBuilder text = new();
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Host", host);
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Port", $"{port}");
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Username", Role.Administrator.Name);
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Database", database);
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Timeout", $"{ClientTimeoutSeconds}");
        return text.ToString();
    }

    /// <returns>The connection string.</returns>
    public string Start()
    {
        lock (_gate)
        {
            if (_isStopped)
                throw new ObjectDisposedException("ShardForgeCluster");
            if (_connectionString is not null)
                return _connectionString;
            ListenerContext context = CreateContext(engine, Callers);
            if (Given is var (directory, port))
                return Listen(context, directory.GetOrCreate(), port);
            for (int attempt = 0; HasPeers && attempt < PortAttemptsMax && PrivateSocketDirectory.TryCreateInHome() is { } common;
                attempt++)
            {
                try
                {
                    // A client's pool may still hold connections for an earlier node, so the number is not reused.
                    return Listen(context, _inHome = common, RandomNumberGenerator.GetInt32(1_024, ushort.MaxValue));
                }
                catch (ConfigurationException)
                {
                    // The number is taken, or a node that stopped has just removed the empty directory.
                }
            }

            return Listen(context, (_own ??= new PrivateSocketDirectory()).GetOrCreate(), DefaultPort);
        }
    }

    /// <summary>Opens a second socket, whose sessions run on their database's leader.</summary>
    /// <returns>The connection string.</returns>
    public string StartForLeader()
    {
        lock (_gate)
        {
            Start();
            for (int attempt = 1; _leaderConnectionString is null; attempt++)
            {
                int port = ((_port + (attempt * LeaderPortOffset)) % ushort.MaxValue) + 1;
                try
                {
                    using (ExecutionContext.SuppressFlow())
                    {
                        _leaderListener = PostgresListener.Start(
                            CreateContext(engine, relaysToLeader: true), PrivateSocketDirectory.PathOf(Callers.Host!, port));
                    }

                    _leaderConnectionString =
                        $"{ConnectionStringOf(Callers.Host!, port, engine.DatabaseName)};Connection Lifetime={LeaderLifetimeSeconds}";
                }
                catch (ConfigurationException) when (attempt < PortAttemptsMax)
                {
                    // Another node has that number.
                }
            }

            return _leaderConnectionString;
        }
    }

    /// <summary>Creates the context for clients that need no password, with the limits of the configured listener.</summary>
    public ListenerContext CreateContext(SqlEngine sql, NpgsqlCallers? callers = null, bool relaysToLeader = false)
    {
        PostgresListenerOptions limits = configured ?? new PostgresListenerOptions();
        PostgresListenerOptions options = new()
        {
            TrustLocal = true,
            ConnectionsMax = limits.ConnectionsMax,
            SuperuserReservedConnections = limits.SuperuserReservedConnections,
            StopTimeout = limits.StopTimeout,
        };
        return new(options, sql, waitUntilReady, logger)
        {
            ReadyLimit = TimeSpan.FromSeconds(ReadySeconds),
            Callers = callers,
            RelaysToLeader = relaysToLeader,
        };
    }

    private string Listen(ListenerContext context, string directory, int port)
    {
        (Callers.Host, _port) = (directory, port);

        // The connections must not inherit the ambient state of the request that happened to ask first.
        using (ExecutionContext.SuppressFlow())
            _listener = PostgresListener.Start(context, PrivateSocketDirectory.PathOf(directory, port));
        return _connectionString = ConnectionStringOf(directory, port, engine.DatabaseName);
    }

    /// <summary>Stops the listener. With <paramref name="isKill"/>, connections are dropped without a message, as in a crash.</summary>
    public async Task StopAsync(bool isKill)
    {
        lock (_gate)
            _isStopped = true;
        await Task.WhenAll(new[] { _listener, _leaderListener }.OfType<PostgresListener>().Select(each => each.StopAsync(isKill)))
            .ConfigureAwait(false);
        Callers.Dispose();
        _own?.Dispose();
        PrivateSocketDirectory.TryDelete(Interlocked.Exchange(ref _inHome, null), recursive: false);
    }
}
