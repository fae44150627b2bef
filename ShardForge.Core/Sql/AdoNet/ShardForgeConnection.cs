using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Sql.AdoNet;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql;

/// <summary>
/// An in-process ADO.NET connection: one SQL session with its settings, transaction and sequence state. Opening one is cheap, so there is
/// no pool. Not thread-safe.
/// </summary>
/// <example><code>
/// await using ShardForgeConnection connection = await cluster.Sql.OpenConnectionAsync();
/// await using ShardForgeDbTransaction transaction = await connection.BeginTransactionAsync();
/// await using ShardForgeCommand command = new("update accounts set balance = balance - 10 where id = 1", connection);
/// await command.ExecuteNonQueryAsync();
/// await transaction.CommitAsync();
/// </code></example>
public sealed partial class ShardForgeConnection : DbConnection
{
    private static readonly StateChangeEventArgs s_opened = new(ConnectionState.Closed, ConnectionState.Open);
    private static readonly StateChangeEventArgs s_closed = new(ConnectionState.Open, ConnectionState.Closed);

    private ShardForgeDataSource _source;
    private SqlSession? _session;

    internal ShardForgeConnection(ShardForgeDataSource source) => _source = source;

    /// <summary>
    /// Always empty, because the database runs in this process. Setting a non-empty value throws <see cref="NotSupportedException"/>.
    /// </summary>
    [AllowNull]
    public override string ConnectionString
    {
        get => "";
        set
        {
            if (!string.IsNullOrEmpty(value))
                throw new NotSupportedException("The connection string cannot be set: a connection belongs to its data source.");
        }
    }

    /// <summary>The factory that creates commands, parameters and more connections for the same database.</summary>
    protected override DbProviderFactory DbProviderFactory => _source.Factory;

    /// <summary>The name of the database. That of the default database is the cluster's name.</summary>
    public override string Database => _source.Database;

    /// <summary>Always empty, because the database runs in this process.</summary>
    public override string DataSource => "";

    /// <summary>The PostgreSQL version that ShardForge is compatible with.</summary>
    public override string ServerVersion => "16.0";

    /// <inheritdoc/>
    public override ConnectionState State =>
        _session is null or { Lease.IsTerminated: true } ? ConnectionState.Closed : ConnectionState.Open;

    /// <inheritdoc/>
    public override bool CanCreateBatch => true;

    internal SqlSession Session => _session ?? throw new InvalidOperationException("The connection is not open.");

    internal ShardForgeDataSource Source => _source;

    internal CancellationTimer Clock { get; } = new();

    /// <summary>The session settings, such as the time zone, with which values are formatted as text.</summary>
    internal EvaluationContext EvaluationContext => _session?.Context ?? EvaluationContext.Default;

    /// <summary>The open reader, if any. No other command may run until it is closed.</summary>
    internal ShardForgeDataReader? Reader { get; set; }

    /// <summary>
    /// A reusable list for the result of a primary-key lookup. Sharing it is safe, because only one reader is open at a time.
    /// </summary>
    internal List<SqlValue[]> LookupRowBuffer => field ??= new(1);

    /// <summary>Starts a session, with the settings of <c>ALTER DATABASE … SET</c>.</summary>
    /// <exception cref="ShardForgeSqlException">The database does not exist (<c>3D000</c>), or accepts no connections.</exception>
    public override void Open()
    {
        if (!TryOpenNow())
            Synchronous.Run(() => OpenAsync(CancellationToken.None));
    }

    /// <inheritdoc cref="Open"/>
    public override async Task OpenAsync(CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (!TryOpenNow())
            Begin(FindScope(), await _source.OpenSessionAsync(cancellationToken).ConfigureAwait(false));
    }

    /// <returns>False if the connection is still closed, because the catalog has to be read first.</returns>
    private bool TryOpenNow()
    {
        if (State == ConnectionState.Open)
            throw new InvalidOperationException("The connection is open already.");
        ScopeEnlistment? scope = FindScope();
        _source = scope is null ? _source.Successor ?? _source : _source.ForScopes;
        if (_source.TryOpenSessionNow() is not { } session)
            return false;
        Begin(scope, session);
        return true;
    }

