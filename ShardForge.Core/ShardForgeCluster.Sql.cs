using System.Net;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Sql;
using ShardForge.Sql.PgWire;

namespace ShardForge;

public sealed partial class ShardForgeCluster
{
    private ShardForgeDataSource? _sql;
    private PostgresListener? _postgres;

    /// <summary>
    /// The ADO.NET data source for PostgreSQL-compatible SQL on this node. Any node can query all data. The data source is thread-safe;
    /// share and reuse it.
    /// </summary>
    public ShardForgeDataSource Sql
    {
        get
        {
            if (_sql is null)
                Interlocked.CompareExchange(ref _sql, new ShardForgeDataSource(_node.Sql), null);
            return _sql;
        }
    }

    /// <summary>
    /// The address on which this node accepts PostgreSQL clients, with the actual port if port 0 was configured, or null if there is no
    /// listener.
    /// </summary>
    public EndPoint? PostgresEndPoint => _postgres?.EndPoint;

    private void StartPostgres()
    {
        if (_node.Config.Postgres is not { } options)
            return;
        ILogger logger = (_node.Config.LoggerFactory ?? NullLoggerFactory.Instance).CreateLogger("ShardForge.Sql");
        using (ExecutionContext.SuppressFlow())
            _postgres = PostgresListener.Start(new ListenerContext(options, _node.Sql, WaitUntilReadyAsync, logger));
    }

    /// <summary>
    /// Stops the PostgreSQL listener. With <paramref name="isKill"/>, connections are dropped without a message, as in a crash.
    /// </summary>
    internal ValueTask StopPostgresAsync(bool isKill)
    {
        if (isKill)
            _postgres?.DropClients();
        return _postgres?.DisposeAsync() ?? default;
    }

    /// <summary>Stops the listener before the node, so that clients are told why and their transactions end cleanly.</summary>
    private async Task StopAsync()
    {
        await StopPostgresAsync(isKill: false).ConfigureAwait(false);
        await _node.StopAsync().ConfigureAwait(false);
    }
}
