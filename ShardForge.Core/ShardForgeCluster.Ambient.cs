using System.Data.Common;
using ShardForge.Common;
using ShardForge.Node.Services;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge;

// What flows with the caller: transactions that keys share with SQL, and leadership.
public sealed partial class ShardForgeCluster
{
    private static readonly TimeSpan s_electionPause = TimeSpan.FromMilliseconds(500);

    private readonly AmbientState _ambient;

    internal AmbientState Ambient => _ambient;

    /// <summary>
    /// Returns the key-value view of a SQL transaction, such as Entity Framework Core's. Keys that are written there commit atomically
    /// with the rows. Use it between the connection's commands, until the transaction ends.
    /// </summary>
    /// <param name="transaction">An open transaction on this node, through <see cref="ConnectionString"/> or <see cref="Sql"/>.</param>
    /// <param name="cancellationToken">Cancels the query that identifies the connection.</param>
    /// <exception cref="ArgumentException">The transaction has ended, or is connected to another node.</exception>
    /// <example><code>
    /// await using IDbContextTransaction both = await context.Database.BeginTransactionAsync();
    /// IKeyValueStore keys = await db.GetKeyValuesAsync(both.GetDbTransaction());
    /// </code></example>
    public async Task<IKeyValueStore> GetKeyValuesAsync(DbTransaction transaction, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        SqlSession? session = transaction.Connection is ShardForgeConnection own ? own.Session
            : await _node.Sql.Clients.FindSessionAsync(transaction, cancellationToken).ConfigureAwait(false)
                ?? await _ambient.Engine.Clients.FindSessionAsync(transaction, cancellationToken).ConfigureAwait(false);
        if (session is not { Transaction.Status: TransactionStatus.Open } || session.Engine.Ambient != _ambient)
            throw new ArgumentException("The transaction has ended, or is not connected to this node.", nameof(transaction));
        if (session.Transaction.Shared is not { } shared)
            (shared = new SharedTransaction(session.Engine, session.Transaction.Level == SqlIsolationLevel.Serializable)).Attach(session);
        return new TransactionKeys(_client, shared, term: null);
    }

    /// <summary>
    /// Waits until this is the only caller in the cluster that leads under a name (leader election), and runs the work. If the node is
    /// deposed, the work is cancelled, and is started again when the node leads again.
    /// </summary>
    /// <param name="name">Any name. All candidates use the same one, and <see cref="ClusterStatus.LeaderServices"/> shows it.</param>
    /// <param name="work">The leader's work. When it returns or fails without being deposed, so does this call.</param>
    /// <param name="cancellationToken">Ends the wait, or cancels the work.</param>
    /// <remarks>
    /// Whatever the work and the tasks that it starts write through this node, with keys, <see cref="Sql"/> or Npgsql on
    /// <see cref="ConnectionString"/>, commits before the next leader starts or not at all (fencing). A later commit fails with
    /// <see cref="LeadershipLostException"/> or SQLSTATE <c>25006</c>.
    /// </remarks>
    public async Task RunAsLeaderAsync(string name, Func<CancellationToken, Task> work, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(name);
        ArgumentNullException.ThrowIfNull(work);
        using ServiceEntry service = Services.Add(name, isElected: true);
        await LeadAsync(service, work, cancellationToken).ConfigureAwait(false);
    }

    internal async Task LeadAsync(ServiceEntry service, Func<CancellationToken, Task> work, CancellationToken cancellationToken)
    {
        if (_ambient.Term is not null)
            throw new InvalidOperationException("The caller already runs as a leader, and terms cannot be nested.");
        while (!await TryLeadAsync(service, work, cancellationToken).ConfigureAwait(false))
            await Task.Delay(s_electionPause, cancellationToken).ConfigureAwait(false);
    }

    private async Task<bool> TryLeadAsync(ServiceEntry service, Func<CancellationToken, Task> work, CancellationToken cancellationToken)
    {
        _node.ThrowIfDisposed();
        string name = _database is null ? service.Name : $"{service.Name} in {_database.Name}";
        using LeaderTerm? term = await LeaderTerm.TryBeginAsync(_node.Sql, name, cancellationToken).ConfigureAwait(false);
        if (term is null)
            return false;
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(term.Deposed, cancellationToken);
        _ambient.Term = term;
        Listeners.Private.Callers.ListenIfNeeded();
        service.BeginRun();
        try
        {
            await work(either.Token).ConfigureAwait(false);
            return !term.Deposed.IsCancellationRequested;
        }
        catch (Exception) when (term.Deposed.IsCancellationRequested)
        {
            return false;
        }
        finally
        {
            service.EndRun();
        }
    }

    /// <summary>Returns where the caller's writes go instead of straight to their shards, if it is in a scope or a term.</summary>
    private TransactionKeys? AmbientWrites()
    {
        EventLoop.CheckCallerIsOffLoop();
        return (_ambient.FindScope()?.Enlist(), _ambient.Term) switch
        {
            (null, null) => null,
            var (shared, term) => new TransactionKeys(_client, shared, term),
        };
    }

    // A read of the past is not part of the ambient transaction.
    private TransactionKeys? AmbientReads(ReadOptions? options) =>
        AmbientReads(isOfPresent: options is null or { At: null, AtTimestamp: null, MaxStaleness: null });

    private TransactionKeys? AmbientReads(ScanOptions? options) =>
        AmbientReads(isOfPresent: options is null or { At: null, AtTimestamp: null, MaxStaleness: null });

    private TransactionKeys? AmbientReads(bool isOfPresent)
    {
        EventLoop.CheckCallerIsOffLoop();
        return isOfPresent && _ambient.FindScope() is { } scope ? new(_client, scope.Enlist(), term: null) : null;
    }

    /// <summary>Returns the term that fences a new transaction, which must not be nested in an ambient one.</summary>
    private LeaderTerm? TermOfTransaction(TransactionOptions? options) =>
        options is { IsReadOnly: true } || _ambient.FindScope() is null ? _ambient.Term : throw new InvalidOperationException(
            "A TransactionScope is open, and transactions cannot be nested. Call the node directly, or suppress the scope.");
}
