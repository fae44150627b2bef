using System.Net;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Sql;
using ShardForge.Sql.Wire;

namespace ShardForge;

public sealed partial class ShardForgeCluster
{
    private ShardForgeDataSource? _sql;
    private PostgresListener? _postgres;

    /// <summary>
    /// SQL on this node, as PostgreSQL understands it. Every node of the cluster answers for all data. Share it and use it again.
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
    /// The address at which this node listens for PostgreSQL's clients, with the real port where the settings say port 0. Null: it does not
    /// listen for them.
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

    /// <summary><paramref name="isKill"/>: clients lose their connections without a word, as when the process dies.</summary>
    internal ValueTask StopPostgresAsync(bool isKill)
    {
        if (isKill)
            _postgres?.DropClients();
        return _postgres?.DisposeAsync() ?? default;
    }

    /// <summary>Clients go first: they are told why, and their transactions end in order.</summary>
    private async Task StopAsync()
    {
        await StopPostgresAsync(isKill: false).ConfigureAwait(false);
        await _node.StopAsync().ConfigureAwait(false);
    }
}
