using System.Runtime.CompilerServices;
using Microsoft.Extensions.Logging;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Session.Notifications;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>The SQL engine of one node, with the caches and services that its sessions share. Thread-safe.</summary>
/// <remarks><code>
/// SqlSession ─► StatementCache (parsed) ─► CatalogReader (catalog) ─► StatementCache (planned)
///            ─► StatementRun ─► TransactionStore ─► StoreClient
/// </code>
/// A session in another database than the default one has a shallow copy of its node's engine (<c>For</c>). State that changes must
/// therefore be in an object of its own, which the copies share.
/// </remarks>
internal sealed class SqlEngine(StoreClient client, string databaseName, ISqlPeers peers, PeerBroadcast broadcast)
    : RowServices(client, databaseName, broadcast, versions: new())
{
    private readonly PeerBroadcast _broadcast = broadcast;

    // Each node counts from a random offset, so that process ids are unlikely to collide between nodes.
    private readonly StrongBox<int> _lastProcessId = new((int)(client.Context.NextRandom() * ClusterClients.FirstProcessId));

    public WorkSpace? WorkSpace { get; init; }

    /// <summary>The engine for new sessions once this process has taken over a shared directory, and null before.</summary>
    public SqlEngine? Successor { get; set; }

    /// <summary>Asks every node for its background tasks.</summary>
    public required Func<CancellationToken, Task<IReadOnlyList<BackgroundTaskStatus>>> ListTasks { get; init; }

    public SchemaChangeService SchemaChanges { get; } = new(client, broadcast);

    public TemporarySchemas TemporarySchemas => new(this);

    public required StatementCache Statements
    {
        get;
        init => Catalogs.Versions.Databases.Dropped += (field = value).Forget;
    }

    public InsertTemplates InsertTemplates { get; } = new();

    public PeerBroadcast Peers => _broadcast;

    public StatisticsCache Statistics =>
        field ?? LazyInitializer.EnsureInitialized(ref field, () => new StatisticsCache(Client.Context.Tasks, Monitor.Changes));

    public AutoAnalyze AutoAnalyze => field ?? LazyInitializer.EnsureInitialized(ref field, () => new AutoAnalyze(this, _broadcast));

    public IcuIndexes IcuIndexes => field ?? LazyInitializer.EnsureInitialized(ref field, () => new IcuIndexes(this));

    public RecentStart RecentStart { get; } = new(client.Context.TimeProvider);

    public NotificationFeeds Notifications { get; } = new(client);

    public ClusterClients Clients { get; } = new(client, peers);

    /// <summary>Set once, before the first call of the application.</summary>
    public AmbientState Ambient { get => field ??= new(this, enlistsAll: false); set; }

    public LoginRoles Roles => new(this);

    /// <summary>The shape under which <c>DbTransaction.Commit</c> is measured, like the statement.</summary>
    public StatementShape CommitShape => field ??= new(SqlParser.Parse("COMMIT")[0], parameterNames: null);

    /// <summary>The shape under which <c>DbConnection.BeginTransaction</c> is audited, like the statement.</summary>
    public StatementShape BeginShape => field ??= new(SqlParser.Parse("BEGIN")[0], parameterNames: null);

    /// <summary>The shape under which <c>DbTransaction.Rollback</c> is audited, like the statement.</summary>
    public StatementShape RollbackShape => field ??= new(SqlParser.Parse("ROLLBACK")[0], parameterNames: null);

    /// <summary>Returns the engine for the sessions of a database, which has the name that they have used for it.</summary>
    public SqlEngine For(DatabaseEntry entry)
    {
        (DatabaseId database, string name) = (entry.Id, entry.Name.Length == 0 ? ClusterName : entry.Name);
        if (database == Database && name == DatabaseName)
            return this;
        // The copy shares the statistics, so they have to exist by now.
        _ = Statistics;
        return (SqlEngine)CopyFor(database, name, entry.LockSlot);
    }

    /// <summary>Ends the leases of dead nodes, until this node stops.</summary>
    public Task SweepLeasesAsync() => new LeaseSweep(this).RunAsync();

    /// <summary>Finishes schema changes, rebuilds outdated indexes, analyzes tables and trims events, until the node stops.</summary>
    public Task RunUpkeepAsync(ILogger logger) => Task.WhenAll(
        SchemaChanges.RunAsync(logger), new OutdatedIndexes(this, logger).RunAsync(), AutoAnalyze.RunAsync(),
        Client.Events.RunAsync(), MissingLanguages.ReportAsync(this, logger), IcuIndexes.RunAsync(logger));

    public int TakeProcessId() => Interlocked.Increment(ref _lastProcessId.Value) & (ClusterClients.FirstProcessId - 1);
}
