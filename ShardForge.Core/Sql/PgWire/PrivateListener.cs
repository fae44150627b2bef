using System.Collections.Concurrent;
using System.Data.Common;
using System.Security.Cryptography;
using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// The listener behind a node's connection string. It starts on first use, and trusts whoever may enter its directory. Thread-safe.
/// </summary>
/// <remarks>
/// Libraries such as Wolverine identify a database by the host in its connection string, and expect all replicas of an application to
/// agree. So the nodes of a cluster use directories of the same name, and differ in the port number that names the socket.
/// <para>The address is derived from the data directory, so that a string which an application has stored works after a restart.</para>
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

    private const int PortMin = 1_024, NameBytes = 10;

    // A pool may still hold connections to an earlier node of this process, so a directory has its own address only the first time.
    private static readonly ConcurrentDictionary<string, bool> s_usedDirectories = new(StringComparer.Ordinal);

    private readonly Lock _gate = new();
    private readonly List<PostgresListener> _shared = [];
    private PrivateSocketDirectory? _own;
    private PostgresListener? _listener;
    private string? _connectionString, _named;
    private bool _isStopped;

    public static TimeSpan ReadyLimit => TimeSpan.FromSeconds(ReadySeconds);

    /// <summary>The full path of the node's directory on a real disk, or null.</summary>
    public string? DataDirectory { get; init; }

    /// <summary>Whether the node can be one of several.</summary>
    public bool HasPeers { get; init; }

    /// <summary>The address that a test cluster has chosen, which stays the same over a restart.</summary>
    public (PrivateSocketDirectory Directory, int Port)? Given { get; init; }

    public NpgsqlCallers Callers { get; } = new(engine);

    public static string ConnectionStringOf(string host, int port, string database, string? role = null)
    {
        StringBuilder text = new();
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Host", host);
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Port", $"{port}");
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Username", role ?? Role.Administrator.Name);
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
            ListenerContext context = CreateContext(admit: null);
            if (Given is var (directory, port))
                return Listen(context, directory.GetOrCreate(), port);
            foreach ((string named, int number) in ProposeAddresses())
            {
                try
                {
                    return Listen(context, _named = named, number);
                }
                catch (ConfigurationException)
                {
                    // The number is taken, or a node that stopped has just removed the empty directory.
                }
            }

            return Listen(context, (_own ??= new PrivateSocketDirectory()).GetOrCreate(), DefaultPort);
        }
    }

    private IEnumerable<(string Directory, int Port)> ProposeAddresses()
    {
        byte[]? hash = DataDirectory is { } data && s_usedDirectories.TryAdd(data, value: true)
            ? SHA256.HashData(Encoding.UTF8.GetBytes($"{Environment.UserName}\n{data}")) : null;
        for (int attempt = 0; HasPeers && attempt < PortAttemptsMax && PrivateSocketDirectory.TryCreateInHome() is { } common; attempt++)
        {
            yield return (common, attempt == 0 && hash is not null
                ? PortMin + (int)(BitConverter.ToUInt32(hash) % (ushort.MaxValue - PortMin))
                : RandomNumberGenerator.GetInt32(PortMin, ushort.MaxValue));
        }

        if (hash is not null && PrivateSocketDirectory.TryClaimTemporary(Convert.ToHexStringLower(hash, 0, NameBytes)) is { } own)
            yield return (own, DefaultPort);
    }

    /// <summary>Creates a listener without a socket, for the clients of a host's connection strings. It stops with the node.</summary>
    /// <param name="host">The directory in those strings.</param>
    /// <param name="admit">See <see cref="ListenerContext.Admit"/>.</param>
    public PostgresListener Share(string host, Func<StartupRequest, SqlEngine, CancellationToken, Task> admit)
    {
        lock (_gate)
        {
            if (_isStopped)
                throw new ObjectDisposedException("ShardForgeCluster");
            Callers.AddHost(host);
            _shared.Add(new PostgresListener(CreateContext(admit)));
            return _shared[^1];
        }
    }

    // The clients need no password, and have the limits of the configured listener.
    private ListenerContext CreateContext(Func<StartupRequest, SqlEngine, CancellationToken, Task>? admit)
    {
        PostgresListenerOptions limits = configured ?? new PostgresListenerOptions();
        PostgresListenerOptions options = new()
        {
            TrustLocal = true,
            ConnectionsMax = limits.ConnectionsMax,
            SuperuserReservedConnections = limits.SuperuserReservedConnections,
            StopTimeout = limits.StopTimeout,
        };
        return new(options, engine, waitUntilReady, logger) { ReadyLimit = ReadyLimit, Callers = Callers, Admit = admit };
    }

    private string Listen(ListenerContext context, string directory, int port)
    {
        Callers.AddHost(directory);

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
        await Task.WhenAll(_shared.Select(each => each.StopAsync(isKill)).Append(_listener?.StopAsync(isKill) ?? Task.CompletedTask))
            .ConfigureAwait(false);
        Callers.Dispose();
        _own?.Dispose();
        PrivateSocketDirectory.TryDelete(Interlocked.Exchange(ref _named, null), recursive: false);
    }
}
