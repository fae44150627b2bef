using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Session;
using ShardForge.Sql.SystemCatalog;

namespace ShardForge.Sql;

/// <summary>A session: its settings, its transaction, its sequences. Cheap to open. Not for concurrent use.</summary>
public sealed partial class ShardForgeConnection : DbConnection
{
    private static readonly StateChangeEventArgs s_opened = new(ConnectionState.Closed, ConnectionState.Open);
    private static readonly StateChangeEventArgs s_closed = new(ConnectionState.Open, ConnectionState.Closed);

    private readonly ShardForgeDataSource _source;
    private SqlSession? _session;

    internal ShardForgeConnection(ShardForgeDataSource source) => _source = source;

    /// <summary>Empty: the database is in this process.</summary>
    [AllowNull]
    public override string ConnectionString
    {
        get => "";
        set
        {
            if (!string.IsNullOrEmpty(value))
                throw new NotSupportedException("A connection belongs to the data source that made it.");
        }
    }

    /// <summary>Makes commands, parameters, and further connections to the same database.</summary>
    protected override DbProviderFactory DbProviderFactory => _source.Factory;

    /// <summary>The cluster's name.</summary>
    public override string Database => _source.Engine.DatabaseName;

    /// <summary>Empty: the database is in this process.</summary>
    public override string DataSource => "";

    /// <summary>The version of PostgreSQL whose answers these are.</summary>
    public override string ServerVersion => "16.0";

    /// <inheritdoc/>
    public override ConnectionState State =>
        _session is null or { Lease.IsTerminated: true } ? ConnectionState.Closed : ConnectionState.Open;

    /// <inheritdoc/>
    public override bool CanCreateBatch => true;

    internal SqlSession Session => _session ?? throw new InvalidOperationException("The connection is not open.");

    internal ShardForgeDataSource Source => _source;

    internal CancellationTimer Clock { get; } = new();

    /// <summary>For values as text.</summary>
    internal Types.EvaluationContext EvaluationContext => _session?.Context ?? Types.EvaluationContext.Default;

    /// <summary>The reader whose rows are still to come; another command would take them away.</summary>
    internal ShardForgeDataReader? Reader { get; set; }

    /// <summary>For the row of a query by key. A reader lets go of it before there is another one.</summary>
    internal List<Types.SqlValue[]> RoomForRows => field ??= new(1);

    /// <inheritdoc/>
    public override void Open()
    {
        if (State == ConnectionState.Open)
            throw new InvalidOperationException("The connection is open already.");
        Close();
        _session = new SqlSession(_source.Engine);
        ConnectNotices();
        OnStateChange(s_opened);
    }

    /// <summary>Ends the session. A transaction that is open is rolled back.</summary>
    public override void Close()
    {
        if (_session is null)
            return;
        Reader?.Abandon();
        Reader = null;
        Clock.Dispose();
        _session?.Dispose();
        _session = null;
        OnStateChange(s_closed);
    }

    /// <summary>There is one database in a cluster.</summary>
    public override void ChangeDatabase(string databaseName) =>
        throw new NotSupportedException("A cluster has one database.");

    /// <summary>Begins a transaction of the given level; <see cref="System.Data.IsolationLevel.Unspecified"/>: READ COMMITTED.</summary>
    public new ShardForgeDbTransaction BeginTransaction(
        System.Data.IsolationLevel isolationLevel = System.Data.IsolationLevel.Unspecified) =>
        Synchronous.Run(() => BeginTransactionAsync(isolationLevel).AsTask());

