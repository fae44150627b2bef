using System.Data.Common;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql;

/// <summary>A SQL transaction on a connection. Disposing it without a commit rolls it back. Not thread-safe.</summary>
public sealed class ShardForgeDbTransaction : DbTransaction
{
    private readonly ShardForgeConnection _connection;
    private readonly SqlSession _session;
    private bool _hasEnded;

    internal ShardForgeDbTransaction(ShardForgeConnection connection, System.Data.IsolationLevel isolationLevel)
    {
        _connection = connection;
        _session = connection.Session;
        IsolationLevel = isolationLevel == System.Data.IsolationLevel.Unspecified
            ? System.Data.IsolationLevel.ReadCommitted : isolationLevel;
    }

    /// <summary>
    /// The key-value view of this transaction: keys written here commit atomically with the SQL rows. Reads use the snapshot from the start
    /// of the transaction. The view ends with the SQL transaction, so do not commit it separately.
    /// </summary>
    public ShardForgeTransaction KeyValues
    {
        get
        {
            CheckOpen();
            return new ShardForgeTransaction(_connection.Session.Transaction.ShareWithKeys(), _connection.Session.Engine.Client.Context)
            {
                SaveSql = _connection.Session.Transaction.SaveForKeys,
            };
        }
    }

    /// <inheritdoc/>
    public override System.Data.IsolationLevel IsolationLevel { get; }

    /// <inheritdoc/>
    public override bool SupportsSavepoints => true;

    /// <inheritdoc/>
    protected override DbConnection? DbConnection => _hasEnded ? null : _connection;

    /// <inheritdoc/>
    public override void Commit() => Synchronous.Run(() => CommitAsync());

    /// <summary>Commits the transaction atomically.</summary>
    /// <exception cref="ShardForgeSqlException">The commit failed. After a conflict with another transaction (40001), nothing was written
    /// and the transaction can be retried. After 40003, the outcome is unknown.</exception>
    public override async Task CommitAsync(CancellationToken cancellationToken = default)
    {
        CheckOpen();
        if (_connection.Reader is not null)
            throw new InvalidOperationException("A reader of the connection is open. Close it before the commit.");
        cancellationToken.ThrowIfCancellationRequested();
        _hasEnded = true;
        SqlSession session = _connection.Session;
        session.Activity.Command = null;
        session.Audit.Begin(session.Engine.CommitShape, []);
        StatementMeasure measure = StatementMeasure.Begin(session, session.Engine.CommitShape, []);
        try
        {
            await session.CommitAsync(cancellationToken).ConfigureAwait(false);
            measure.End(error: null);
        }
        catch (Exception error)
        {
            measure.End(error);
            if (ErrorTranslation.Translate(error) is not { } translated)
                throw;
            session.CountError(translated.SqlState, translated.Message);
            throw new ShardForgeSqlException(translated);
        }
    }

    /// <inheritdoc/>
    public override void Rollback()
    {
        if (RollbackAsync() is { IsCompleted: false } releasing)
            Synchronous.Run(() => releasing);
    }

    /// <inheritdoc/>
    public override Task RollbackAsync(CancellationToken cancellationToken = default)
    {
        CheckOpen();
        if (cancellationToken.IsCancellationRequested)
            return Task.FromCanceled(cancellationToken);
        _hasEnded = true;
        _session.Audit.Begin(_session.Engine.RollbackShape, []);
        return _connection.Session.RollbackAsync();
    }

    /// <inheritdoc/>
    public override void Save(string savepointName) => Synchronous.Run(() => SaveAsync(savepointName));

    /// <summary>Creates a savepoint to which the transaction can be rolled back.</summary>
    public override Task SaveAsync(string savepointName, CancellationToken cancellationToken = default) =>
        RunAsync($"savepoint {Identifiers.Quote(savepointName)}", cancellationToken);

    /// <inheritdoc/>
    public override void Rollback(string savepointName) => Synchronous.Run(() => RollbackAsync(savepointName));

    /// <summary>Rolls back to the savepoint. This also makes the transaction usable again after a failed statement.</summary>
    public override Task RollbackAsync(string savepointName, CancellationToken cancellationToken = default) =>
        RunAsync($"rollback to savepoint {Identifiers.Quote(savepointName)}", cancellationToken);

    /// <inheritdoc/>
    public override void Release(string savepointName) => Synchronous.Run(() => ReleaseAsync(savepointName));

    /// <summary>Releases the savepoint and keeps the changes that were made after it.</summary>
    public override Task ReleaseAsync(string savepointName, CancellationToken cancellationToken = default) =>
        RunAsync($"release savepoint {Identifiers.Quote(savepointName)}", cancellationToken);

    private async Task RunAsync(string statement, CancellationToken cancellationToken)
    {
        CheckOpen();
        ShardForgeCommand command = new(statement, _connection, ownsConnection: false);
        await using (command.ConfigureAwait(false))
            await command.ExecuteNonQueryAsync(cancellationToken).ConfigureAwait(false);
    }

    // A connection that was closed and opened again has another session.
    private bool IsOpen => !_hasEnded && _connection.State == System.Data.ConnectionState.Open && _connection.Session == _session;

    private void CheckOpen()
    {
        if (!IsOpen)
            throw new InvalidOperationException("The transaction has ended.");
    }

    /// <inheritdoc/>
    public override async ValueTask DisposeAsync()
    {
        if (IsOpen)
            await RollbackAsync().ConfigureAwait(false);
        await base.DisposeAsync().ConfigureAwait(false);
    }

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        if (disposing && IsOpen)
            Rollback();
        base.Dispose(disposing);
    }
}
