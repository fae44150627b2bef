using Microsoft.Extensions.Logging;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire;

/// <summary>The options and state that all connections of a listener share.</summary>
internal sealed partial class ListenerContext(
    PostgresListenerOptions options, SqlEngine engine, Func<CancellationToken, Task> waitUntilReady, ILogger logger)
{
    private readonly Lock _gate = new();
    private volatile bool _isReady;
    private int _count, _superuserCount;

    public static TimeSpan DefaultReadyLimit => TimeSpan.FromSeconds(1);

    public PostgresListenerOptions Options { get; } = options;

    /// <summary>How long a login waits for the cluster to become ready. A single node is ready sooner than the default.</summary>
    public TimeSpan ReadyLimit { get; set; } = DefaultReadyLimit;

    /// <summary>Null unless this is the private listener.</summary>
    public NpgsqlCallers? Callers { get; init; }

    /// <summary>What a host does before each login through its connection strings, or null. It may refuse or change the request.</summary>
    public Func<StartupRequest, SqlEngine, CancellationToken, Task>? Admit { get; init; }

    public SqlEngine Engine { get; } = engine;

    /// <summary>The context for new connections, which is another one once the engine has a successor.</summary>
    public ListenerContext Current => Engine.Successor is { } next && (Callers is null || Engine.Ambient.HasLeftEngine)
        ? field ??= new(Options, next, waitUntilReady, logger)
        {
            ReadyLimit = ReadyLimit,
            Callers = Callers,
            Admit = Admit,
        }
        : this;

    public TimeProvider TimeProvider { get; } = engine.Client.Context.TimeProvider;

    public CancelRequests Cancels { get; } = new(engine.Clients, engine.Client.Context.TimeProvider);

    public ServerCertificates Certificates { get; } = new(options);

    public ClientLogin Login { get; } = new(options, engine);

    /// <summary>Whether the node has reached the oracle and the catalog since it was opened. Waits for a while if not.</summary>
    /// <exception cref="ConfigurationException">The cluster refuses this node, so waiting cannot help.</exception>
    public async ValueTask<bool> IsReadyAsync(CancellationToken cancellationToken)
    {
        Engine.Client.Context.ThrowIfRejected();
        if (_isReady)
            return true;
        using CancellationTokenSource clock = new(ReadyLimit, TimeProvider);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(clock.Token, cancellationToken);
        try
        {
            await waitUntilReady(either.Token).ConfigureAwait(false);
            _isReady = true;
        }
        catch (Exception error) when (error is (ShardForgeException and not ConfigurationException) or OperationCanceledException)
        {
            cancellationToken.ThrowIfCancellationRequested();
        }

        return _isReady;
    }

    /// <returns>False if the connection limit has been reached.</returns>
    public bool TryEnter(bool isSuperuser)
    {
        lock (_gate)
        {
            bool isReserved = isSuperuser && _superuserCount < Math.Min(Options.SuperuserReservedConnections, Options.ConnectionsMax);
            if (_count >= Options.ConnectionsMax && !isReserved)
                return false;
            (_count, _superuserCount) = (_count + 1, _superuserCount + (isSuperuser ? 1 : 0));
            return true;
        }
    }

    public void Leave(bool isSuperuser)
    {
        lock (_gate)
            (_count, _superuserCount) = (_count - 1, _superuserCount - (isSuperuser ? 1 : 0));
    }

    public void ReportFault(Exception error) => LogFault(logger, error);

    [LoggerMessage(EventId = 10001, Level = LogLevel.Error,
        Message = "An unexpected error occurred while serving a PostgreSQL client")]
    private static partial void LogFault(ILogger logger, Exception error);
}
