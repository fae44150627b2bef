using System.Data.Common;
using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// The listener behind a node's connection string. It starts on first use, and trusts whoever may enter its directory. Thread-safe.
/// </summary>
/// <remarks>A test cluster passes a <paramref name="shared"/> directory, so that its node keeps its address over a restart.</remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "StopAsync disposes everything.")]
internal sealed class PrivateListener(PostgresListenerOptions? configured, PrivateSocketDirectory? shared, SqlEngine engine,
    Func<CancellationToken, Task> waitUntilReady, ILogger logger)
{
    // An application migrates its schema as soon as it has started, while the other replicas may still be starting. A login waits for
    // them, and ends with 57P03 before the client's own timeout.
    private const int ReadySeconds = 50, ClientTimeoutSeconds = 60;

    private readonly Lock _gate = new();
    private PrivateSocketDirectory? _own;
    private PostgresListener? _listener;
    private string? _connectionString;
    private bool _isStopped;

    /// <summary>Returns an Npgsql connection string for the sockets in some directories, which it tries in this order.</summary>
    public static string ConnectionStringOf(IEnumerable<string> directories, string database)
    {
        StringBuilder text = new();
        DbConnectionStringBuilder.AppendKeyValuePair(text, "Host", string.Join(',', directories));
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
            string directory = (shared ?? (_own ??= new PrivateSocketDirectory())).GetOrCreate();
            PostgresListenerOptions limits = configured ?? new PostgresListenerOptions();
            PostgresListenerOptions options = new()
            {
                TrustLocal = true,
                ConnectionsMax = limits.ConnectionsMax,
                SuperuserReservedConnections = limits.SuperuserReservedConnections,
                StopTimeout = limits.StopTimeout,
            };
            ListenerContext context = new(options, engine, waitUntilReady, logger) { ReadyLimit = TimeSpan.FromSeconds(ReadySeconds) };

            // The connections must not inherit the ambient state of the request that happened to ask first.
            using (ExecutionContext.SuppressFlow())
                _listener = PostgresListener.Start(context, Path.Combine(directory, PrivateSocketDirectory.SocketName));
            return _connectionString = ConnectionStringOf([directory], engine.DatabaseName);
        }
    }

    /// <summary>Stops the listener. With <paramref name="isKill"/>, connections are dropped without a message, as in a crash.</summary>
    public async Task StopAsync(bool isKill)
    {
        lock (_gate)
            _isStopped = true;
        if (_listener is not null)
            await _listener.StopAsync(isKill).ConfigureAwait(false);
        _own?.Dispose();
    }
}