    private ScopeEnlistment? FindScope() => _source.Engine.Ambient.FindScope();

    private void Begin(ScopeEnlistment? scope, SqlSession session)
    {
        Close();
        if (scope is null)
            _session = session;
        else
            Enlist(scope, session, isUnused: true);
        ConnectNotices();
        OnStateChange(s_opened);
    }

    /// <summary>Closes the connection and ends its session. An open transaction is rolled back, unless it is an ambient one.</summary>
    public override void Close()
    {
        if (_session is null)
            return;
        Reader?.Abandon();
        Reader = null;
        Clock.Dispose();
        if (_scope?.RemoveConnection() != false)
            _session?.Dispose();
        (_session, _scope) = (null, null);
        OnStateChange(s_closed);
    }

    /// <summary>Ends the session and starts a new one in another database. An open transaction is rolled back.</summary>
    /// <exception cref="InvalidOperationException">The connection is not open.</exception>
    /// <exception cref="ShardForgeSqlException">The database does not exist (<c>3D000</c>). The old session is kept.</exception>
    public override void ChangeDatabase(string databaseName) =>
        Synchronous.Run(() => ChangeDatabaseAsync(databaseName, CancellationToken.None));

    /// <inheritdoc cref="ChangeDatabase"/>
    public override async Task ChangeDatabaseAsync(string databaseName, CancellationToken cancellationToken = default)
    {
        _ = Session;
        LeaveEndedScope();
        ScopeEnlistment? scope = _scope ?? FindScope();
        ShardForgeDataSource source = (scope is null ? _source : _source.ForScopes).ForDatabase(databaseName);
        SqlSession session = await source.OpenSessionAsync(cancellationToken).ConfigureAwait(false);
        _source = source;
        Begin(scope, session);
    }

    /// <summary>
    /// Begins a transaction. <see cref="System.Data.IsolationLevel.Unspecified"/> selects the session's default level, normally READ
    /// COMMITTED, and <c>Snapshot</c> selects REPEATABLE READ.
    /// </summary>
    /// <exception cref="InvalidOperationException">The connection is closed, or a transaction is already open.</exception>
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
        LeaveEndedScope();
        if (IsEnlisted || Session.Transaction.Status != TransactionStatus.Idle)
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
        try
        {
            if (Session.LacksStoredSettings)
                await DatabaseLogin.CatchUpAsync(Session, cancellationToken).ConfigureAwait(false);
            Session.Audit.Begin(Session.Engine.BeginShape, []);
            Session.NoteTerm(Session.Engine.Ambient.Term);
            Session.Transaction.Begin(new TransactionModes(0, level, IsReadOnly: null, IsDeferrable: null), isImplicit: false);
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

    /// <summary>Creates a command that runs on this connection.</summary>
    public new ShardForgeCommand CreateCommand() => new("", this, ownsConnection: false);

    /// <inheritdoc/>
    protected override DbCommand CreateDbCommand() => CreateCommand();

    /// <summary>Creates a batch of commands that runs on this connection.</summary>
    public new ShardForgeBatch CreateBatch() => new() { Connection = this };

    /// <inheritdoc/>
    protected override DbBatch CreateDbBatch() => CreateBatch();

    /// <summary>Lists the metadata collections that <see cref="GetSchema(string, string[])"/> can return.</summary>
    public override DataTable GetSchema() => GetSchema(DbMetaDataCollectionNames.MetaDataCollections);

    /// <inheritdoc cref="GetSchema(string, string[])"/>
    public override DataTable GetSchema(string collectionName) => GetSchema(collectionName, []);

    /// <summary>Returns schema information, such as tables, columns or indexes, in the same form as Npgsql.</summary>
    /// <param name="collectionName">The metadata collection, for example <c>Tables</c>. <see cref="GetSchema()"/> lists them.</param>
    /// <param name="restrictionValues">Filters such as the database, schema and name of a table, where null matches anything. The
    /// collection <c>Restrictions</c> lists them.</param>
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
