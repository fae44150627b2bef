using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Retries;

namespace ShardForge.Sql.Session;

/// <summary>
/// Runs one statement in a transaction of its own (autocommit), and retries it after a conflict or a failover. Used once.
/// </summary>
/// <remarks>The first attempt of a simple change locks no rows (R52). If its commit meets a lock or a newer version, the second attempt
/// locks, and so waits as the statement would have in PostgreSQL.</remarks>
internal sealed class AutocommitStatement(SqlSession session, ScriptRun script, int index)
{
    private static readonly TransactionOptions s_definitions = SettingsView.Transactions with { MaxAttempts = 100 };

    private readonly long _lockClock = session.Engine.Locks.Local.Clock;
    private readonly RestartPoint _before = new(session);
    private TransactionStore? _store;
    private bool _startsAtLastKnown;
    private byte[]? _guessedRow;

    // All attempts of a DDL statement share one job, so that an index built by one attempt only has to catch up in the next.
    private SchemaJob? _job;

    public async ValueTask<StatementResult> RunAsync()
    {
        Statement statement = script.Text.Statements[index].Statement;
        bool isDdl = (DdlRunner.CanRun(statement) && statement is not CreateTableAs) || DatabaseMove.IsAskedBy(statement);
        _job = isDdl ? new SchemaJob(session.Engine.SchemaChanges) : null;
        try
        {
            StoreClient client = session.Engine.Client;
            _startsAtLastKnown = script is { ComputeParameters: null, Plans.RowChange: { } change }
                && change.NeedsNoTimestamp(session, script.Parameters) && session.Engine.RecentStart.IsValid(_lockClock);
            TransactionRetry retry = new(client, client.Context, _job is null ? SettingsView.Transactions : s_definitions)
            {
                StartsAtLastKnown = _startsAtLastKnown,
                Intent = session.IntentOf(script, index),
            };
            StatementResult result = await retry.RunAsync(AttemptAsync, script.Cancellation).ConfigureAwait(false);
            session.Outcome.NoteCommit(_store!.Transaction, isResultPending: true);
            if (_store.Mode.SkipsLocks)
                _store.Instruments.Count(FastPaths.OptimisticAutocommit);
            if (_store.Mode.SkipsLocks && _store.Rows.Guessed is { } guessed)
                session.Engine.Guesses.NoteCommitted(guessed.Item.Key, _guessedRow, _store.Transaction.Committed!.Value);
            if (session.HasChannelWork)
                await session.Channels.CompleteCommitAsync(_store).ConfigureAwait(false);
            if (_store.VectorNotes is not null)
                await session.Engine.Vectors.FollowAsync(_store, script.Cancellation).ConfigureAwait(false);
            return result;
        }
        finally
        {
            session.Outcome.NoteEnd(_store?.Transaction);
            session.Sequences.EndAttempt(drawsAgain: false);
            if (_job is not null)
                await _job.EndAsync().ConfigureAwait(false);
            session.Audit.NoteEnd(_store);
        }
    }

    private async Task<StatementResult> AttemptAsync(ClientTransaction transaction, CancellationToken cancellationToken)
    {
        await session.Released.ConfigureAwait(false);
        if (_store is not null)
        {
            session.Tally.Retries++;
            _before.Restore();
        }

        if (_store?.Rows.Guessed is { } missed)
            session.Engine.Guesses.NoteMiss(missed.Table);
        session.Sequences.EndAttempt(drawsAgain: _store is { Mode.SkipsLocks: true });
        bool isFresh = _store is not null || !_startsAtLastKnown;
        if (isFresh && session.Engine.Monitor.HasPeers)
            session.Engine.RecentStart.Note(_lockClock);
        TransactionStore store = _store = new(transaction, session, _lockClock)
        {
            Mode = new(isFresh ? TimestampState.Fresh : TimestampState.Used, _store is null ? RowLocking.Optional : RowLocking.Required),
        };
        session.Outcome.Clock?.Watch(transaction);
        if (_job is not null)
        {
            store.Schema = new TransactionDdl(session, store, _job);
            await _job.CheckOwnAsync(cancellationToken).ConfigureAwait(false);
        }

        session.DiscardUnsent(mark: null);
        script.RestoreSettings();
        try
        {
            StatementResult result = await session.RunInAsync(script, index, store, cancellationToken).ConfigureAwait(false);
            if (store.Mode.SkipsLocks && store.Rows.Guessed is { } guessed
                && !transaction.Writes.TryGet(guessed.Item.Key, out _guessedRow))
                throw new TransactionConflictException("The statement has to read its row at the leader. Nothing was written.");
            if (result.HasRows && script.Form is { } form && (result.Rows is ReadyRows || script.Returned is not null))
                await form.RehearseAsync(result, session, cancellationToken).ConfigureAwait(false);
            await session.PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
            return result;
        }
        catch (SqlException error) when (error.SqlState == SqlState.Deadlock && store.Schema is TransactionDdl { HasLetWritersIn: true })
        {
            // The deadlock involves a writer that PostgreSQL's stronger lock would have blocked, so the DDL yields and is retried.
            throw new TransactionConflictException("The schema change deadlocked with a concurrent writer. Nothing was written.", error);
        }
        catch (SqlException error) when (store.Mode.SkipsLocks && error.SqlState != SqlState.Cancelled
            && (error.SqlState == SqlState.UniqueViolation || transaction.Writes.Count > 0 || store.Rows.Guessed is not null))
        {
            // The duplicate row may be about to be deleted, an earlier row locked, or a guess wrong. Only a retry with locks can tell.
            throw new TransactionConflictException("The statement has to be run with locks. Nothing was written.", error);
        }
    }
}
