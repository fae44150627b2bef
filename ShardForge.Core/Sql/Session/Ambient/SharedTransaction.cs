using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>A transaction that calls of the key-value API share with each other, and with at most one SQL session. Thread-safe.</summary>
/// <remarks>
/// Neither a transaction nor a session is thread-safe, so whoever uses them holds the gate: a call, an ADO.NET command until its reader
/// is closed, or a batch of the wire protocol. If keys come first, the session adopts the transaction that they have begun.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class SharedTransaction(SqlEngine engine, bool isSerializable)
{
    private readonly SemaphoreSlim _gate = new(1, 1);
    private readonly Lock _leaving = new();
    private readonly long _lockClock = engine.Locks.Local.Clock;
    private ClientTransaction? _ofKeys;
    private Action? _cleanUp;
    private volatile bool _isInSql, _hasEnded;

    public SqlSession? Session { get; private set; }

    public bool IsSerializable => isSerializable;

    /// <summary>Whether keys have begun the transaction, and no session has adopted it yet.</summary>
    public bool HasKeys => _ofKeys is not null;

    public bool HasEnded => _hasEnded;

    /// <summary>Whether a <c>COMMIT</c> must fail, because the outcome belongs to an ambient transaction that is not complete.</summary>
    public bool RefusesCommit { get; set; }

    /// <summary>The term of leadership in which keys were used, if any.</summary>
    public LeaderTerm? Term { get; private set; }

    /// <summary>Shares a session's open transaction. If keys have been used, the session must not have run a statement in it.</summary>
    public void Attach(SqlSession session)
    {
        if (_ofKeys is not null)
            session.Transaction.Adopt(_ofKeys, _lockClock);
        (Session, _ofKeys, session.Transaction.Shared) = (session, null, this);
    }

    /// <summary>Runs one call of the key-value API. Concurrent calls run one after the other.</summary>
    public async ValueTask<T> UseAsync<T>(Func<ShardForgeTransaction, ValueTask<T>> call, CancellationToken cancellationToken)
    {
        // A caller that waited for its own reader would wait forever.
        if (_isInSql)
            throw Busy();
        await _gate.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            RequireOpen();
            Term ??= engine.Ambient.Term;
            if (Session is not null)
                await Session.Transaction.OpenAsync(cancellationToken).ConfigureAwait(false);
            ClientTransaction transaction = Session?.Transaction.ShareWithKeys()
                ?? (_ofKeys ??= await BeginAsync(cancellationToken).ConfigureAwait(false));
            return await call(new ShardForgeTransaction(transaction, (Session?.Engine ?? engine).Client.Context)).ConfigureAwait(false);
        }
        catch (TransactionConflictException conflict)
        {
            throw NpgsqlRetries.Translate(ConflictAdvice.OfKeys(conflict, isSerializable));
        }
        catch (ShardForgeException error) when (NpgsqlRetries.Translate(error) != error)
        {
            throw NpgsqlRetries.Translate(error);
        }
        finally
        {
            Leave();
        }
    }

    /// <summary>Takes the gate for the session, or throws if it is taken or the transaction has ended.</summary>
    public void Enter()
    {
        if (!_gate.Wait(0, CancellationToken.None))
            throw Busy();
        _isInSql = true;
        if (!_hasEnded)
            return;
        Leave();
        throw Ended();
    }

    /// <summary>Waits for the gate, also if the transaction has ended.</summary>
    public async ValueTask WaitForGateAsync()
    {
        await _gate.WaitAsync(CancellationToken.None).ConfigureAwait(false);
        _isInSql = true;
    }

    public void Leave()
    {
        while (TakeCleanUpOrRelease() is { } cleanUp)
            cleanUp();
    }

    public void RequireOpen()
    {
        if (_hasEnded || Session is { Transaction.Status: not TransactionStatus.Open })
            throw Ended();
    }

    /// <summary>Commits the keys and the session's rows. The caller holds the gate.</summary>
    public async Task CommitAsync()
    {
        RequireOpen();
        if (Session is not null)
        {
            await Session.CommitAsync(CancellationToken.None).ConfigureAwait(false);
        }
        else if (_ofKeys is not null)
        {
            if (Term is not null)
                await Term.FenceAsync(_ofKeys, CancellationToken.None).ConfigureAwait(false);
            try
            {
                await _ofKeys.CommitAsync(CancellationToken.None).ConfigureAwait(false);
            }
            catch (TransactionConflictException conflict)
            {
                throw ConflictAdvice.OfKeys(conflict, isSerializable);
            }
        }
    }

    /// <summary>Refuses further calls, because the session is ending the transaction.</summary>
    public void NoteEnded() => _hasEnded = true;

    /// <summary>Ends the transaction from any thread. If the gate is taken, its holder cleans up when it leaves.</summary>
    public void End(Action endSession)
    {
        lock (_leaving)
        {
            _hasEnded = true;
            _cleanUp = (() => _ofKeys?.Rollback()) + endSession;
            if (!_gate.Wait(0, CancellationToken.None))
                return;
        }

        Leave();
    }

    private Action? TakeCleanUpOrRelease()
    {
        lock (_leaving)
        {
            if (Interlocked.Exchange(ref _cleanUp, null) is { } cleanUp)
                return cleanUp;
            _isInSql = false;
            _gate.Release();
            return null;
        }
    }

    private async ValueTask<ClientTransaction> BeginAsync(CancellationToken cancellationToken)
    {
        ClientTransaction transaction =
            await engine.Client.BeginTransactionAsync(SettingsView.Transactions, cancellationToken).ConfigureAwait(false);
        transaction.AllowStaging();
        return transaction;
    }

    private static InvalidOperationException Busy() =>
        new("Another command or call is using the transaction. Await it and close its reader first.");

    private static InvalidOperationException Ended() => new("The transaction has ended, or was aborted by an earlier error.");
}
