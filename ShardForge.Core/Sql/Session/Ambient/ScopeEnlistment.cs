using System.Transactions;
using ShardForge.Common;
using ShardForge.Sql.Syntax.Tree;
using ScopeLevel = System.Transactions.IsolationLevel;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>A node's part in one transaction of <c>System.Transactions</c> (R141). Thread-safe.</summary>
/// <remarks>
/// There is no prepared state, so the commit has to be the last word. The node therefore enlists for phase 0, which comes before the
/// votes of all other resources, and only then chooses who commits:
/// <code>
/// the session is Npgsql's    Npgsql is the only resource left, and so sends a plain COMMIT, which takes the keys along
/// otherwise                  the node enlists again as the single-phase resource, and commits after the others have prepared
/// </code>
/// </remarks>
internal sealed class ScopeEnlistment(Transaction ambient, SqlEngine engine) : IEnlistmentNotification, IPromotableSinglePhaseNotification
{
    private readonly Lock _gate = new();
    private SharedTransaction? _shared;
    private bool _isEnlisted, _isOver;
    private int _connectionCount;

    public Transaction Ambient => ambient;

    public bool IsAborted => ambient.TransactionInformation.Status == TransactionStatus.Aborted;

    /// <summary>Whether the transaction has ended, and nothing here uses its session any more.</summary>
    public bool IsOver => Volatile.Read(ref _isOver);

    public SqlIsolationLevel Level { get; } = ambient.IsolationLevel switch
    {
        ScopeLevel.Serializable => SqlIsolationLevel.Serializable,
        ScopeLevel.RepeatableRead or ScopeLevel.Snapshot => SqlIsolationLevel.RepeatableRead,
        ScopeLevel.ReadUncommitted => SqlIsolationLevel.ReadUncommitted,
        _ => SqlIsolationLevel.ReadCommitted,
    };

    /// <summary>The transaction. One that Npgsql has ended before anybody shared it was not the scope's, and is replaced.</summary>
    public SharedTransaction Shared
    {
        get
        {
            lock (_gate)
            {
                return _shared is not null && (_isEnlisted || !_shared.HasEnded) ? _shared
                    : _shared = new SharedTransaction(engine, Level == SqlIsolationLevel.Serializable);
            }
        }
    }

    /// <summary>Gives the error of a commit the type that the users of a connection expect.</summary>
    public Func<Exception, Exception?>? TranslateError { get; set; }

    private SqlSession? OwnSession => Shared.Session is { Client: null } session ? session : null;

    /// <exception cref="TransactionException">The ambient transaction has ended, for example by its timeout.</exception>
    public SharedTransaction Enlist()
    {
        lock (_gate)
        {
            SharedTransaction shared = Shared;
            if (!_isEnlisted)
            {
                ambient.EnlistVolatile(this, EnlistmentOptions.EnlistDuringPrepareRequired);
                _isEnlisted = shared.RefusesCommit = true;
            }

            return shared;
        }
    }

    /// <summary>Enlists an ADO.NET connection, and returns the session that all connections of the transaction use.</summary>
    /// <param name="own">The connection's session, which becomes that session if there is none yet.</param>
    /// <param name="isUnused">Whether <paramref name="own"/> has no state that the connection would miss.</param>
    public SqlSession AddConnection(SqlSession own, bool isUnused)
    {
        SharedTransaction shared = Enlist();
        shared.Enter();
        try
        {
            if (shared.Session is null && own.Engine.Client != engine.Client && shared.HasKeys)
            {
                throw new NotSupportedException("This process has taken over a shared directory, so a connection that was opened outside "
                    + "the transaction cannot join its keys. Open the connection inside the TransactionScope.");
            }

            if (shared.Session is null)
            {
                own.Transaction.Begin(new TransactionModes(0, Level, IsReadOnly: null, IsDeferrable: null), isImplicit: false);
                shared.Attach(own);
            }
            else if (!isUnused || OwnSession?.Engine.Database != own.Engine.Database)
            {
                throw new NotSupportedException("The transaction already has a SQL session that this connection cannot share. "
                    + "In one transaction, use one database, and either Npgsql or the node's data source.");
            }

            lock (_gate)
                _connectionCount++;
            return shared.Session!;
        }
        finally
        {
            shared.Leave();
        }
    }

    /// <returns>Whether the connection was the session's last user, and now owns it.</returns>
    public bool RemoveConnection()
    {
        lock (_gate)
            return --_connectionCount == 0 && _isOver;
    }

    void IEnlistmentNotification.Prepare(PreparingEnlistment preparingEnlistment)
    {
        try
        {
            Shared.RequireOpen();
            if (Shared.Session is not { Client: not null } && !ambient.EnlistPromotableSinglePhase(this))
                throw NotDistributed();
            Shared.RefusesCommit = false;
        }
        catch (Exception error)
        {
            End();
            preparingEnlistment.ForceRollback(error);
            return;
        }

        preparingEnlistment.Prepared();
    }

    void IPromotableSinglePhaseNotification.SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment)
    {
        Exception? failure = Blocking.Run(TryCommitAsync);
        End();
        if (failure is null)
            singlePhaseEnlistment.Committed();
        else if (failure is OutcomeUnknownException or OperationCanceledException or ObjectDisposedException)
            singlePhaseEnlistment.InDoubt(failure);
        else
            singlePhaseEnlistment.Aborted(TranslateError?.Invoke(failure) ?? failure);
    }

    void IEnlistmentNotification.Commit(Enlistment enlistment)
    {
        bool wasCommitted = Shared.HasEnded;
        End();
        enlistment.Done();
        if (!wasCommitted)
        {
            throw new InvalidOperationException("The writes of the TransactionScope were not committed, because they have joined the "
                + "transaction of an Npgsql connection that is not enlisted. Use such a connection under TransactionScopeOption.Suppress.");
        }
    }

    void IEnlistmentNotification.Rollback(Enlistment enlistment) => Abort(enlistment);

    void IEnlistmentNotification.InDoubt(Enlistment enlistment) => Abort(enlistment);

    void IPromotableSinglePhaseNotification.Rollback(SinglePhaseEnlistment singlePhaseEnlistment) => Abort(singlePhaseEnlistment);

    void IPromotableSinglePhaseNotification.Initialize()
    {
    }

    byte[] ITransactionPromoter.Promote() => throw NotDistributed();

    private static TransactionPromotionException NotDistributed() =>
        new("A ShardForge node cannot share a transaction with another durable resource. Nothing was written.");

    private async Task<Exception?> TryCommitAsync()
    {
        try
        {
            Shared.Enter();
            try
            {
                await Shared.CommitAsync().ConfigureAwait(false);
                return null;
            }
            finally
            {
                Shared.Leave();
            }
        }
        catch (Exception error)
        {
            return error;
        }
    }

    // After a timeout this runs on a timer's thread, perhaps in the middle of a statement.
    private void Abort(Enlistment enlistment)
    {
        if (!IsOver)
            OwnSession?.Activity.Cancel();
        End();
        enlistment.Done();
    }

    private void End()
    {
        Shared.RefusesCommit = true;
        Shared.End(EndSession);
    }

    private void EndSession()
    {
        if (IsOver)
            return;
        OwnSession?.Rollback();
        lock (_gate)
        {
            _isOver = true;
            if (_connectionCount > 0)
                return;
        }

        OwnSession?.Dispose();
    }
}
