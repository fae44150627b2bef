using System.Net;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Sql.PgWire;
using ShardForge.Sql.Session;

namespace ShardForge.Node;

/// <summary>The PostgreSQL listeners of a node: the configured one, and the private one behind its connection string.</summary>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "StopAsync disposes everything.")]
internal sealed class NodeListeners
{
    private readonly ListenerContext? _context;
    private PostgresListener? _configured;

    public NodeListeners(
        ShardForgeConfig config, SqlEngine engine, Func<CancellationToken, Task> waitUntilReady, NodeEnvironment environment)
    {
        ILogger logger = GuardedLoggers.Of(config.LoggerFactory).CreateLogger("ShardForge.Sql");
        _context = config.Postgres is { } options ? new ListenerContext(options, engine, waitUntilReady, logger) : null;
        Private = new PrivateListener(config.Postgres, engine, waitUntilReady, logger)
        {
            HasPeers = config.ListenEndPoint is not null || config.Members.Count > 1 || config.Role.IsClient || config.ShareDirectory,
            Given = environment.PrivateSocket,
            DataDirectory = environment.FileSystem is null && config.DataDirectory is { } path ? Path.GetFullPath(path) : null,
        };
    }

    public PrivateListener Private { get; }

    /// <summary>The address of the configured listener, or null if there is none.</summary>
    public EndPoint? EndPoint => _configured?.EndPoint;

    /// <summary>Starts the configured listener. The private one starts on first use.</summary>
    public void Start()
    {
        if (_context is null || _configured is not null)
            return;
        using (ExecutionContext.SuppressFlow())
            _configured = PostgresListener.Start(_context);
    }

    /// <summary>
    /// Lets logins at the configured listener wait for the cluster as those at the private one do, for an application that migrates before
    /// its host starts. Otherwise they are refused soon, so that a client tries another node.
    /// </summary>
    public void WaitLongForCluster(bool waits) =>
        _context?.ReadyLimit = waits ? PrivateListener.ReadyLimit : ListenerContext.DefaultReadyLimit;

    /// <summary>Stops all. With <paramref name="isKill"/>, connections are dropped without a message, as in a crash.</summary>
    public Task StopAsync(bool isKill) => Task.WhenAll(_configured?.StopAsync(isKill) ?? Task.CompletedTask, Private.StopAsync(isKill));
}
