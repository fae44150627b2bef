using System.Data.Common;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

/// <summary>SQL on this node, for all data of the cluster. Commands that are made here run on their own; <c>OpenConnection</c> gives a
/// session. Safe for concurrent use.</summary>
public sealed class ShardForgeDataSource : DbDataSource
{
    private readonly SqlEngine _engine;

    internal ShardForgeDataSource(SqlEngine engine) => _engine = engine;

    internal SqlEngine Engine => _engine;

    internal ProviderFactory Factory => field ?? Interlocked.CompareExchange(ref field, new(this), null) ?? field;

    internal RecentTexts Texts { get; } = new();

    /// <summary>Empty: the database is in this process.</summary>
    public override string ConnectionString => "";

    /// <summary>Makes a session that is not open yet.</summary>
    public new ShardForgeConnection CreateConnection() => new(this);

    /// <summary>Opens a session. That costs next to nothing, so there is no pool.</summary>
    public new ShardForgeConnection OpenConnection()
    {
        ShardForgeConnection connection = CreateConnection();
        connection.Open();
        return connection;
    }

    /// <summary>Opens a session. That costs next to nothing, so there is no pool.</summary>
    public new ValueTask<ShardForgeConnection> OpenConnectionAsync(CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        return new(OpenConnection());
    }

    /// <summary>A command that runs in a session of its own.</summary>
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

    /// <summary>A batch that runs in a session of its own.</summary>
    protected override DbBatch CreateDbBatch() => new ShardForgeBatch { Source = this };
}
