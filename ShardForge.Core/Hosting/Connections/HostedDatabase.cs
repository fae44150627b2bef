using System.Data.Common;
using System.Net.Sockets;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.PgWire;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;

namespace ShardForge.Hosting.Connections;

/// <summary>Leads the connection strings of one host to its node, from before the host is built until it stops. Thread-safe.</summary>
/// <remarks>
/// The socket opens when a string is first read, and the node at the first connection. So a tool that only builds the host, as
/// <c>dotnet ef migrations add</c> does, opens no data directory.
/// </remarks>
internal sealed partial class HostedDatabase(Func<IConfiguration> configuration, IHostEnvironment environment)
    : ISharedSocketOwner, IAsyncDisposable, IDisposable
{
    private const string NameSetting = $"{ShardForgeConfigurationExtensions.DefaultSection}:{nameof(ShardForgeConfig.ClusterName)}";
    private const string EnabledSetting = $"{ShardForgeConfigurationExtensions.DefaultSection}:{nameof(ShardForgeConfig.Enabled)}";
    private const string DirectorySetting =
        $"{ShardForgeConfigurationExtensions.DefaultSection}:{nameof(ShardForgeConfig.SocketDirectory)}";

    // PostgreSQL's config_file_error, which drivers do not retry.
    private const string UnusableSettings = "F0000";

    private readonly EarlyLoggers _loggers = new();
    private readonly Lock _gate = new(), _binding = new(), _opening = new();
    private readonly SemaphoreSlim _preparing = new(1);
    private volatile ConnectionStringSource[] _sources = [], _prepared = [];
    private volatile IServiceProvider? _services;
    private volatile ShardForgeCluster? _own, _node;
    private (string Directory, int Port, SharedSocket Socket)? _address;
    private Task<PostgresListener>? _listener;
    private LocalPipe? _announcement;
    private string? _clusterNameInCode;
    private bool _isRegistered, _opensNode, _isNodeReplaced, _isClosed;

    public IConfiguration Configuration => configuration();

    public string Application => environment.ApplicationName ?? "";

    /// <exception cref="ConfigurationException">The setting is neither true nor false.</exception>
    public bool IsEnabled =>
        Configuration[EnabledSetting] is null || new SettingsReader.Setting(Configuration.GetSection(EnabledSetting), [], []).Flag();

    public Guid? ClusterId => _node?.Node.Metadata.Current?.ClusterId;

    /// <summary>The databases of the strings.</summary>
    public string[] Databases =>
        [.. _sources.Select(static each => each.Login.Database ?? DatabaseImage.Alias).Distinct(StringComparer.Ordinal)];

    private ILogger Logger => field ??= _loggers.CreateLogger("ShardForge.Hosting");

    public ConnectionStringSource AddName(string name, string? database)
    {
        ConnectionStringSource source = new(this, name, database);
        _sources = [.. _sources, source];
        return source;
    }

    /// <summary>Returns the database of a cache or consumer that names none, or null for that of the node's data source.</summary>
    /// <exception cref="ConfigurationException">The strings name several databases.</exception>
    public string? FindDatabaseOf(string table) =>
        _sources.Where(static each => !each.IsDatabaseGiven).DistinctBy(static each => each.Login.Database, StringComparer.Ordinal)
            .ToArray() switch
        {
            [] => null,
            [var only] => only.Login.Database,
            [var first, var second, ..] => throw new ConfigurationException(nameof(TableConsumerOptions.Database),
                $"{first.Key} and {second.Key} name different databases. Set Database in the options of the cache or consumer of {table}."),
        };

    /// <summary>Registers a node, unless the application has done so itself.</summary>
    public void Register(IServiceCollection services, ShardForgeHostingOptions? options)
    {
        if (!IsEnabled)
            return;
        if (!_isRegistered)
            RegisterNode(services, options);

        // The node's data source is the superuser's in the default database. It must not stand in for the one that the application
        // registers for its string with TryAdd, as AddNpgsqlDataSource does.
        if (Array.Exists(_sources, static each => each.ReadLogin() is var login
            && (login.Role is not null || (login.Database is not null && !each.IsDatabaseGiven))))
        {
            services.Remove(ShardForgeServiceCollectionExtensions.DataSourceOfNode);
        }
    }

    private void RegisterNode(IServiceCollection services, ShardForgeHostingOptions? options)
    {
        (_isRegistered, _opensNode) = (true, services.All(static service => service.ServiceType != typeof(ShardForgeCluster)));
        _clusterNameInCode = (services.LastOrDefault(static service => service.ServiceType == typeof(ClusterNameInCode))
            ?.ImplementationInstance as ClusterNameInCode)?.Name;
        if (_opensNode)
        {
            _ = Configuration.GetShardForgeConfig();
            services.AddNode(OpenOwn, options);
        }

        ServiceDescriptor node = services.Last(static service => service.ServiceType == typeof(ShardForgeCluster));

        // A builder has no event for its end, but resolves the host as its last step.
        services.AddSingleton(_ => this);
        if (services.LastOrDefault(static service => service.ServiceType == typeof(IHost)) is { ImplementationFactory: { } create } host)
        {
            services[services.IndexOf(host)] = ServiceDescriptor.Singleton(provider =>
            {
                // A test's node takes the place of the application's, whose directory may be in use by a developer's own run.
                _isNodeReplaced = services.LastOrDefault(static service => service.ServiceType == typeof(ShardForgeCluster)) != node;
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
            throw Refuse(DirectorySetting, $"{DirectorySetting} or {NameSetting} was set after a connection string with {used} had "
                + "been read. Add its configuration source before the string is read.");
        }

        if (Array.Find(_sources, each => Configuration[each.Key] != each.Value) is { Key: var key })
        {
            throw Refuse(key, $"{key} is overridden by a later source of the configuration, so the application would write to another "
                + "server than its node. Call AddShardForge after adding the other sources, or take the string out of that source.");
        }

        foreach (ConnectionStringSource source in _sources.Where(static each => each.FindReplaced() is { Length: > 0 }))
            LogReplaced(Logger, source.Key, source.Login.Role ?? Role.Administrator.Name, source.Login.Database ?? DatabaseImage.Alias);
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
    public string ConnectionStringOf(HostedLogin login)
    {
        (string directory, int port) = Bind();
        return PrivateListener.ConnectionStringOf(directory, port, login.Database ?? DatabaseImage.Alias, login.Role) + login.Options;
    }

    /// <summary>Creates what the strings name, when the host starts and its node serves.</summary>
    /// <exception cref="ConfigurationException">A string does not lead to the application's data.</exception>
    public async Task StartAsync(ShardForgeCluster node, CancellationToken cancellationToken)
    {
        await PrepareAsync(node, cancellationToken).ConfigureAwait(false);
        await new DatabaseSetup(node, cancellationToken).CheckOldRolesAsync(_sources).ConfigureAwait(false);
    }

    /// <summary>Lets tools reach the node that the started host has opened.</summary>
    public void Announce(ShardForgeCluster node)
    {
        lock (_binding)
            _announcement ??= DirectoryOwner.TryAnnounce(node, _address!.Value.Socket.Inbox, Logger);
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

        if (_announcement is not null)
            await _announcement.DisposeAsync().ConfigureAwait(false);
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
        _preparing.Dispose();
    }

    public void Dispose() => Blocking.Run(async () =>
    {
        await DisposeAsync().ConfigureAwait(false);
        return true;
    });

    // Nobody can dispose a host whose build has failed.
    private ConfigurationException Refuse(string setting, string message)
    {
        Dispose();
        return new ConfigurationException(setting, message);
    }

    private string FindDirectory()
    {
        if (BuildRun.IsActive)
            return SocketAddresses.DirectoryOf(Application, cluster: null, BuildRun.Environment);
        if (Configuration[DirectorySetting] is not { Length: > 0 } given)
            return SocketAddresses.DirectoryOf(Application, _clusterNameInCode ?? Configuration[NameSetting], environment.EnvironmentName);
        SettingText.RefuseDoubtfulPath(DirectorySetting, given, Directory.Exists);
        return Path.TrimEndingDirectorySeparator(Path.GetFullPath(given));
    }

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
            return _node = _own ??= services is not null ? services.OpenNode(config)
                : ShardForgeServiceCollectionExtensions.Open(config with { LoggerFactory = _loggers }, meters: null);
        }
    }

    // A test may have replaced the container's node.
    private ShardForgeCluster FindNode() => _node = _services?.GetRequiredService<ShardForgeCluster>() ?? (_opensNode
        ? OpenOwn(services: null) : throw new InvalidOperationException("This node opens only when the host has been built."));

    // A host that starts opens its node first, and so fails if the directory is in use.
    private bool MayBeTool => _opensNode && _node is null && !BuildRun.IsActive && !_isNodeReplaced;

    private async Task ServeAsync(Socket client)
    {
        try
        {
            if (MayBeTool && await DirectoryOwner.TryPassAsync(Configuration.GetShardForgeConfig(), client).ConfigureAwait(false))
                return;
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
            if (error is ConfigurationException)
                LogNotOpened(Logger, error);
            await LoginRefusal.SendAsync(client, error is ObjectDisposedException
                ? new SqlException(SqlState.CannotConnectNow, "the database system is shutting down")
                : new SqlException(error is ShardForgeException { IsTransient: false } ? UnusableSettings : SqlState.CannotConnectNow,
                    $"the node could not be opened: {error.Message}")).ConfigureAwait(false);
        }
    }

    private PostgresListener OpenListener()
    {
        ShardForgeCluster node = FindNode();
        return node.Listeners.Private.Share(Bind().Directory, (request, engine, token) => AdmitAsync(node, request, engine, token));
    }

    private async Task AdmitAsync(ShardForgeCluster node, StartupRequest request, SqlEngine engine, CancellationToken cancellationToken)
    {
        try
        {
            await PrepareAsync(node, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ConfigurationException or DbException)
        {
            // Every login is refused, and not with 3D000, after which Entity Framework Core would create the database itself.
            throw new SqlException(error is DbException ? SqlState.CannotConnectNow : SqlState.InvalidAuthorization, error.Message);
        }

        // A test's own database takes the place of all the application's.
        if (node.LentDatabase is { } lent
            && Array.Exists(_sources, each => request.Database == (each.Login.Database ?? DatabaseImage.Alias)))
        {
            request.Database = lent;
        }

        if (Array.Find(_sources, each => each.Login.Role == request.User) is { Key: var key }
            && (await engine.Catalogs.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false)).Security.Find(request.User)
                is null)
        {
            throw new SqlException(SqlState.InvalidAuthorization, $"role \"{request.User}\" does not exist")
            {
                Hint = $"Create the role and grant it its privileges, or take Username out of {key} to connect as the superuser.",
            };
        }
    }

    // Each string is prepared once. A database that is dropped or renamed later, as for a restored copy, must not return empty.
    private async Task PrepareAsync(ShardForgeCluster node, CancellationToken cancellationToken)
    {
        if (_prepared == _sources)
            return;
        await _preparing.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            ConnectionStringSource[] sources = _sources;
            if (sources[_prepared.Length..] is [_, ..] added)
                await new DatabaseSetup(node, cancellationToken).RunAsync(added).ConfigureAwait(false);
            _prepared = sources;
        }
        finally
        {
            _preparing.Release();
        }
    }

    [LoggerMessage(EventId = 1213, Level = LogLevel.Information,
        Message = "{Key} leads to this application's node instead of its configured server, as role {Role} in database {Database}")]
    private static partial void LogReplaced(ILogger logger, string key, string role, string database);

    [LoggerMessage(EventId = 1211, Level = LogLevel.Warning,
        Message = "The node could not be opened. The next connection and the start of the host try again")]
    private static partial void LogNotOpened(ILogger logger, Exception error);

    [LoggerMessage(EventId = 1212, Level = LogLevel.Error, Message = "The socket of the connection string has failed; retrying")]
    private static partial void LogSocketFailed(ILogger logger, Exception error);
}

/// <summary>The <see cref="ShardForgeConfig.ClusterName"/> of a node whose settings are given in code.</summary>
internal sealed record ClusterNameInCode(string Name);
