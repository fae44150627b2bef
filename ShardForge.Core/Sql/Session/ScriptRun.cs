using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Procedures;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Runs the statements of one text, one after the other, as its caller asks for their results.</summary>
/// <remarks>Several statements without BEGIN are one transaction, which is committed behind the last one: so whoever wants them to count
/// must ask until there is no more.</remarks>
internal sealed class ScriptRun(SqlSession session, PreparedText text, StatementParameter[] parameters,
    CancellationToken cancellationToken) : IDisposable
{
    private int _next;
    private ScriptRun? _executed;
    private SessionSettings.State? _settingsBefore;

    public PreparedText Text { get; } = text;

    public StatementParameter[] Parameters { get; private set; } = parameters;

    /// <summary>Of EXECUTE: gives the parameters once the types that it needs are known; null: they are there.</summary>
    public Func<CatalogImage, EvaluationContext, StatementParameter[]>? ComputeParameters { get; init; }

    /// <summary>For a plan that is used once.</summary>
    public ParameterTable CreateParameters() =>
        new([.. Parameters.Select(static parameter => parameter.Type)], Text.ParameterNames);

    public CancellationToken Cancellation { get; } = cancellationToken;

    /// <summary>Texts of one batch share a transaction, as the statements of one text do.</summary>
    public bool IsFirstOfBatch { get; init; } = true;

    public bool IsLastOfBatch { get; init; } = true;

    /// <summary>Other statements of the session may run between the rows of this one.</summary>
    public bool MaySuspend { get; set; }

    /// <summary>What the client was told about the statement when it prepared it; null: nothing.</summary>
    public StatementDescription? Promised { get; set; }

    /// <summary>The snapshot of a query that is alone, while its rows are read.</summary>
    public ClientTransaction? Reading { get; set; }

    public void SetParameters(CatalogImage catalog, EvaluationContext evaluation) =>
        Parameters = ComputeParameters?.Invoke(catalog, evaluation) ?? Parameters;

    /// <summary>Every statement has begun: what is left is the commit.</summary>
    public bool IsAtEnd => _next == Text.Statements.Count;

    /// <returns>Null: all have run, and what they did is committed.</returns>
    /// <exception cref="SqlException">The statement failed; the rest of the text does not run.</exception>
    public ValueTask<StatementResult?> NextAsync()
    {
        EndReading();
        if (!IsAtEnd)
            return GuardAsync(_next++);

        // A query that ran alone has no commit of its own for what pg_notify has sent.
        if (session.HasChannelWork)
            session.Transaction.Begin(modes: null, isImplicit: true);
        session.DeliverNotices();
        return IsLastOfBatch && session.Transaction.IsImplicit ? GuardAsync(index: null)
            : session.Released.IsCompleted ? default : AwaitReleaseAsync();
    }

    private async ValueTask<StatementResult?> AwaitReleaseAsync()
    {
        await session.Released.ConfigureAwait(false);
        return null;
    }

    private async ValueTask<StatementResult> RunBlockAsync(Do block)
    {
        session.Transaction.Begin(modes: null, isImplicit: true);
        await new BlockRunner(session, Cancellation).RunAsync(block).ConfigureAwait(false);
        return SessionStatements.Done("DO");
    }

    private ValueTask<StatementResult> RunAsync(int index)
    {
        Statement statement = Text.Statements[index].Statement;
        SessionTransaction transaction = session.Transaction;
        if (transaction.Status == TransactionStatus.Failed && statement is not (Commit or Rollback or RollbackToSavepoint))
        {
            throw new SqlException(
                Execution.RuntimeState.FailedTransaction,
                    "current transaction is aborted, commands ignored until end of transaction block");
        }

        bool isAlone = transaction.Status == TransactionStatus.Idle && Text.Statements.Count == 1 && IsFirstOfBatch && IsLastOfBatch;
        if (!isAlone && statement is SetVariable or ResetVariable or SetTransaction or Listen or Unlisten or Notify)
            transaction.Begin(modes: null, isImplicit: true);
        if (Text.Statements[index].AsOf is { } moment)
            return PastRead.RunAsync(session, this, index, moment);
        if (SessionStatements.CanRun(statement))
            return SessionStatements.RunAsync(session, statement, Cancellation);
        ScriptRun run = this;
        if (((statement as Explain)?.Statement ?? statement) is Execute execute)
            (run, index) = (_executed = session.Prepared.Open(session, execute, statement as Explain, Cancellation), 0);
        if (statement is Do block)
            return RunBlockAsync(block);

        // A statement that runs alone is repeated after a conflict, and has the modes of a new session.
        if (isAlone && !session.Settings.View.HasModes && statement is not Copy)
        {
            _settingsBefore = run._settingsBefore = session.Settings.Current;
            return session.RunAloneAsync(run, index);
        }

        transaction.Begin(modes: null, isImplicit: true);
        return session.RunInTransactionAsync(run, index);
    }

    /// <summary>An error ends the text, and the transaction with it or until it is rolled back.</summary>
    /// <remarks><paramref name="index"/>: of the statement to run; null: the commit behind the last one.</remarks>
    private async ValueTask<StatementResult?> GuardAsync(int? index)
    {
        try
        {
            StatementResult? result = null;
            if (!session.Lease.IsCertain)
                await session.Lease.ConfirmAsync(Cancellation).ConfigureAwait(false);
            if (index is null)
                await session.CommitAsync(Cancellation).ConfigureAwait(false);
            else
                result = await RunAsync(index.Value).ConfigureAwait(false);
            session.DeliverNotices();
            return result;
        }
        catch (Exception error)
        {
            // A rollback may take back SET ROLE, so the user is noted first.
            EvaluationContext asked = session.Context.Server is { } server ? session.Context.As(server.User) : session.Context;
            Fail();
            if (ErrorTranslation.Translate(error) is { } translated && Authorization.Redact(translated, asked) is var told && told != error)
                throw told;
            throw;
        }
        finally
        {
            // A lock that this statement has released, by ROLLBACK or by failing, is free before the client hears of it.
            await session.Released.ConfigureAwait(false);
        }
    }

    /// <summary>Also for an error that comes while rows are read.</summary>
    public void Fail()
    {
        _next = Text.Statements.Count;
        RestoreSettings();
        EndReading();
        if (session.Lease.IsTerminated)
            session.Rollback();
        session.Transaction.Fail();
        session.DeliverNotices();
    }

    /// <summary>Takes back what <c>set_config</c> has done in an autocommit statement that fails or is retried.</summary>
    public void RestoreSettings()
    {
        if (_settingsBefore is { } before)
            session.Settings.Current = before;
    }

    private void EndReading()
    {
        Reading?.Rollback();
        Reading = null;
        _executed?.EndReading();
        _executed = null;
        if (session.Transaction.Status != TransactionStatus.Idle)
            return;
        session.Locks.EndTransaction();
        session.Settings.EndTransaction();
    }

    public void Dispose() => EndReading();
}
