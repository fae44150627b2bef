using System.Diagnostics;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;

namespace ShardForge.Sql.PgWire;

/// <summary>Runs a connection's batches with the ambient state of their caller, and holds the gate of a shared transaction.</summary>
/// <param name="session">The connection's session.</param>
/// <param name="callers">Null unless the connection has come through the private listener.</param>
internal sealed class BatchContext(SqlSession session, NpgsqlCallers? callers)
{
    private SharedTransaction? _entered;

    public void Open() => callers?.Add(session.ProcessId);

    // This is no async method, because the current activity has to outlast it.
    public ValueTask BeginAsync()
    {
        NpgsqlCaller? caller = callers?.Find(session.ProcessId);
        if (callers is not null)
        {
            session.NoteTerm(caller?.Term);
            session.IsUnusedInScope = session.Engine.Ambient.Enlists && caller is not { IsInOpenScope: true };
            Trace(caller?.Command);
        }

        // Npgsql sends the BEGIN of an enlisted connection, with the scope's level, just before its first command.
        SessionTransaction transaction = session.Transaction;
        SharedTransaction? shared = transaction.Shared
            ?? (transaction is { Status: TransactionStatus.Open, Store: null } && caller?.Scope?.Level == transaction.Level
                && caller.Scope.Shared is { Session: null } unattached ? unattached : null);
        return shared is null ? default : EnterAsync(shared);
    }

    public void End()
    {
        _entered?.Leave();
        _entered = null;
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
        if (shared is { Session: null, HasEnded: false })
            shared.Attach(session);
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
