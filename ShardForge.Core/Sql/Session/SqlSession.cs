using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Copying;
using ShardForge.Sql.Session.Cursors;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Session.Notifications;
using ShardForge.Sql.Session.Slots;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Sql.Session;

/// <summary>
/// One client's SQL session, with its settings, transaction and sequences. ADO.NET and the wire protocol both use it. Not thread-safe.
/// </summary>
/// <remarks><code>
/// one statement, no open transaction    autocommit: its own transaction, retried transparently after a conflict
/// several statements in one text        one implicit transaction (<see cref="ScriptRun"/>)
/// after BEGIN                           the explicit transaction, until COMMIT or ROLLBACK
/// </code></remarks>
internal sealed partial class SqlSession(SqlEngine engine) : IPgCatalogSession, IDisposable
{
    // A restarted statement keeps its table locks, so each further restart needs a new cause: another table, or more ids.
    private const int RestartsMax = 10_000;

    private static readonly TimeSpan s_releaseWaitMax = TimeSpan.FromSeconds(2);

    // A sentinel result: the query calls a function that may write, so it needs a transaction and not just a snapshot.
    private static readonly StatementResult s_needsTransaction = new() { Tag = "" };

    private SessionChannels? _channels;
    private SessionNotices? _notices;
    private SessionAdvisoryLocks? _locks;
    private SessionTableLocks? _tableLocks;
    private Task _endedRowLocks = Task.CompletedTask;
    private TemporaryObjects? _temporary;
    private StatementMemory? _memory;
    private InProcessActivity? _activity;
    private SessionSlots? _slots;
    private LeaderTerm? _term;
    private SlotRange? _lastSlots;

    /// <summary>The options of the transaction in which an autocommit query reads.</summary>
    public static TransactionOptions Reading { get; } = new() { Timeout = TransactionOptions.PatientTimeoutMax, IsPatient = true };

    public SqlEngine Engine { get; } = engine;

    /// <summary>The id that clients see as the backend process id (<c>pg_backend_pid()</c>).</summary>
    public int ProcessId { get; init; } = engine.TakeProcessId();

    /// <summary>The wire-protocol client, or null for an in-process session.</summary>
    public ConnectedClient? Client { get; set; }

    /// <summary>What other sessions see of this one if it has no <see cref="Client"/>.</summary>
    public InProcessActivity Activity => _activity ??= new InProcessActivity(ProcessId, Engine.Database, DatabaseName);

    /// <summary>Whether statements get no span, because a driver in this process sends them for itself.</summary>
    public bool IsUntraced { get; set; }

    /// <summary>Whether the running query is the vote of an Npgsql connection that has not left its TransactionScope.</summary>
    public bool IsUnusedInScope { get; set; }

    /// <summary>Whether the catalog could not be read when the session was opened (<see cref="DatabaseLogin.CatchUpAsync"/>).</summary>
    public bool LacksStoredSettings { get; set; }

    /// <summary>Whether statements go past the admission queue, because they are an administrator's way to a full node.</summary>
    public bool SkipsAdmission { get; set; }

    public SessionAudit Audit => field ??= new SessionAudit(this);

    public UsageTally Tally => field ??= new UsageTally(Engine.Monitor.Usage);

    /// <summary>The name of the database, as the client gave it at startup.</summary>
    public string DatabaseName => Engine.DatabaseName;

    public string ClusterName => Engine.ClusterName;

    /// <summary>The source or destination for COPY, or null if COPY is not available.</summary>
    public ICopyChannel? CopyChannel { get; set; }

    public SessionNotices Notices => _notices ??= new SessionNotices(Settings);

    public ulong? LastTransactionId { get; set; }

    public SessionChannels Channels => _channels ??= new SessionChannels(this);

    /// <summary>Whether a LISTEN, UNLISTEN or NOTIFY is waiting for the commit.</summary>
    public bool HasChannelWork => _channels is { HasWork: true };

    public SessionSettings Settings { get; } = new(engine.Database);

    public SessionTransaction Transaction => field ??= new SessionTransaction(Engine.Client, this);

    public TransactionRefresh Refresh => field ??= new TransactionRefresh(this);

