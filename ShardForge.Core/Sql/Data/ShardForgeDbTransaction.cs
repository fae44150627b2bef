using System.Data.Common;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

/// <summary>A transaction of a session. Disposed without a commit, it is rolled back.</summary>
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
    /// Keys and values beside tables: what is written here is committed with the rows, or not at all. Reads see the begin of the
    /// transaction. It ends with this one: do not commit it by itself.
    /// </summary>
    public ShardForgeTransaction KeyValues
    {
        get
        {
            CheckOpen();
            return new ShardForgeTransaction(_connection.Session.Transaction.ShareWithKeys(), _connection.Session.Engine.Client.Context);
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

    /// <summary>Writes everything that the transaction did, or nothing.</summary>
    /// <exception cref="ShardForgeSqlException">40001: another transaction changed the same. 40003: whether it was written is not
    /// known.</exception>
    public override async Task CommitAsync(CancellationToken cancellationToken = default)
    {
        CheckOpen();
        if (_connection.Reader is not null)
            throw new InvalidOperationException("A reader of the connection is open. Close it before the commit.");
        cancellationToken.ThrowIfCancellationRequested();
        _hasEnded = true;
        try
        {
            await _connection.Session.CommitAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (ErrorTranslation.Translate(error) is { } translated)
        {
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
        return _connection.Session.RollbackAsync();
    }

    /// <inheritdoc/>
    public override void Save(string savepointName) => Synchronous.Run(() => SaveAsync(savepointName));

    /// <summary>Marks a point to which the transaction can go back.</summary>
    public override Task SaveAsync(string savepointName, CancellationToken cancellationToken = default) =>
        RunAsync($"savepoint {Language.Identifiers.Quote(savepointName)}", cancellationToken);

    /// <inheritdoc/>
    public override void Rollback(string savepointName) => Synchronous.Run(() => RollbackAsync(savepointName));

    /// <summary>Takes back what was done since the savepoint. A transaction in which a statement has failed goes on with that.</summary>
    public override Task RollbackAsync(string savepointName, CancellationToken cancellationToken = default) =>
        RunAsync($"rollback to savepoint {Language.Identifiers.Quote(savepointName)}", cancellationToken);

    /// <inheritdoc/>
    public override void Release(string savepointName) => Synchronous.Run(() => ReleaseAsync(savepointName));

    /// <summary>Forgets a savepoint; what was done since stays.</summary>
    public override Task ReleaseAsync(string savepointName, CancellationToken cancellationToken = default) =>
        RunAsync($"release savepoint {Language.Identifiers.Quote(savepointName)}", cancellationToken);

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