    /// <inheritdoc cref="BeginTransaction"/>
    public new ValueTask<ShardForgeDbTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default) =>
        BeginTransactionAsync(System.Data.IsolationLevel.Unspecified, cancellationToken);

    /// <inheritdoc cref="BeginTransaction"/>
    public new async ValueTask<ShardForgeDbTransaction> BeginTransactionAsync(
        System.Data.IsolationLevel isolationLevel, CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (Session.Transaction.Status != TransactionStatus.Idle)
            throw new InvalidOperationException("A transaction is open already.");
        SqlIsolationLevel? level = isolationLevel switch
        {
            System.Data.IsolationLevel.Unspecified => null,
            System.Data.IsolationLevel.ReadUncommitted => SqlIsolationLevel.ReadUncommitted,
            System.Data.IsolationLevel.ReadCommitted => SqlIsolationLevel.ReadCommitted,
            System.Data.IsolationLevel.RepeatableRead or System.Data.IsolationLevel.Snapshot => SqlIsolationLevel.RepeatableRead,
            System.Data.IsolationLevel.Serializable => SqlIsolationLevel.Serializable,
            _ => throw new NotSupportedException($"There is no isolation level {isolationLevel}."),
        };
        Session.Transaction.Begin(new TransactionModes(0, level, IsReadOnly: null, IsDeferrable: null), isImplicit: false);
        try
        {
            await Session.Transaction.OpenAsync(cancellationToken).ConfigureAwait(false);
            return new ShardForgeDbTransaction(this, isolationLevel);
        }
        catch (Exception error)
        {
            Session.Rollback();
            if (ErrorTranslation.Translate(error) is { } translated)
                throw new ShardForgeSqlException(translated);
            throw;
        }
    }

    /// <inheritdoc/>
    protected override DbTransaction BeginDbTransaction(System.Data.IsolationLevel isolationLevel) => BeginTransaction(isolationLevel);

    /// <inheritdoc/>
    protected override async ValueTask<DbTransaction> BeginDbTransactionAsync(
        System.Data.IsolationLevel isolationLevel, CancellationToken cancellationToken) =>
        await BeginTransactionAsync(isolationLevel, cancellationToken).ConfigureAwait(false);

    /// <summary>A command of this session.</summary>
    public new ShardForgeCommand CreateCommand() => new("", this, ownsConnection: false);

    /// <inheritdoc/>
    protected override DbCommand CreateDbCommand() => CreateCommand();

    /// <summary>Commands that are sent together.</summary>
    public new ShardForgeBatch CreateBatch() => new() { Connection = this };

    /// <inheritdoc/>
    protected override DbBatch CreateDbBatch() => CreateBatch();

    /// <summary>The collections that <see cref="GetSchema(string, string[])"/> gives.</summary>
    public override DataTable GetSchema() => GetSchema(DbMetaDataCollectionNames.MetaDataCollections);

    /// <inheritdoc cref="GetSchema(string, string[])"/>
    public override DataTable GetSchema(string collectionName) => GetSchema(collectionName, []);

    /// <summary>Describes the database: its tables, columns, indexes and so on, as Npgsql does.</summary>
    /// <param name="collectionName">For example <c>Tables</c>; <see cref="GetSchema()"/> lists them.</param>
    /// <param name="restrictionValues">For example the database, schema and name of a table; null: any. The collection
    /// <c>Restrictions</c> lists them.</param>
    public override DataTable GetSchema(string collectionName, string?[] restrictionValues) =>
        Synchronous.Run(() => GetSchemaAsync(collectionName, restrictionValues, CancellationToken.None));

    /// <inheritdoc cref="GetSchema()"/>
    public override Task<DataTable> GetSchemaAsync(CancellationToken cancellationToken = default) =>
        GetSchemaAsync(DbMetaDataCollectionNames.MetaDataCollections, [], cancellationToken);

    /// <inheritdoc cref="GetSchema(string, string[])"/>
    public override Task<DataTable> GetSchemaAsync(string collectionName, CancellationToken cancellationToken = default) =>
        GetSchemaAsync(collectionName, [], cancellationToken);

    /// <inheritdoc cref="GetSchema(string, string[])"/>
    public override Task<DataTable> GetSchemaAsync(
        string collectionName, string?[] restrictionValues, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(collectionName);
        return SchemaCollections.GetAsync(this, collectionName, restrictionValues ?? [], cancellationToken);
    }

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        if (disposing)
            Close();
        base.Dispose(disposing);
    }
}
