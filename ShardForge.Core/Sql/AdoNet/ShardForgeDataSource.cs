using System.Data.Common;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

/// <summary>
/// The ADO.NET entry point of a node, which runs SQL over all data of the cluster. Use <c>OpenConnection</c> for transactions and session
/// state, or <c>CreateCommand</c> for a single autocommit command. Thread-safe.
/// </summary>
/// <example><code>
/// await using ShardForgeCommand command = cluster.Sql.CreateCommand("select count(*) from users");
/// long count = (long)(await command.ExecuteScalarAsync())!;
/// </code></example>
public sealed class ShardForgeDataSource : DbDataSource
{
    private readonly SqlEngine _engine;

    internal ShardForgeDataSource(SqlEngine engine) => _engine = engine;

    internal SqlEngine Engine => _engine;

    internal ProviderFactory Factory => field ?? Interlocked.CompareExchange(ref field, new(this), null) ?? field;

    internal RecentTexts Texts { get; } = new();

    /// <summary>Always empty, because the database runs in this process.</summary>
    public override string ConnectionString => "";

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
        return new(OpenConnection());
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