    public PreparedStatements Prepared => field ??= new PreparedStatements();

    public CursorList Cursors => field ??= new CursorList(Transaction);

    public SessionSequences Sequences => field ??= new SessionSequences(this);

    public StatementMemory Memory =>
        _memory ??= new StatementMemory(Engine.Client.Context.Limits.StatementBytesMax, Engine.WorkSpace, Settings);

    public TemporaryObjects Temporary => _temporary ??= new TemporaryObjects(this);

    public bool HasTemporarySchema => Settings.TemporarySchema is not null;

    /// <summary>The session's advisory locks.</summary>
    public SessionAdvisoryLocks Locks => _locks ??= new SessionAdvisoryLocks(this);

    public SessionSlots Slots => _slots ??= new SessionSlots(this);

    public SessionLease Lease => field ??= new SessionLease(this);

    public SessionTableLocks TableLocks => _tableLocks ??= new SessionTableLocks(this);

    public SessionWaits Waits => field ??= new SessionWaits(this);

    /// <summary>
    /// Completes when all locks that the session has released are free for others. A release that is stuck is not awaited for long.
    /// </summary>
    public Task Released
    {
        get
        {
            Task rows = Transaction.Store?.Transaction.RowLocksReleased ?? _endedRowLocks;
            (Task tables, Task advisory) = (_tableLocks?.Released ?? Task.CompletedTask, _locks?.Released ?? Task.CompletedTask);
            return rows.IsCompleted && tables.IsCompleted ? advisory
                : Task.WhenAll(advisory, WaitShortlyAsync(Task.WhenAll(rows, tables)));

            static async Task WaitShortlyAsync(Task release) =>
                await release.WaitAsync(s_releaseWaitMax).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Notes the term in which the next statement's caller leads, if any. It then fences the whole transaction (R142).</summary>
    public void NoteTerm(LeaderTerm? term) => _term = _term is null || Transaction.Status == TransactionStatus.Idle ? term : _term;

    /// <summary>Releases the table locks of a transaction that has committed or rolled back.</summary>
    public void NoteEnded(ClientTransaction transaction, Task idReleased)
    {
        _endedRowLocks = idReleased.IsCompleted ? transaction.RowLocksReleased : Task.WhenAll(transaction.RowLocksReleased, idReleased);
        if (!transaction.Settled.IsCompleted)
        {
            _locks?.KeepUntil(transaction.Settled);
            TableLocks.Detach(transaction.Settled);
            _tableLocks = null;
        }

        TableLocks.ReleaseSince(mark: 0);
        TableLocks.Shared.Transaction = null;
    }

    public BatchOutcome Outcome => field ??= new BatchOutcome(Engine.Client.Context.Stopping);

    /// <summary>What enforces <c>transaction_timeout</c>.</summary>
    public TransactionClock Clock => Outcome.Clock ??= new(this);

    /// <summary>The head of the session's list of cached fast-path states, or null if no statement has taken a fast path.</summary>
    public FastPathRun? NewestFastPathRun { get; set; }

    /// <summary>The rows that the last successful call of a <see cref="KeyQuery"/> has read.</summary>
    public int FastPathRowsRead { get; set; }

    public SessionContexts Contexts => field ??= new SessionContexts(this);

    /// <inheritdoc cref="SessionContexts.Last"/>
    public EvaluationContext Context => Contexts.Last;

    /// <summary>Parses a text, or finds it in the node's cache.</summary>
    /// <exception cref="SqlException">The text has a syntax error.</exception>
    public PreparedText Parse(string text, IReadOnlyList<string>? parameterNames, CancellationToken cancellationToken) =>
        Engine.Statements.Get(text, parameterNames, Settings.View, cancellationToken);

    /// <summary>Parses a text and prepares to run it. No statement runs before the first <see cref="ScriptRun.NextAsync"/>.</summary>
    /// <exception cref="SqlException">The text has a syntax error. An open transaction is aborted.</exception>
    public ScriptRun Start(
        string text, StatementParameter[] parameters, IReadOnlyList<string>? parameterNames, bool isFirstOfBatch,
            bool isLastOfBatch,
        CancellationToken cancellationToken)
    {
        if (Transaction.Status == TransactionStatus.Idle)
            Settings.EndTransaction();
        try
        {
            TemplatedText? templated = parameters.Length == 0 ? Engine.InsertTemplates.Find(text, this, cancellationToken) : null;
            return new ScriptRun(
                this, templated?.Template ?? Parse(text, parameterNames, cancellationToken), templated?.Values ?? parameters,
                cancellationToken)
            {
                Templated = templated,
                IsFirstOfBatch = isFirstOfBatch,
                IsLastOfBatch = isLastOfBatch,
                IsTopLevel = true,
            };
        }
        catch (Exception error) when (error is SqlException or OperationCanceledException)
        {
            Transaction.Fail();
            throw;
        }
    }

    /// <summary>Prepares to run a text that is already parsed.</summary>
    public ScriptRun Start(
        PreparedText text, StatementParameter[] parameters, bool isFirstOfBatch, bool isLastOfBatch,
        CancellationToken cancellationToken)
    {
        if (Transaction.Status == TransactionStatus.Idle)
            Settings.EndTransaction();
        return new ScriptRun(this, text, parameters, cancellationToken)
        {
            IsFirstOfBatch = isFirstOfBatch,
            IsLastOfBatch = isLastOfBatch,
            IsTopLevel = true,
        };
    }

    // ---- queries, DML and DDL

    /// <summary>Predicts what a statement reads. One without a plan yet probably uses the same home as the one before it.</summary>
    public ReadIntent? IntentOf(ScriptRun script, int index) =>
        script.Plans.FindPlan(index) is { } plan ? plan.Intent : _lastSlots is { } slots ? new(slots, NeedsBarrier: false) : null;

    /// <summary>Runs a statement in its own transaction (autocommit).</summary>
    public async ValueTask<StatementResult> RunAutocommitAsync(ScriptRun script, int index)
    {
        Statement statement = script.Text.Statements[index].Statement;
        if (statement is Query query && query.OnlyReads())
        {
            if (await RunAutocommitQueryAsync(script, index).ConfigureAwait(false) is var read && read != s_needsTransaction)
                return read;
            script.Dispose();
        }

        if (statement is Query { IsCall: true } && script.Plans.FindPlan(index) is not { MayEndTransaction: false })
        {
            script.KeepSettings();
            Transaction.Begin(modes: null, isImplicit: true);
            return await RunInTransactionAsync(script, index).ConfigureAwait(false);
        }

        return await new AutocommitStatement(this, script, index).RunAsync().ConfigureAwait(false);
    }

    /// <summary>
    /// Runs an autocommit query on a snapshot. The rows are streamed, and the snapshot is released after the caller has read them.
    /// </summary>
    private async ValueTask<StatementResult> RunAutocommitQueryAsync(ScriptRun script, int index)
    {
        if (script is { Plans.KeyQuery: { } query, ComputeParameters: null }
            && await query.TryRunAsync(this, script.Parameters, store: null, script.Cancellation).ConfigureAwait(false) is { } found)
        {
            return found;
        }

        if (FastPathRunner.TryRunWithoutTables(this, script, index, Reading) is { } computed)
            return computed;
        ClientTransaction transaction = LeasedSnapshot.Find(this, script, index) is (_, Timestamp leased)
            ? Engine.Client.BeginAt(leased, Reading, Engine.Client.Context.TimeProvider.GetTimestamp())
            : await Engine.Client.BeginReadingAsync(Reading, IntentOf(script, index), script.Cancellation).ConfigureAwait(false);
        try
        {
            TransactionStore store = new(transaction, Engine.Client);
            StatementResult result = await RunAsync(script, index, store, script.Cancellation).ConfigureAwait(false);
            script.Reading = transaction;
            return result;
        }
        catch
        {
            transaction.Rollback();
            throw;
        }
    }

    /// <summary>Runs a statement in the session's open transaction.</summary>
    public async ValueTask<StatementResult> RunInTransactionAsync(ScriptRun script, int index)
    {
        // LOCK TABLE takes no snapshot, so the isolation level can still be set after it.
        TransactionStore store = script.Text.Statements[index].Statement is LockTable
            ? await Transaction.OpenAsync(script.Cancellation).ConfigureAwait(false)
            : await Transaction.GetStoreAsync(beginsNow: true, script.Cancellation,
                mayNeedNoTimestamp: script.Plans is { RowChange: not null } or { KeyQuery: not null }, IntentOf(script, index))
                .ConfigureAwait(false);
        script.Cancellation.ThrowIfCancellationRequested();
        if (script.ComputeParameters is not null
            || await FastPathRunner.TryQueryAsync(this, script).ConfigureAwait(false) is not { } result)
            return await RunInAsync(script, index, store, script.Cancellation).ConfigureAwait(false);
        store.Mode = store.Mode.Begin();
        return result;
    }

    public ValueTask<StatementResult> RunInAsync(ScriptRun script, int index, TransactionStore store, CancellationToken cancellationToken)
    {
        store.Tables?.BeginStatement();
        if (store.HasCommittedCatalog && LeasedSnapshot.Find(this, script, index) is ({ } plan, Timestamp leased)
            && store.TryBeginAtLeased(Engine.Catalogs, plan.Catalog, leased))
        {
            return RunAsync(script, index, store, cancellationToken);
        }

        return script is { ComputeParameters: null, Plans.RowChange: { } change } && change.Fits(this, script.Parameters, store)
            ? change.RunAsync(this, script, store) : RunUntilCurrentAsync(script, index, store, cancellationToken);
    }

    /// <summary>Runs a statement on the general path. It is replanned if a table changed before its lock was acquired (R44).</summary>
    public async ValueTask<StatementResult> RunUntilCurrentAsync(
        ScriptRun script, int index, TransactionStore store, CancellationToken cancellationToken)
    {
        Statement statement = script.Text.Statements[index].Statement;
        Timestamp? first = null;
        for (int attempt = 1; ; attempt++)
        {
            await store.BeginStatementAsync(cancellationToken, takesSnapshot: statement is not LockTable, IntentOf(script, index))
                .ConfigureAwait(false);
            store.FirstAttemptAt = first ??= store.CatalogAt;
            Action? undo = statement is Query query && query.With?.Tables.All(static each => each.Body is Query) != false
                ? null : store.SetSavepoint();
            (RestartPoint before, long putCount) = (new(this), store.Transaction.Writes.PutCount);
            int holds = undo is null || statement is Do ? 0 : 1;
            Notices.HoldCount += holds;
            TransactionWrites writes = store.Transaction.Writes;
            bool overlaps = statement is Copy or Insert or Update or Delete or Merge && !Transaction.IsInSubtransaction;
            writes.StatementSavepoint = overlaps ? writes.SavepointCount : null;
            try
            {
                StatementResult result = await RunAsync(script, index, store, cancellationToken).ConfigureAwait(false);
                if (overlaps && writes.Staged is not null)
                    await store.Transaction.Staging.SettleAsync(cancellationToken).ConfigureAwait(false);
                return result;
            }
            catch (StatementOutdatedException) when (attempt < RestartsMax && !store.Mode.ReadsPast
                && (undo is not null || store.Transaction.Writes.PutCount == putCount))
            {
                Tally.Retries++;
                undo?.Invoke();
                before.Restore();
            }
            finally
            {
                Notices.HoldCount -= holds;
                writes.StatementSavepoint = null;
            }
        }
    }

    /// <summary>The current position in the pending notifications, for <see cref="DiscardUnsent"/>.</summary>
    public object? UnsentMark => _channels?.Mark;

    /// <summary>Discards the notices and notifications of a statement that is about to restart.</summary>
    public void DiscardUnsent(object? mark)
    {
        _notices?.Discard();
        DiscardNotifications(mark);
    }

    public Action RememberForRestart() => new RestartPoint(this).Restore;

    public void DiscardNotifications(object? mark) => _channels?.RollbackTo(mark);

    private async ValueTask<StatementResult> RunAsync(ScriptRun script, int index, TransactionStore store,
        CancellationToken cancellationToken)
    {
        Statement statement = script.Text.Statements[index].Statement;
        store.Transaction.Registration.Owner = Refresh;
        if (DdlRunner.CanRun(statement) && statement is not (CreateTableAs or RefreshView))
            store.LeaveSnapshot();
        bool isPlainQuery = !store.Snapshot.IsZero && statement is Query query && query.OnlyReads();
        CatalogImage catalog = await store.ReadCatalogAsync(Engine.Catalogs, isPlainQuery, cancellationToken).ConfigureAwait(false);
        EvaluationContext evaluation = CreateCancellable(catalog, cancellationToken);
        _temporary?.RequireSchema(catalog, store);
        script.SetParameters(catalog, evaluation);
        if (statement is Explain explain)
        {
            return await new ExplainRunner(explain).RunAsync(this, script, store, catalog, evaluation, cancellationToken)
                .ConfigureAwait(false);
        }

        if (statement is Copy copy)
        {
            return await new CopyRunner(copy, this, script, store, new PlanContext(catalog, evaluation, script.CreateParameters()))
                .RunAsync(cancellationToken).ConfigureAwait(false);
        }

        if (CatalogStatements.CanRun(statement))
        {
            return await new CatalogStatements(this, script, store, catalog, evaluation)
                .RunAsync(script.Text.Statements[index], cancellationToken).ConfigureAwait(false);
        }

        if (Transaction.IsReadOnly && statement is not (Query or SetConstraints)
            && (Transaction.ReadsPast || statement is not (Insert or Update or Delete or Merge or Analyze)))
            throw ITransactionBlock.ReadOnly("a statement that writes");
        if (statement is SetConstraints constraints)
        {
            StatementRun checking = CreateRun(catalog, store, evaluation, cancellationToken);
            await store.Deferred.SetAsync(constraints, catalog, checking).ConfigureAwait(false);
            return SessionStatements.Done("SET CONSTRAINTS");
        }

        if (statement is Analyze analyze)
        {
            return await new AnalyzeRunner(analyze, new PlanContext(catalog, evaluation, script.CreateParameters()), store)
                .RunAsync(cancellationToken).ConfigureAwait(false);
        }

        if (DatabaseRunner.CanRun(statement))
        {
            return await new DatabaseRunner(this, new DdlContext(store, catalog, evaluation, cancellationToken))
                .RunAsync(script.Text.Statements[index]).ConfigureAwait(false);
        }

        if (DdlRunner.CanRun(statement))
        {
            return await new DdlStatements(this, script)
                .RunAsync(script.Text.Statements[index], new DdlContext(store, catalog, evaluation, cancellationToken))
                .ConfigureAwait(false);
        }

        StatementPlan plan = script.GetPlan(index, catalog, evaluation);
        if (plan.Estimates.AffectPlan && await plan.Estimates.RefreshAsync(store, evaluation, cancellationToken).ConfigureAwait(false))
            plan = script.GetPlan(index, catalog, evaluation);
        if (plan.ConstantError is { } error)
            throw error;
        if (plan.ReturnsTid && script.IsTopLevel)
            throw TidFormat.NoExternalForm();
        FastPathRunner.Keep(this, script, plan, store);
        bool onlyReads = !plan.Writes && !plan.CallsVolatileRoutine;
        if (!onlyReads && store.Session is null)
            return s_needsTransaction;
        if (!onlyReads && catalog.Snapshot is not null)
            throw new TransactionConflictException("A table that the transaction has read was changed meanwhile. Nothing was written.");
        await store.LockTablesAsync(plan, cancellationToken).ConfigureAwait(false);
        store.Tables?.ReleaseAllBut(plan);
        store.ChooseLocking(plan);
        _lastSlots = plan.Slots ?? _lastSlots;
        StatementRun run = CreateRun(plan, script, store, evaluation, cancellationToken);
        if (script.MaySuspend && onlyReads)
            run = run.With(store.Freeze());
        return onlyReads
            ? new() { Tag = plan.Tag, Columns = ResultRows.Describe(plan), HasRows = true, Rows = ResultRows.ReadAsync(plan, run) }
            : await RunToEndAsync(script, plan, run, countsRows: statement is not Query).ConfigureAwait(false);
    }

    /// <summary>Runs a writing statement to completion before any row is returned, because it may still fail or restart.</summary>
    public static async ValueTask<StatementResult> RunToEndAsync(ScriptRun script, StatementPlan plan, StatementRun run, bool countsRows)
    {
        // This is checked before anything is written, because drivers retry the statement after this error.
        script.PreparedDescription?.RequireSame(ResultRows.Describe(plan));
        bool hasRows = plan.Rows.Columns.Count > 0 || !plan.IsChange;
        ReturnedRows? returned = script.Returned = hasRows ? new ReturnedRows(run) : null;
        long count = 0;
        await foreach (List<SqlValue[]> some in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
        {
            count += some.Count;
            returned?.Add(some);
        }

        return new StatementResult
        {
            Tag = plan.Tag,
            Columns = ResultRows.Describe(plan),
            HasRows = hasRows,
            ChangedCount = countsRows ? count : -1,
            Rows = returned?.Read() ?? AsyncEnumerable.Empty<List<SqlValue[]>>(),
        };
    }

    public StatementRun CreateRun(
        StatementPlan plan, ScriptRun script, TransactionStore store, EvaluationContext evaluation, CancellationToken cancellationToken) =>
        CreateRun(plan, script, store, evaluation, new ForeignKeyQueue(plan.Catalog, store.Deferred), cancellationToken);

    /// <summary>
    /// Creates the runtime state for a plan. <paramref name="references"/> is null if there are no foreign keys or deferrable keys to
    /// check.
    /// </summary>
    public StatementRun CreateRun(StatementPlan plan, ScriptRun script, TransactionStore store, EvaluationContext evaluation,
        ForeignKeyQueue? references, CancellationToken cancellationToken)
    {
        SqlValue[] parameters = StatementParameter.ConvertAll(script.Parameters, plan.ParameterTypes, evaluation);
        return new StatementRun
        {
            Parameters = parameters,
            Context = evaluation,
            Store = store.ViewFor(plan),
            Access = plan,
            IsRowByRow = plan.CallsVolatileRoutine,
            Sequences = Sequences,
            Width = plan.Width,
            FastPaths = plan.FastPaths,
            TransactionId = store.Id,
            Cancellation = cancellationToken,
            Memory = Memory,
            References = references,
        };
    }

    /// <summary>Creates the runtime state for internal work without a plan, such as deferred constraint checks.</summary>
    public StatementRun CreateRun(CatalogImage catalog, TransactionStore store, EvaluationContext evaluation,
        CancellationToken cancellationToken) => new()
        {
            Parameters = [],
            Context = evaluation,
            Store = store,
            Sequences = Sequences,
            Width = 0,
            TransactionId = store.Id,
            Cancellation = cancellationToken,
            Memory = Memory,
            References = new ForeignKeyQueue(catalog, store.Deferred),
        };

    /// <summary>Runs the work that was deferred to the commit, and registers what the commit must validate.</summary>
    public async ValueTask PrepareCommitAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        if (_activity is { IsTerminated: true })
            throw Lease.Terminate("terminating connection due to administrator command");
        if (store.DeferredChecks is not null && store.Deferred.Count > 0)
        {
            store.Tables!.BeginStatement();
            await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
            CatalogImage catalog = await store.ReadCatalogAsync(Engine.Catalogs, onlyReads: false, cancellationToken).ConfigureAwait(false);
            StatementRun run = CreateRun(catalog, store, CreateCancellable(catalog, cancellationToken), cancellationToken);
            await store.Deferred.CompleteAsync(catalog, run, isCommit: true).ConfigureAwait(false);
        }

        if (_temporary is not null)
            await _temporary.PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
        if (HasChannelWork)
            await Channels.PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
        if (store == Transaction.Store)
            await Cursors.EndTransactionAsync(isCommitted: true).ConfigureAwait(false);
        store.Journal?.Complete();
        CommitConditions conditions = store.Transaction.Writes.Count == 0 ? default
            : await new CommitChecks(store).PrepareAsync(cancellationToken).ConfigureAwait(false);
        bool hasAdvisoryLocks = await Lease.PrepareCommitAsync(store.Transaction, cancellationToken).ConfigureAwait(false);
        if ((_term ?? Transaction.Shared?.Term) is { } term)
            await term.FenceAsync(store.Transaction, cancellationToken).ConfigureAwait(false);
        if (store.FullId is { } id)
            await id.PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
        store.Transaction.Conditions = conditions with { HasAdvisoryLocks = hasAdvisoryLocks, ReleasesEarly = store.ReleasesEarly };
    }

    public EvaluationContext CreateContext(CatalogImage catalog) => Contexts.Create(catalog, CancellationToken.None);

    // The context of a routine's statement has the routine's token at first.
    public EvaluationContext CreateCancellable(CatalogImage catalog, CancellationToken cancellationToken) =>
        Contexts.Create(catalog, cancellationToken).WithCancellation(cancellationToken);

    /// <inheritdoc cref="SessionContexts.OfRoutine"/>
    public EvaluationContext? RoutineContext { get => Contexts.OfRoutine; set => Contexts.OfRoutine = value; }

    /// <inheritdoc cref="SessionContexts.Renew"/>
    public EvaluationContext Renew(EvaluationContext routine, CatalogImage catalog) => Contexts.Renew(routine, catalog);

    /// <summary>Counts an error that is about to reach the client, and audits it.</summary>
    public void CountError(string sqlState, string message)
    {
        Engine.Client.Context.Instruments.SqlFailed(sqlState);
        Audit.NoteError(sqlState, message);
    }

    // ---- the end of a transaction

    public void DeliverNotices() => _notices?.EndStatement();

    /// <returns>An action that restores the current settings, channels and pending notifications.</returns>
    public Action Remember()
    {
        SessionSettings.State settings = Settings.Current;
        object? channels = HasChannelWork ? Channels.Mark : null;
        return () =>
        {
            Settings.Current = settings;
            _channels?.RollbackTo(channels);
        };
    }

    public async ValueTask<bool> CommitAsync(CancellationToken cancellationToken)
    {
        using TransactionRefresh.Call call = Refresh.Enter();
        TransactionStore? ending = Transaction.Store;
        bool isSerializable = ending?.Level == SqlIsolationLevel.Serializable, isShared = Transaction.Shared is not null;
        try
        {
            bool isOpen = Transaction.Status == TransactionStatus.Open;
            if (isOpen && HasChannelWork)
                await Transaction.OpenAsync(cancellationToken).ConfigureAwait(false);
            TransactionStore? store = Transaction.Store;
            if (isOpen && store is not null)
                await PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
            else
                await Cursors.EndTransactionAsync(isOpen).ConfigureAwait(false);
            if (!await Transaction.CommitAsync(cancellationToken).ConfigureAwait(false))
                return false;
            if (store is null)
                return true;
            if (HasChannelWork)
                await Channels.CompleteCommitAsync(store).ConfigureAwait(false);
            return true;
        }
        catch (TransactionConflictException error) when (isSerializable || isShared)
        {
            throw ConflictAdvice.OfCommit(this, error, isSerializable, isShared);
        }
        catch (SqlException error) when (error.SqlState == SqlState.InsufficientPrivilege)
        {
            Audit.RefuseCommit(error);
            throw;
        }
        finally
        {
            await RollbackAsync().ConfigureAwait(false);
            if (ending is { VectorNotes: not null, Transaction.Committed: not null })
                await Engine.Vectors.FollowAsync(ending, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Ends the transaction, and completes when its locks are free for others.</summary>
    public Task RollbackAsync()
    {
        Rollback();
        return Released;
    }

    /// <summary>Ends the transaction, and rolls it back unless it has committed.</summary>
    public void Rollback()
    {
        Transaction.Rollback();
        Settings.EndTransaction();
        _channels?.RollbackTo(mark: null);
        _locks?.EndTransaction();
    }

    public void Dispose()
    {
        Transaction.Rollback();
        Outcome.Clock?.Dispose();
        _channels?.Reset();
        _locks?.EndSession();
        _tableLocks?.Dispose();
        _temporary?.Close();
        _slots?.EndSession();
        _memory?.Dispose();
        if (_activity is not null)
            Engine.Clients.Remove(_activity);
        Audit.Disconnect();
    }
}
