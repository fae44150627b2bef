using System.Data.Common;
using System.Net.Sockets;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Sql.PgWire;
using ShardForge.Sql.Syntax;

namespace ShardForge.Hosting.Connections;

/// <summary>Leads the connection strings of one host to its node, from before the host is built until it stops. Thread-safe.</summary>
/// <remarks>
/// The socket opens when a string is first read, and the node at the first connection. So a tool that only builds the host, as
/// <c>dotnet ef migrations add</c> does, opens no data directory.
/// </remarks>
internal sealed partial class HostedDatabase(Func<IConfiguration> configuration, string application)
    : ISharedSocketOwner, IAsyncDisposable, IDisposable
{
    private const string DefaultDatabase = "postgres";
    private const string DirectorySetting =
        $"{ShardForgeConfigurationExtensions.DefaultSection}:{nameof(ShardForgeConfig.SocketDirectory)}";

    private readonly EarlyLoggers _loggers = new();
    private readonly Lock _gate = new(), _binding = new(), _opening = new();
    private volatile ConnectionStringSource[] _sources = [];
    private volatile IServiceProvider? _services;
    private volatile ShardForgeCluster? _own, _node;
    private (string Directory, int Port, SharedSocket Socket)? _address;
    private Task<PostgresListener>? _listener;
    private bool _isRegistered, _opensNode, _isClosed;

    public IConfiguration Configuration => configuration();

    public Guid? ClusterId => _node?.Node.Metadata.Current?.ClusterId;

    private ILogger Logger => field ??= _loggers.CreateLogger("ShardForge.Hosting");

    public ConnectionStringSource AddName(string name, string? database)
    {
        ConnectionStringSource source = new(this, name, database);
        _sources = [.. _sources, source];
        return source;
    }

    /// <summary>Registers a node, unless the application has done so itself.</summary>
    public void Register(IServiceCollection services, ShardForgeHostingOptions? options)
    {
        if (_isRegistered)
            return;
        (_isRegistered, _opensNode) = (true, services.All(static service => service.ServiceType != typeof(ShardForgeCluster)));
        if (_opensNode)
        {
            _ = Configuration.GetShardForgeConfig();
            services.AddNode(OpenOwn, options);
        }

        // A builder has no event for its end, but resolves the host as its last step.
        services.AddSingleton(_ => this);
        if (services.LastOrDefault(static service => service.ServiceType == typeof(IHost)) is { ImplementationFactory: { } create } host)
        {
            services[services.IndexOf(host)] = ServiceDescriptor.Singleton(provider =>
            {
                provider.GetRequiredService<HostedDatabase>().Attach(provider);
                return (IHost)create(provider);
            });
        }
    }

    /// <summary>Connects to the services of the host that has been built.</summary>
    public void Attach(IServiceProvider services)
    {
        if (_services is not null)
            return;
        _loggers.Connect(services.GetService<ILoggerFactory>());
        _services = services;
        if (Bind().Directory is var used && used != FindDirectory())
        {
            throw new ConfigurationException(DirectorySetting, $"{DirectorySetting} was set after a connection string with {used} had "
                + "been read. Add its configuration source before the string is read.");
        }

        foreach (ConnectionStringSource source in _sources.Where(each => Configuration[each.Key] != each.Value))
            LogOverridden(Logger, source.Name);
        if (_own is null && _opensNode && Configuration.GetShardForgeConfig().Postgres is null)
            return;
        try
        {
            // The configured listener opens with the node.
            FindNode().Listeners.WaitLongForCluster(true);
        }
        catch (ConfigurationException error)
        {
            LogNotOpened(Logger, error);
        }
    }

    /// <exception cref="ConfigurationException">The socket's directory cannot be used.</exception>
    public string ConnectionStringOf(string? database)
    {
        (string directory, int port) = Bind();
        return PrivateListener.ConnectionStringOf(directory, port, database ?? DefaultDatabase);
    }

    public void Serve(Socket client) => _ = ServeAsync(client);

    public void ReportFault(Exception error) => LogSocketFailed(Logger, error);

    /// <summary>Closes the socket and its sessions. The node stays open.</summary>
    public async Task CloseAsync()
    {
        Task<PostgresListener>? listener;
        lock (_gate)
        {
            if (_isClosed)
                return;
            (_isClosed, listener) = (true, _listener);
        }

        lock (_binding)
            _address?.Socket.Dispose();
        await (listener ?? Task.CompletedTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (listener is { IsCompletedSuccessfully: true })
            await (await listener.ConfigureAwait(false)).DisposeAsync().ConfigureAwait(false);
        if (_address is var (directory, port, _))
            SocketAddresses.Release(directory, port);
    }

    public async ValueTask DisposeAsync()
    {
        await CloseAsync().ConfigureAwait(false);
        if (_own is { } own)
            await own.DisposeAsync().ConfigureAwait(false);
        _loggers.Dispose();
    }

    public void Dispose() => Blocking.Run(async () =>
    {
        await DisposeAsync().ConfigureAwait(false);
        return true;
    });

    private string FindDirectory() => Configuration[DirectorySetting] is { Length: > 0 } given
        ? Path.TrimEndingDirectorySeparator(Path.GetFullPath(given)) : SocketAddresses.DirectoryOf(application);

    private (string Directory, int Port) Bind()
    {
        lock (_binding)
        {
            if (_address is var (known, number, _))
                return (known, number);
            string directory = FindDirectory();
            int port = SocketAddresses.TakePort(directory);
            try
            {
                _address = (directory, port, new SharedSocket(directory, port, this));
                return (directory, port);
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException or SocketException)
            {
                SocketAddresses.Release(directory, port);
                throw new ConfigurationException(DirectorySetting, $"The socket of the connection string cannot be opened: {error.Message} "
                    + $"Set {DirectorySetting} to a short path at which this user can create a directory, the same on every copy.", error);
            }
        }
    }

    private ShardForgeCluster OpenOwn(IServiceProvider? services)
    {
        lock (_opening)
        {
            ShardForgeConfig config = Configuration.GetShardForgeConfig();
            return _node = _own ??= services is null
                ? ShardForgeCluster.Open(config with { LoggerFactory = _loggers }) : services.OpenNode(config);
        }
    }

    // A test may have replaced the container's node.
    private ShardForgeCluster FindNode() => _node = _services?.GetRequiredService<ShardForgeCluster>() ?? (_opensNode
        ? OpenOwn(services: null) : throw new InvalidOperationException("This node opens only when the host has been built."));

    private async Task ServeAsync(Socket client)
    {
        try
        {
            Task<PostgresListener> opening;
            lock (_gate)
            {
                ObjectDisposedException.ThrowIf(_isClosed, typeof(ShardForgeCluster));
                opening = _listener = _listener is { IsFaulted: false } begun ? begun : Task.Factory.StartNew(
                    OpenListener, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
            }

            PostgresListener listener = await opening.ConfigureAwait(false);
            lock (_gate)
            {
                ObjectDisposedException.ThrowIf(_isClosed, typeof(ShardForgeCluster));
                listener.ServeSocket(client);
            }
        }
        catch (Exception error)
        {
            await LoginRefusal.SendAsync(client, error is ObjectDisposedException
                ? new SqlException(SqlState.CannotConnectNow, "the database system is shutting down")
                : new SqlException(SqlState.CannotConnectNow, $"the node could not be opened: {error.Message}")).ConfigureAwait(false);
        }
    }

    private PostgresListener OpenListener()
    {
        ShardForgeCluster node = FindNode();

        // A test's own database takes the place of all the application's.
        return node.LentDatabase is { } lent
            ? node.Listeners.Private.Share(Bind().Directory, static _ => Task.CompletedTask,
                asked => Array.Exists(_sources, each => asked == (each.Database ?? DefaultDatabase)) ? lent : asked)
            : node.Listeners.Private.Share(Bind().Directory, token => CreateDatabasesAsync(node.Sql, token), redirect: null);
    }

    private async Task CreateDatabasesAsync(ShardForgeDataSource sql, CancellationToken cancellationToken)
    {
        foreach (string name in _sources.Select(static source => source.Database).OfType<string>())
        {
            try
            {
                if (!await ExistsAsync(name).ConfigureAwait(false))
                    await RunAsync($"create database {Identifiers.Quote(name)}").ConfigureAwait(false);
            }
            catch (DbException error)
            {
                // All copies try at once.
                if (!await ExistsAsync(name).ConfigureAwait(false))
                    throw new SqlException(SqlState.CannotConnectNow, $"database \"{name}\" could not be created: {error.Message}");
            }
        }

        async Task<bool> ExistsAsync(string name) =>
            await RunAsync("select 1 from pg_database where datname = @name", name).ConfigureAwait(false) is not null;

        async Task<object?> RunAsync(string text, string? name = null)
        {
            ShardForgeCommand command = sql.CreateCommand(text);
            await using (command.ConfigureAwait(false))
            {
                if (name is not null)
                    command.Parameters.AddWithValue("name", name);
                return await command.ExecuteScalarAsync(cancellationToken).ConfigureAwait(false);
            }
        }
    }

    [LoggerMessage(EventId = 1210, Level = LogLevel.Warning,
        Message = "ConnectionStrings:{Name} is overridden, and does not lead to the node. Call AddShardForge after adding other sources")]
    private static partial void LogOverridden(ILogger logger, string name);

    [LoggerMessage(EventId = 1211, Level = LogLevel.Warning,
        Message = "The node could not be opened when the host was built. The first connection and the start of the host try again")]
    private static partial void LogNotOpened(ILogger logger, Exception error);

    [LoggerMessage(EventId = 1212, Level = LogLevel.Error, Message = "The socket of the connection string has failed; retrying")]
    private static partial void LogSocketFailed(ILogger logger, Exception error);
}
