using System.Data.Common;
using ShardForge.Common;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql;

/// <summary>
/// The ADO.NET entry point of a node, which runs SQL over all data of the cluster. Use <c>OpenConnection</c> for transactions and session
/// state, or <c>CreateCommand</c> for a single autocommit command. Thread-safe.
/// </summary>
/// <example><code>
/// await using ShardForgeCommand command = cluster.Sql.CreateCommand("select count(*) from users");
/// long count = (long)(await command.ExecuteScalarAsync())!;
/// </code></example>
public sealed partial class ShardForgeDataSource : DbDataSource
{
    private readonly SqlEngine _engine;

    // Null for the default database.
    private readonly string? _database;

    internal ShardForgeDataSource(SqlEngine engine, string? database = null) => (_engine, _database) = (engine, database);

    /// <summary>The name of the database that connections open. That of the default database is the cluster's name.</summary>
    public string Database => _database ?? _engine.ClusterName;

    internal SqlEngine Engine => _engine;

    internal ProviderFactory Factory => field ?? Interlocked.CompareExchange(ref field, new(this), null) ?? field;

    internal RecentTexts Texts { get; } = new();

    /// <summary>The same database on <see cref="SqlEngine.Successor"/>, or null.</summary>
    internal ShardForgeDataSource? Successor => _engine.Successor is { } next ? field ??= new(next, _database) : null;

    /// <summary>The same database on the engine on which the keys of a scope begin their transaction.</summary>
    internal ShardForgeDataSource ForScopes =>
        _engine.Ambient.Engine == _engine ? this : field ??= new(_engine.Ambient.Engine, _database);

    /// <summary>Always empty, because the database runs in this process.</summary>
    public override string ConnectionString => "";

    /// <summary>Returns a data source for another database of the cluster. Share and reuse it, because it caches statements.</summary>
    /// <param name="name">The name as in <c>pg_database</c>. It is looked up whenever a connection opens.</param>
    /// <example><code>
    /// await cluster.Sql.CreateCommand("create database shop").ExecuteNonQueryAsync();
    /// await using ShardForgeConnection connection = await cluster.Sql.ForDatabase("shop").OpenConnectionAsync();
    /// </code></example>
    public ShardForgeDataSource ForDatabase(string name)
    {
        ArgumentException.ThrowIfNullOrEmpty(name);
        return new ShardForgeDataSource(_engine, name);
    }

    /// <inheritdoc cref="DatabaseLogin.TryOpenNow"/>
    internal SqlSession? TryOpenSessionNow()
    {
        try
        {
            SqlSession? session = DatabaseLogin.TryOpenNow(_engine, _database);
            session?.Audit.Connect(AuditActor.InProcess);
            return session;
        }
        catch (SqlException error)
        {
            throw new ShardForgeSqlException(error);
        }
    }

    internal async Task<SqlSession> OpenSessionAsync(CancellationToken cancellationToken)
    {
        try
        {
            SqlSession session = await DatabaseLogin.OpenAsync(_engine, _database, user: null, cancellationToken).ConfigureAwait(false);
            session.Audit.Connect(AuditActor.InProcess);
            return session;
        }
        catch (Exception error) when (error is not OperationCanceledException && ErrorTranslation.Translate(error) is { } translated)
        {
            throw new ShardForgeSqlException(translated);
        }
    }

    /// <summary>Creates a connection that is not open yet.</summary>
    public new ShardForgeConnection CreateConnection() => new(this);

    /// <summary>Opens a connection with a new session. Opening is cheap, so connections are not pooled.</summary>
    public new ShardForgeConnection OpenConnection()
    {
        ShardForgeConnection connection = CreateConnection();
        connection.Open();
        return connection;
    }

    /// <summary>Opens a connection with a new session. Opening is cheap, so connections are not pooled.</summary>
    public new ValueTask<ShardForgeConnection> OpenConnectionAsync(CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        return OpenAsync(CreateConnection(), cancellationToken);

        static async ValueTask<ShardForgeConnection> OpenAsync(ShardForgeConnection opening, CancellationToken cancellation)
        {
            await opening.OpenAsync(cancellation).ConfigureAwait(false);
            return opening;
        }
    }

    /// <summary>Creates a command that opens its own connection for each execution.</summary>
    public new ShardForgeCommand CreateCommand(string? commandText = null) =>
        new(commandText ?? "", CreateConnection(), ownsConnection: true);

    /// <inheritdoc/>
    protected override DbConnection CreateDbConnection() => CreateConnection();

    /// <inheritdoc/>
    protected override DbConnection OpenDbConnection() => OpenConnection();

    /// <inheritdoc/>
    protected override async ValueTask<DbConnection> OpenDbConnectionAsync(CancellationToken cancellationToken = default) =>
        await OpenConnectionAsync(cancellationToken).ConfigureAwait(false);

    /// <inheritdoc/>
    protected override DbCommand CreateDbCommand(string? commandText = null) => CreateCommand(commandText);

    /// <summary>Creates a batch that opens its own connection for each execution.</summary>
    protected override DbBatch CreateDbBatch() => new ShardForgeBatch { Source = this };
}
