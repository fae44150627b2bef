using System.Net;
using ShardForge.Node;
using ShardForge.Sql;

namespace ShardForge;

public sealed partial class ShardForgeCluster
{
    private ShardForgeDataSource? _sql;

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
    public EndPoint? PostgresEndPoint => Listeners.EndPoint;

    /// <summary>
    /// A connection string with which Npgsql, and so Entity Framework Core and other PostgreSQL libraries, reach this node without a port
    /// or a password. It connects as the superuser <c>shardforge</c>, and is valid until the node is disposed.
    /// </summary>
    /// <remarks>
    /// The first use opens a Unix socket in a directory that only the user of this process can enter, and disposal
    /// removes it. It needs no <see cref="ShardForgeConfig.Postgres"/> listener. A connection waits up to 50 seconds until the node
    /// serves. The string differs between the copies of an application, so store the one of <c>builder.AddShardForge(name)</c> instead.
    /// </remarks>
    /// <exception cref="IOException">No temporary directory is writable and has a path that is short enough for a socket.</exception>
    /// <exception cref="PlatformNotSupportedException">The operating system has no Unix sockets.</exception>
    /// <example><code>
    /// services.AddDbContext&lt;Library&gt;(options => options.UseNpgsql(db.ConnectionString));
    /// </code></example>
    public string ConnectionString => _database?.ConnectionString ?? Listeners.Private.Start();

    internal NodeListeners Listeners { get; }

    /// <summary>Stops the listeners before the node, so that clients are told why and their transactions end cleanly.</summary>
    private void SwitchTo(NodeRuntime storage)
    {
        storage.Sql.Ambient = _ambient;

        // A scope's keys and its session must be on one engine, and a driver's pool still has sessions on the first one.
        if (_node != storage)
        {
            _ambient.HasLeftEngine = !_ambient.MayEnlist;
            _node.Sql.Successor = storage.Sql;
        }

        try
        {
            Listeners.Start();
        }
        finally
        {
            (_client, _calls, _node) = (storage.Client.ForApplication, storage.Client.Context.Instruments.Calls, storage);
            storage.Services.NodeId = NodeId;
        }
    }

    private async Task StopAsync()
    {
        if (_isLent)
            return;
        if (_shared is not null)
        {
            await _shared.StopAsync(() => Listeners.StopAsync(isKill: false)).ConfigureAwait(false);
            return;
        }

        await Listeners.StopAsync(isKill: false).ConfigureAwait(false);
        await _node.StopAsync().ConfigureAwait(false);
    }
}
