using System.Data.Common;
using ShardForge.Sql;

namespace ShardForge.Testing;

/// <summary>A database that is migrated once, and copied for each test. Keep it in a static field. Thread-safe.</summary>
/// <example><code>
/// static readonly ShardForgeTestTemplate Template = new(connectionString => new Shop(connectionString).Database.MigrateAsync());
///
/// await using ShardForgeTestDatabase database = await Template.CreateDatabaseAsync();
/// </code></example>
public sealed class ShardForgeTestTemplate : IAsyncDisposable
{
    private const string Name = "migrated";

    private readonly Lazy<Task<ShardForgeTestCluster>> _cluster;
    private int _count;
    private volatile bool _isDisposed;

    /// <summary>Creates a template. Its cluster starts when the first database is asked for.</summary>
    /// <param name="migrate">Creates the schema and the rows that all tests start with. It gets Npgsql's connection string for an empty
    /// database, and must close its connections.</param>
    /// <param name="options">The cluster that the databases share. The default is one node with one shard, in memory.</param>
    public ShardForgeTestTemplate(Func<string, Task> migrate, ShardForgeTestClusterOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(migrate);
        options ??= new ShardForgeTestClusterOptions { Nodes = 1, ShardCount = 1, Durable = false };
        _cluster = new(() => RunApartAsync(() => StartAsync(migrate, options)));
        AppDomain.CurrentDomain.ProcessExit += OnExit;
    }

    /// <summary>Returns a new copy of the template, which is dropped when it is disposed.</summary>
    /// <remarks>If the migration has failed, every call throws its exception.</remarks>
    public async Task<ShardForgeTestDatabase> CreateDatabaseAsync(CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        ShardForgeTestCluster cluster = await _cluster.Value.WaitAsync(cancellationToken).ConfigureAwait(false);
        int number = Interlocked.Increment(ref _count);
        ShardForgeCluster node = cluster[number % cluster.Count];
        ShardForgeTestDatabase database = new(node, $"test_{number}");
        await ExecuteAsync(node, $"create database {database.Name} template {Name}", cancellationToken).ConfigureAwait(false);
        return database;
    }

    /// <summary>Stops the cluster, which otherwise runs until the process exits. Dispose the databases first.</summary>
    public async ValueTask DisposeAsync()
    {
        _isDisposed = true;
        AppDomain.CurrentDomain.ProcessExit -= OnExit;
        if (!_cluster.IsValueCreated)
            return;
        await ((Task)_cluster.Value).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (_cluster.Value.IsCompletedSuccessfully)
            await (await _cluster.Value.ConfigureAwait(false)).DisposeAsync().ConfigureAwait(false);
    }

    internal static Task ExecuteAsync(ShardForgeCluster node, string statement, CancellationToken cancellationToken) =>
        RunApartAsync(() =>
        {
            ShardForgeCommand command = node.Sql.CreateCommand(statement);
            command.CommandTimeout = 0;
            return command.ExecuteNonQueryAsync(cancellationToken);
        });

    // Few test frameworks dispose a static field, and the cluster has folders to remove.
    private void OnExit(object? sender, EventArgs e) => Task.WaitAny([DisposeAsync().AsTask()], TimeSpan.FromSeconds(5));

    // The work must not inherit the calling test's TransactionScope or its framework's context.
    private static Task<T> RunApartAsync<T>(Func<Task<T>> work)
    {
        using (ExecutionContext.SuppressFlow())
            return Task.Run(work);
    }

    private static async Task<ShardForgeTestCluster> StartAsync(Func<string, Task> migrate, ShardForgeTestClusterOptions options)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(options).ConfigureAwait(false);
        try
        {
            await ExecuteAsync(cluster[0], $"create database {Name}", CancellationToken.None).ConfigureAwait(false);
            await migrate($"{new ShardForgeTestDatabase(cluster[0], Name).ConnectionString};Pooling=false").ConfigureAwait(false);

            // Copies then need not look for sessions of the template.
            await ExecuteAsync(cluster[0], $"alter database {Name} allow_connections false", CancellationToken.None).ConfigureAwait(false);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }
}

/// <summary>One test's copy of a <see cref="ShardForgeTestTemplate"/>.</summary>
public sealed class ShardForgeTestDatabase : IAsyncDisposable, IDisposable
{
    private readonly ShardForgeCluster _owner;
    private int _isDropped;

    internal ShardForgeTestDatabase(ShardForgeCluster node, string name)
    {
        (_owner, Name) = (node, name);

        // Npgsql has a pool for each connection string, which would keep the sockets of a dropped database for five minutes.
        ConnectionString = new DbConnectionStringBuilder
        {
            ConnectionString = node.ConnectionString,
            ["Database"] = name,
            ["Connection Idle Lifetime"] = 10,
        }.ConnectionString;
        Node = node.LendFor(name, ConnectionString);
        Sql = Node.Sql;
    }

    /// <summary>The database's name.</summary>
    public string Name { get; }

    /// <summary>The connection string for Npgsql and Entity Framework Core.</summary>
    public string ConnectionString { get; }

    /// <summary>The data source for in-process ADO.NET, and for the changes of tables.</summary>
    public ShardForgeDataSource Sql { get; }

    /// <summary>
    /// The node as this test sees it: its <c>Sql</c> and <c>ConnectionString</c> lead to this database, and its leaders are elected apart
    /// from those of other tests. Its keys and roles are shared by all copies of the template. Disposing it does nothing.
    /// </summary>
    public ShardForgeCluster Node { get; }

    /// <summary>Drops the database, and ends the sessions that are still open.</summary>
    public ValueTask DisposeAsync() => Interlocked.Exchange(ref _isDropped, 1) != 0 ? default
        : new(ShardForgeTestTemplate.ExecuteAsync(_owner, $"drop database if exists {Name} with (force)", CancellationToken.None));

    /// <inheritdoc cref="DisposeAsync"/>
    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();
}
