using System.Transactions;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;

namespace ShardForge.Sql;

// System.Transactions. The connections of one transaction share a session, which lasts until all of them and the transaction have ended.
public sealed partial class ShardForgeConnection
{
    private ScopeEnlistment? _scope;

    internal bool IsEnlisted => _scope is not null;

    /// <summary>
    /// Runs the following commands in a transaction of <c>System.Transactions</c>, until that ends. A connection that is opened
    /// inside a <see cref="TransactionScope"/> does so by itself, unless <c>ShardForgeConfig.Enlist</c> is false.
    /// </summary>
    /// <exception cref="InvalidOperationException">The connection is closed, has an open reader, or is in another transaction.</exception>
    /// <exception cref="NotSupportedException">Another connection is already enlisted in the transaction.</exception>
    public override void EnlistTransaction(Transaction? transaction)
    {
        LeaveEndedScope();
        if (_scope?.Ambient == transaction)
            return;
        if (IsEnlisted || Reader is not null || Session.Transaction.Status != Rows.Transactions.TransactionStatus.Idle)
            throw new InvalidOperationException("A transaction or a reader of the connection is open.");
        Enlist(Session.Engine.Ambient.ScopeOf(transaction!), Session, isUnused: false);
    }

    /// <summary>Applies the caller's ambient state to the session, before a command.</summary>
    /// <returns>The shared transaction, whose gate the command holds from now on, or null.</returns>
    internal SharedTransaction? BeginCommand()
    {
        LeaveEndedScope();
        SharedTransaction? shared = _scope?.Shared ?? Session.Transaction.Shared;
        shared?.Enter();
        Session.NoteTerm(Session.Engine.Ambient.Term);
        return shared;
    }

    private void Enlist(ScopeEnlistment scope, SqlSession own, bool isUnused)
    {
        try
        {
            _session = scope.AddConnection(own, isUnused);
            _scope = scope;
            scope.TranslateError = static error => ErrorTranslation.Translate(error) is { } sql ? new ShardForgeSqlException(sql) : null;
        }
        finally
        {
            if (_session != own)
                own.Dispose();
        }
    }

    private void LeaveEndedScope()
    {
        if (_scope is not { IsOver: true } scope)
            return;

        // After a timeout, the rest of the scope must not go on in autocommit.
        if (scope.Ambient == Transaction.Current)
            throw new TransactionAbortedException("The ambient transaction has ended. Dispose its TransactionScope first.");
        _scope = null;
        if (scope.RemoveConnection())
            return;
        _session = null;
        _session = Synchronous.Run(() => _source.OpenSessionAsync(CancellationToken.None));
        ConnectNotices();
    }
}
