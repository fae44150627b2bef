using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Session.Procedures;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Runs the statements of one SQL text in order, one for each result that the caller requests.</summary>
/// <remarks>
/// Several statements without BEGIN form one implicit transaction, which commits after the last one. The caller must therefore keep calling
/// <c>NextAsync</c> until it returns null, or nothing is committed.
/// </remarks>
internal sealed class ScriptRun(SqlSession session, PreparedText text, StatementParameter[] parameters,
    CancellationToken cancellationToken) : IDisposable
{
    private int _next;
    private ScriptRun? _executed;
    private StatementMeasure? _reading;
    private TransactionRefresh.Call _call;
    private SessionSettings.State? _settingsBefore;

    public PreparedText Text { get; private set; } = text;

    /// <summary>Null unless the text and the parameters stand for a text with literals.</summary>
    public TemplatedText? Templated { get; set; }

    /// <summary>The text's plans for the session's current settings.</summary>
    public TextPlans Plans => Text.PlansFor(session.Settings.View);

    public StatementParameter[] Parameters { get; private set; } = parameters;

    /// <summary>
    /// For EXECUTE, the function that evaluates the arguments once the catalog is known. Null if the parameters are already values.
    /// </summary>
    public Func<CatalogImage, EvaluationContext, StatementParameter[]>? ComputeParameters { get; init; }

    /// <summary>Creates the parameter table for a plan that is not cached.</summary>
    public ParameterTable CreateParameters() =>
        new([.. Parameters.Select(static parameter => parameter.Type)], Text.ParameterNames);

    public CancellationToken Cancellation { get; } = cancellationToken;

    /// <summary>Whether this is the first text of a batch. The texts of a batch share one implicit transaction.</summary>
    public bool IsFirstOfBatch { get; init; } = true;

    public bool IsLastOfBatch { get; init; } = true;

    /// <summary>The texts of the batch that have arrived behind this one, or null if there are none. Only a hint.</summary>
    public IEnumerable<(PreparedText Text, StatementParameter[] Parameters)>? Following { get; set; }

    /// <summary>Whether a client has sent the text. The statements inside a DO block are measured only as a part of the block.</summary>
    public bool IsTopLevel { get; init; }

    /// <summary>Whether other statements of the session may run while this one's rows are being read, as with a suspended portal.</summary>
    public bool MaySuspend { get; set; }

    /// <summary>The description that the client received when it prepared the statement, or null.</summary>
    public StatementDescription? PreparedDescription { get; set; }

    /// <summary>How the results are sent, or null if the caller takes their values as they are.</summary>
    public ResultForm? Form { get; set; }

    /// <summary>The read-only transaction of an autocommit query, which stays open while its rows are read.</summary>
    public ClientTransaction? Reading { get; set; }

    /// <summary>The result of a statement that writes or locks, until it is read. Setting it disposes the previous one.</summary>
    public ReturnedRows? Returned
    {
        get;
        set
        {
            field?.Dispose();
            field = value;
        }
    }

    public void SetParameters(CatalogImage catalog, EvaluationContext evaluation) =>
        Parameters = ComputeParameters?.Invoke(catalog, evaluation) ?? Parameters;

    /// <summary>Returns a statement's plan for the current parameters and settings.</summary>
    public StatementPlan GetPlan(int index, CatalogImage catalog, EvaluationContext evaluation)
    {
        try
        {
            StatementPlan plan = Text.GetPlan(index, catalog, Parameters, evaluation, session.Settings.View);
            if (Templated is null || TemplatedText.IsExact(plan))
                return plan;
        }
        catch (SqlException) when (Templated is not null)
        {
            // The position of the error has to be one in the text that was sent.
        }

        (Text, Parameters, Templated) = (session.Parse(Templated.Sent, parameterNames: null, Cancellation), [], null);
        return GetPlan(index, catalog, evaluation);
    }

    /// <summary>Whether all statements have been started, so that only the commit remains.</summary>
    public bool IsAtEnd => _next == Text.Statements.Count;

    /// <returns>The next statement's result, or null when all statements have run and any implicit transaction has committed.</returns>
    /// <exception cref="SqlException">The statement failed, and the rest of the text is skipped.</exception>
    public ValueTask<StatementResult?> NextAsync()
    {
        EndReading();
        if (!IsAtEnd)
            return GuardAsync(_next++);

        // An autocommit query has no commit, so one is started here to send its pg_notify notifications.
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
        await Plpgsql.RunBlockAsync(block, session, Cancellation).ConfigureAwait(false);
        return SessionStatements.Done("DO");
    }

    private ValueTask<StatementResult> RunAsync(int index)
    {
        Statement statement = Text.Statements[index].Statement;
        SessionTransaction transaction = session.Transaction;
        if (transaction.Status == TransactionStatus.Failed
            && statement is not (Commit or Rollback or RollbackToSavepoint or PrepareTransaction))
        {
            throw new SqlException(
                SqlState.FailedTransaction,
                    "current transaction is aborted, commands ignored until end of transaction block");
        }

        if (transaction.IsOfPastQuery && IsTopLevel && statement is not (Commit or Rollback))
            throw AsOfSystemTime.NotAlone();
        if (IsAtEnd)
            Plans.NoteRun();
        bool isAlone = transaction.Status == TransactionStatus.Idle && Text.Statements.Count == 1 && IsFirstOfBatch && IsLastOfBatch;
        if (!isAlone && statement is SetVariable or ResetVariable or SetTransaction or Listen or Unlisten or Notify)
            transaction.Begin(modes: null, isImplicit: true);
        if (Text.Statements[index].AsOf is { } moment)
            return AsOfSystemTime.RunAsync(session, this, index, moment);
        if (SessionStatements.CanRun(statement))
            return SessionStatements.RunAsync(session, statement, Cancellation);
        ScriptRun run = this;
        if (PreparedStatements.FindExecute(statement) is { } execute)
            (run, index) = (_executed = session.Prepared.Open(session, execute, statement, Cancellation), 0);
        transaction.HasOneStatement = Text.Statements.Count == 1;
        if (statement is Do block)
            return RunBlockAsync(block);

        // An autocommit statement is retried after a conflict. This path supports only the default transaction modes.
        if (isAlone && !session.Settings.View.HasModes && statement is not Copy)
        {
            _settingsBefore = run._settingsBefore = session.Settings.Current;
            run.Form = Form;
            return session.RunAutocommitAsync(run, index);
        }

        transaction.Begin(modes: null, isImplicit: true);
        return session.RunInTransactionAsync(run, index);
    }

    /// <summary>Runs a statement, or the final commit if <paramref name="index"/> is null.</summary>
    /// <remarks>An error skips the rest of the text. It rolls back an implicit transaction, and aborts an explicit one.</remarks>
    private async ValueTask<StatementResult?> GuardAsync(int? index)
    {
        if (IsTopLevel && index is not null)
        {
            session.Audit.Begin(Templated?.Shape ?? Text.ShapeOf(index.Value), Templated is null ? Parameters : []);
            _call = session.Refresh.Enter();
        }

        StatementMeasure? measure = IsTopLevel && index is not null
            ? StatementMeasure.Begin(session, Templated?.Shape ?? ShapeOf(index.Value), Templated is null ? Parameters : []) : null;
        try
        {
            StatementResult? result = null;
            session.Engine.Client.Context.ThrowIfRejected();
            if (IsTopLevel)
                session.Clock.BeginStatement(ends: index is null || Text.Statements[index.Value].Statement is Commit or Rollback);
            if (IsTopLevel)
                await StatementAdmission.EnterAsync(session, index is null ? null : Text.Statements[index.Value].Statement, Cancellation)
                    .ConfigureAwait(false);
            if (!session.Lease.IsCertain)
                await session.Lease.ConfirmAsync(Cancellation).ConfigureAwait(false);
            if (index is null)
                await session.CommitAsync(Cancellation).ConfigureAwait(false);
            else
                result = await RunAsync(index.Value).ConfigureAwait(false);
            session.DeliverNotices();
            _reading = measure;
            if (IsTopLevel && measure is null)
                session.Waits.Ticket.Dispose();
            return measure is null ? result : measure.Observe(result!);
        }
        catch (Exception error)
        {
            measure?.End(error);
            if (IsTopLevel)
                session.Waits.Ticket.Dispose();

            // A rollback may undo SET ROLE, so the current user is captured first.
            EvaluationContext asked = session.Context.Server is { } server ? session.Context.As(server.User) : session.Context;
            Exception explained = error is TransactionConflictException conflict && session.Transaction.Shared is not null
                ? ConflictAdvice.OfStatement(session, conflict) : Templated?.Locate(error, session) ?? error;
            Fail();

            // A node that stops cancels its background work, such as writing a lease. That is not a request of the user.
            if (error is OperationCanceledException && !Cancellation.IsCancellationRequested)
                session.Engine.Client.Context.ThrowIfDisposed();
            if (ErrorTranslation.Translate(explained) is { } sql && Authorization.Redact(sql, asked) is var told && told != error)
                throw told;
            throw;
        }
        finally
        {
            // Locks that this statement released, by ROLLBACK or by failing, must be free before the client gets the result.
            await session.Released.ConfigureAwait(false);
        }
    }

    // EXECUTE counts as the statement that it runs.
    private StatementShape ShapeOf(int index) =>
        Text.Statements[index].Statement is Execute execute && session.Prepared.Find(execute.Name) is { IsEmpty: false } prepared
            ? prepared.Text.ShapeOf(0) : Text.ShapeOf(index);

    /// <summary>Ends the text and fails the transaction. Also called for an error that occurs while rows are read.</summary>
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

    /// <summary>Undoes what <c>set_config</c> has done in an autocommit statement that fails or is retried.</summary>
    public void RestoreSettings()
    {
        if (_settingsBefore is { } before)
            session.Settings.Current = before;
    }

    /// <summary>Leaves the undoing of settings to the transaction, because the statement turns out to need one.</summary>
    public void KeepSettings() => _settingsBefore = null;

    private void EndReading()
    {
        _reading?.End(error: null);
        _reading = null;
        Reading?.Rollback();
        Reading = null;
        Returned = null;
        _executed?.EndReading();
        _executed = null;
        _call.Dispose();
        _call = default;
        if (IsTopLevel)
            session.Outcome.Clock?.EndStatement();
        if (session.Transaction.Status != TransactionStatus.Idle)
            return;
        session.Locks.EndTransaction();
        session.Settings.EndTransaction();
    }

    public void Dispose() => EndReading();
}
