using System.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using TransactionStatus = ShardForge.Sql.Rows.Transactions.TransactionStatus;

namespace ShardForge.Sql.PgWire;

/// <summary>Keeps the commands of an Npgsql connection in a <c>TransactionScope</c> from committing by themselves (R141).</summary>
/// <remarks>
/// Npgsql sends the application's commands in the extended protocol, apart from COPY, and its own as simple queries. That shows three
/// ways in which a scope is left without its transaction:
/// <code>
/// the connection is closed before its first command    Npgsql 11 drops the BEGIN, and the reset arrives on an idle session
/// a command runs ROLLBACK or COMMIT                    the block that the driver began has ended without the driver
/// the scope times out                                  Npgsql rolls back, and the open connection goes on in autocommit
/// </code></remarks>
internal sealed class NpgsqlScope(SqlSession session)
{
    // The session's count of ended transactions when the driver began the block that it has not ended yet.
    private long? _block;
    private Loss _loss;
    private bool _hasPrepared;

    private enum Loss
    {
        None,

        /// <summary>The session has prepared statements, for which Npgsql sends the reset outside scopes too.</summary>
        Possible,
        Certain,
    }

    /// <summary>Whether the client has logged in as Npgsql does, which always names its encoding.</summary>
    public required bool MayBeNpgsql { get; init; }

    /// <summary>Whether the error of <see cref="Check"/> is fatal, because no later command would be in the transaction either.</summary>
    public bool EndsSession { get; private set; }

    private bool IsIdle => session.Transaction.Status == TransactionStatus.Idle;

    private bool WasEndedByCommand => _block is { } count && count != session.Transaction.EndCount;

    /// <summary>Notes a query of the driver that is about to run.</summary>
    public void Note(DriverQuery query)
    {
        session.IsUnusedInScope = query == DriverQuery.TwoPhase && !WasEndedByCommand && (!IsIdle || _loss != Loss.None);
        switch (query)
        {
            case DriverQuery.Reset when IsIdle && MayBeNpgsql:
                _hasPrepared |= session.Prepared.Count > 0;
                _loss = _hasPrepared && _loss != Loss.Certain ? Loss.Possible : Loss.Certain;
                break;
            case DriverQuery.Begin:
                (_block, _loss) = (session.Transaction.EndCount, Loss.None);
                break;
            case DriverQuery.Commit or DriverQuery.Rollback or DriverQuery.TwoPhase or DriverQuery.DiscardAll:
                (_block, _loss) = (null, Loss.None);
                _hasPrepared &= query != DriverQuery.DiscardAll;
                break;
        }
    }

    /// <summary>Begins the transaction whose BEGIN Npgsql has lost, before a batch of a caller who is in a scope.</summary>
    /// <param name="caller">The caller.</param>
    /// <param name="scope">Its scope.</param>
    /// <param name="isNew">Whether this is the first command of a connection that was opened in that scope.</param>
    public void BeginIfLost(NpgsqlCaller caller, ScopeEnlistment scope, bool isNew)
    {
        // A connection without a pool gets no reset, so only its age shows the loss.
        bool isNeverBegun = isNew && _block is null;
        if ((_loss == Loss.None && !isNeverBegun) || WasEndedByCommand || !IsIdle || scope.IsAborted)
            return;
        if (_loss == Loss.Possible && !isNeverBegun)
        {
            if (!caller.MayLoseBegin || scope.Shared.Session is not null)
                return;

            // The connection may have been opened before the scope, and Npgsql would then never commit. The scope has to fail in that case.
            try
            {
                scope.Enlist();
            }
            catch (TransactionException)
            {
                return;
            }
        }

        Note(DriverQuery.Begin);
        session.Audit.Begin(session.Engine.BeginShape, []);
        session.Transaction.Begin(new TransactionModes(0, scope.Level, IsReadOnly: null, IsDeferrable: null), isImplicit: false);
    }

    /// <summary>Checks a statement of the application that is about to run.</summary>
    /// <param name="scope">The scope of its caller, or null if there is none or the caller is not known.</param>
    /// <param name="knowsCallers">Whether a caller in a scope would be known.</param>
    /// <exception cref="SqlException">25P01: the statement would not be part of its scope's transaction.</exception>
    public void Check(ScopeEnlistment? scope, bool knowsCallers)
    {
        if (session.Transaction.Shared is { HasEnded: true } || scope is { IsAborted: true }
            || (scope is not null && IsIdle && WasEndedByCommand))
        {
            throw new SqlException(SqlState.NoActiveTransaction,
                "The transaction of the TransactionScope has ended, so the command did not run. Dispose the scope first.");
        }

        // After a command has ended the block, Npgsql puts the connection back into its pool without a word.
        if (_loss == Loss.Certain && IsIdle && !(knowsCallers && WasEndedByCommand))
        {
            EndsSession = true;
            throw new SqlException(SqlState.NoActiveTransaction, "The connection is in a TransactionScope but has no transaction, so the "
                + "command did not run. Npgsql 11 loses its BEGIN if a connection is closed in a scope before its first command. "
                + "Run a command before closing it.");
        }

        _loss = Loss.None;
    }
}
