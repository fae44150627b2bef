using System.Diagnostics;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;

namespace ShardForge.Sql.PgWire;

/// <summary>Runs a connection's batches with the ambient state of their caller, and holds the gate of a shared transaction.</summary>
/// <param name="session">The connection's session.</param>
/// <param name="callers">Null unless the connection has come through the private listener.</param>
/// <param name="npgsql">What the connection's messages have shown about its scope.</param>
internal sealed class BatchContext(SqlSession session, NpgsqlCallers? callers, NpgsqlScope npgsql)
{
    private SharedTransaction? _entered;
    private ScopeEnlistment? _scope;

    // The session's count of ended transactions when it last joined a scope.
    private long _joinedAt = -1;

    /// <summary>Whether the batch has begun in the transaction of a scope.</summary>
    public bool IsOfScope { get; private set; }

    /// <inheritdoc cref="NpgsqlScope.EndsSession"/>
    public bool EndsSession => npgsql.EndsSession;

    public void Open() => callers?.Add(session.ProcessId);

    // This is no async method, because the current activity has to outlast it.
    public ValueTask BeginAsync(DriverQuery query)
    {
        NpgsqlCaller? caller = callers?.Find(session.ProcessId);
        if (callers is not null)
        {
            session.NoteTerm(caller?.Term);
            Trace(caller?.Command);
        }

        _scope = caller is { Scope: { } scope, Enlists: not false } ? scope : null;
        if (query != DriverQuery.None)
            npgsql.Note(query);
        else if (_scope is not null)
            npgsql.BeginIfLost(caller!, _scope, isNew: callers!.IsNewIn(session.ProcessId, _scope));

        // Npgsql sends the BEGIN of an enlisted connection, with the scope's level, just before its first command.
        SessionTransaction transaction = session.Transaction;
        SharedTransaction? shared = transaction.Shared
            ?? (transaction is { Status: TransactionStatus.Open, Store: null } && _scope?.Level == transaction.Level
                && _scope.Shared is { Session: null } unattached ? unattached : null);
        IsOfScope = _joinedAt == transaction.EndCount;
        return shared is null ? default : EnterAsync(shared);
    }

    /// <inheritdoc cref="NpgsqlScope.Check" path="/*[not(self::param)]"/>
    public void CheckStatement() => npgsql.Check(_scope, knowsCallers: callers is not null && session.Engine.Ambient.Enlists);

    public void End()
    {
        _entered?.Leave();
        (_entered, _scope) = (null, null);
    }

    /// <summary>Waits until no other thread uses the session, and keeps them out from then on.</summary>
    public async ValueTask CloseAsync()
    {
        callers?.Remove(session.ProcessId);
        if (_entered is null && session.Transaction.Shared is { } shared)
            await EnterAsync(shared).ConfigureAwait(false);
        session.Transaction.Shared?.NoteEnded();
        End();
    }

    private async ValueTask EnterAsync(SharedTransaction shared)
    {
        await shared.WaitForGateAsync().ConfigureAwait(false);
        _entered = shared;
        if (shared is not { Session: null, HasEnded: false })
            return;
        shared.Attach(session);
        _joinedAt = session.Transaction.EndCount;
    }

    // COMMIT has no activity, and belongs to the caller of the command before it. What the driver sends for itself gets no span.
    private void Trace(Activity? command)
    {
        bool isKnown = command is not null && (!command.IsStopped || session.Transaction.Status != TransactionStatus.Idle);
        Activity? parent = !isKnown ? null : command!.Parent ?? (command.Recorded ? command : null);
        while (parent is { IsStopped: true })
            parent = parent.Parent;
        session.IsUntraced = parent is null && command is not { IsStopped: false };
        if (Activity.Current != parent)
            Activity.Current = parent;
    }
}
