using ShardForge.Sql.Catalog;
using ShardForge.Sql.Copying;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Security;
using ShardForge.Sql.Session.Advisory;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Cursors;
using ShardForge.Sql.Session.Definitions;
using ShardForge.Sql.Session.Leases;
using ShardForge.Sql.Session.Notifications;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Session.Sequences;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Sql.Statistics;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>One client's session: settings, transaction, sequences. ADO.NET and the wire protocol are two skins of it. Not for concurrent
/// use.</summary>
/// <remarks><code>
/// one statement, no transaction open    a transaction of its own; after a conflict it runs again, unseen
/// several statements in one text        one transaction around them (<see cref="ScriptRun"/>)
/// behind BEGIN                          the session's, until it ends it
/// </code></remarks>
internal sealed class SqlSession(SqlEngine engine) : IDisposable
{
    // A row that changes under each new snapshot is a queue, and its lock is this statement's from the first time on.
    private const int RestartsMax = 100;

    // A statement alone locks nothing at first. After so many conflicts it does, and so waits for those who hold its rows.
    private const int UnlockedAttemptsMax = 2;

    private static readonly TransactionOptions s_reading = new() { Timeout = TransactionOptions.TimeoutMax, IsPatient = true };

    // In place of a result: the query calls a function that may write, so a snapshot is not enough for it.
    private static readonly StatementResult s_needsTransaction = new() { Tag = "" };

    private readonly SeededRandom _random = new((ulong)(engine.Client.Context.NextRandom() * long.MaxValue));
    private SessionChannels? _channels;
    private SessionNotices? _notices;
    private SessionLocks? _locks;
    private TemporaryObjects? _temporary;
    private StatementMemory? _memory;
    private SettingsView? _viewOfContext;

    public SqlEngine Engine { get; } = engine;

    /// <summary>What clients take for the process that serves them.</summary>
    public int ProcessId { get; init; } = engine.TakeProcessId();

    /// <summary>Null: the session is one of this process.</summary>
    public ConnectedClient? Client { get; set; }

    /// <summary>The one database, by the name that the client has used.</summary>
    public string DatabaseName => Client?.Database ?? Engine.DatabaseName;

    /// <summary>Null: COPY has nowhere to read or write.</summary>
    public ICopyChannel? CopyChannel { get; set; }

    public SessionNotices Notices => _notices ??= new SessionNotices(Settings);

    public SessionChannels Channels => _channels ??= new SessionChannels(this);

    /// <summary>A LISTEN, UNLISTEN or notification waits for a commit.</summary>
    public bool HasChannelWork => _channels is { HasWork: true };

    /// <summary>A commit has more to do than to write.</summary>
    public bool HasWorkAtCommit => HasChannelWork || _temporary is not null;

    public SessionSettings Settings { get; } = new();

    public SessionTransaction Transaction => field ??= new SessionTransaction(Engine.Client, this);

    public PreparedStatements Prepared => field ??= new PreparedStatements();

    public CursorList Cursors => field ??= new CursorList(Transaction);

    public SessionSequences Sequences => field ??= new SessionSequences(this);

    public StatementMemory Memory =>
        _memory ??= new StatementMemory(Engine.Client.Context.Limits.StatementBytesMax, Engine.WorkSpace, Settings);

    public TemporaryObjects Temporary => _temporary ??= new TemporaryObjects(this);

    /// <summary>Advisory ones.</summary>
    public SessionLocks Locks => _locks ??= new SessionLocks(this);

    public SessionLease Lease => field ??= new SessionLease(this);

    /// <summary>The first of those that it keeps; null: no statement has taken a short way.</summary>
    public ShortRun? NewestShortRun { get; set; }

    /// <summary>Of the last statement, for its values as text.</summary>
    public EvaluationContext Context { get; private set; } = EvaluationContext.Default;

    /// <summary>Nothing happens before the first <see cref="ScriptRun.NextAsync"/>.</summary>
    /// <exception cref="SqlException">The text is no SQL; a transaction that is open has failed.</exception>
    public ScriptRun Start(
        string text, StatementParameter[] parameters, IReadOnlyList<string>? parameterNames, bool isFirstOfBatch,
            bool isLastOfBatch,
        CancellationToken cancellationToken)
    {
        if (Transaction.Status == TransactionStatus.Idle)
            Settings.EndTransaction();
        try
        {
            return new ScriptRun(this, Engine.Statements.Get(text, parameterNames, cancellationToken), parameters, cancellationToken)
            {
                IsFirstOfBatch = isFirstOfBatch,
                IsLastOfBatch = isLastOfBatch,
            };
        }
        catch (Exception error) when (error is SqlException or OperationCanceledException)
        {
            Transaction.Fail();
            throw;
        }
    }

    /// <summary>Of a text that is parsed already.</summary>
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
        };
    }

    /// <summary>Plans a statement without running it. <paramref name="text"/> has that one alone.</summary>
    /// <remarks><paramref name="types"/>: of the parameters, as far as they are known; <see cref="SqlTypes.Unknown"/>: the statement says
    /// it.</remarks>
    public async ValueTask<StatementDescription> DescribeAsync(
        PreparedText text, IReadOnlyList<SqlType> types, CancellationToken cancellationToken)
    {
        Statement statement = text.Statements[0].Statement;
        if (statement is Fetch { IsMove: false } fetch)
            return new StatementDescription(types, Cursors.Find(fetch.Cursor)?.Columns);
        if (statement is Execute execute && Prepared.Find(execute.Name) is { IsPlanned: true } prepared)
            return await prepared.DescribeAsync(this, cancellationToken).ConfigureAwait(false) with { ParameterTypes = types };
        if (statement is DeclareCursor or Explain { Statement: Query or Insert or Update or Delete or Merge })
        {
            Statement inner = (statement as DeclareCursor)?.Query ?? ((Explain)statement).Statement;
            PreparedText planned = new([text.Statements[0] with { Statement = inner }], text.ParameterNames);
            types = (await DescribeAsync(planned, types, cancellationToken).ConfigureAwait(false)).ParameterTypes;
        }

        if (statement is not (Query or Insert or Update or Delete or Merge))
            return StatementDescription.OfUnplanned(statement, types);
        if (Transaction.Status != TransactionStatus.Idle)
        {
            TransactionStore open = await Transaction.OpenAsync(cancellationToken).ConfigureAwait(false);
            await open.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
            return await DescribeAsync(text, types, open, cancellationToken).ConfigureAwait(false);
        }

        Transactions.ClientTransaction transaction =
            await Engine.Client.BeginTransactionAsync(s_reading, cancellationToken).ConfigureAwait(false);
        try
        {
            return await DescribeAsync(text, types, new SnapshotStore(transaction, default), cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            transaction.Rollback();
        }
    }

    private async ValueTask<StatementDescription> DescribeAsync(
        PreparedText text, IReadOnlyList<SqlType> types, TransactionStore store, CancellationToken cancellationToken)
    {
        CatalogImage catalog = await Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        StatementParameter[] parameters = [.. types.Select(static type => new StatementParameter(type, SqlValue.Null))];
        StatementPlan plan = Authorization.PlanToDescribe(CreateContext(catalog).EndedBy(cancellationToken), evaluation =>
            text.GetPlan(0, catalog, parameters, evaluation, Settings.View.Key));
        bool hasRows = plan.Rows.Columns.Count > 0 || !plan.IsChange;
        return new StatementDescription(plan.ParameterTypes, hasRows ? ResultRows.DescribeAsWritten(plan) : null);
    }

    // ---- statements that read or change rows, or definitions

    /// <summary>In a transaction of its own.</summary>
    public async ValueTask<StatementResult> RunAloneAsync(ScriptRun script, int index)
    {
        Statement statement = script.Text.Statements[index].Statement;
        if (statement is Query query && query.OnlyReads())
        {
            if (await ReadAloneAsync(script, index).ConfigureAwait(false) is var read && read != s_needsTransaction)
                return read;
            script.Dispose();
        }

        TransactionStore? store = null;
        int attempts = 0;
        StatementResult result = DefinitionRunner.CanRun(statement) && statement is not CreateTableAs
            ? await LoneDefinition.RunAsync(this, script.Text.Statements[index], AttemptAsync, script.Cancellation).ConfigureAwait(false)
            : await Engine.Client.RunInTransactionAsync(
                (transaction, cancellationToken) =>
                {
                    SnapshotUse use = statement is Query or CreateTableAs || ++attempts > UnlockedAttemptsMax
                        ? SnapshotUse.Statement : SnapshotUse.Alone;
                    CommittedStore attempt = new(transaction, Engine.Client.Context.NextId(), Engine.Client, use) { IsFresh = true };
                    return AttemptAsync(attempt, cancellationToken);
                },
                Settings.View.Transactions, script.Cancellation).ConfigureAwait(false);
        if (HasChannelWork)
            await Channels.CompleteCommitAsync(store!).ConfigureAwait(false);
        return result;

        async Task<StatementResult> AttemptAsync(TransactionStore attempt, CancellationToken cancellationToken)
        {
            store = attempt;
            TakeBackUnsent(mark: null);
            script.RestoreSettings();
            StatementResult done = await ChooseWayAsync(script, index, store, cancellationToken).ConfigureAwait(false);
            await CompleteDeferredAsync(store, cancellationToken).ConfigureAwait(false);
            if (HasChannelWork)
                await Channels.PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
            await Lease.PrepareCommitAsync(store.Transaction, cancellationToken).ConfigureAwait(false);
            await store.CheckEpochsAsync(cancellationToken).ConfigureAwait(false);
            return done;
        }
    }

    /// <summary>Rows are read while the caller reads them; its snapshot is given back then.</summary>
    private async ValueTask<StatementResult> ReadAloneAsync(ScriptRun script, int index)
    {
        if (script is { Text.KeyQuery: { } query, ComputeParameters: null }
            && await query.TryRunAsync(this, script.Parameters, store: null, script.Cancellation).ConfigureAwait(false) is { } found)
        {
            return found;
        }

        Transactions.ClientTransaction transaction = await Engine.Client.BeginReadingAsync(s_reading, script.Cancellation)
            .ConfigureAwait(false);
        try
        {
            CommittedStore store = new(transaction, default, Engine.Client, SnapshotUse.Alone);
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

    /// <summary>In the transaction that is open.</summary>
    public ValueTask<StatementResult> RunInTransactionAsync(ScriptRun script, int index) =>
        Transaction.ReadyStore is { } store ? RunInStoreAsync(script, index, store) : OpenAndRunAsync(script, index);

    private async ValueTask<StatementResult> OpenAndRunAsync(ScriptRun script, int index) =>
        await RunInStoreAsync(script, index, await Transaction.GetStoreAsync(beginsNow: true, script.Cancellation).ConfigureAwait(false))
            .ConfigureAwait(false);

    private ValueTask<StatementResult> RunInStoreAsync(ScriptRun script, int index, TransactionStore store)
    {
        script.Cancellation.ThrowIfCancellationRequested();
        if (script is { ComputeParameters: null, Text.RowChange: { } change }
            && ShortWays.TryChange(this, change, script.Parameters) is { } done)
            return new(done);
        return script is { ComputeParameters: null, Text.KeyQuery: not null }
            ? TryShortWayAsync(script, index, store) : ChooseWayAsync(script, index, store, script.Cancellation);
    }

    private async ValueTask<StatementResult> TryShortWayAsync(ScriptRun script, int index, TransactionStore store)
    {
        if (await ShortWays.TryQueryAsync(this, script).ConfigureAwait(false) is not { } result)
            return await ChooseWayAsync(script, index, store, script.Cancellation).ConfigureAwait(false);
        (store as CommittedStore)?.IsFresh = false;
        return result;
    }

    private ValueTask<StatementResult> ChooseWayAsync(
        ScriptRun script, int index, TransactionStore store, CancellationToken cancellationToken)
    {
        CommittedStore? committed = store as CommittedStore;
        committed?.LockTimeout = Settings.View.LockTimeout;
        return committed is not null && script is { ComputeParameters: null, Text.RowChange: { } change }
            && change.Fits(this, script.Parameters, committed)
            ? change.RunAsync(this, script, committed) : RunUntilCurrentAsync(script, index, store, cancellationToken);
    }

    /// <summary>Again where a row that it locks has changed since its snapshot (R45).</summary>
    public async ValueTask<StatementResult> RunUntilCurrentAsync(
        ScriptRun script, int index, TransactionStore store, CancellationToken cancellationToken)
    {
        for (int attempt = 1; ; attempt++)
        {
            await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
            Action undo = store.LocksRows ? store.SetSavepoint() : static () => { };
            object? channels = UnsentMark;
            try
            {
                return await RunAsync(script, index, store, cancellationToken).ConfigureAwait(false);
            }
            catch (StatementOutdatedException) when (attempt < RestartsMax && store is CommittedStore { Use: SnapshotUse.Statement })
            {
                undo();
                TakeBackUnsent(channels);
            }
        }
    }

    /// <summary>For <see cref="TakeBackUnsent"/>.</summary>
    public object? UnsentMark => _channels?.Mark;

    /// <summary>A statement begins again: its notices and notifications do not count.</summary>
    public void TakeBackUnsent(object? mark)
    {
        _notices?.Discard();
        _channels?.RollbackTo(mark);
    }

    private async ValueTask<StatementResult> RunAsync(ScriptRun script, int index, TransactionStore store,
        CancellationToken cancellationToken)
    {
        CatalogImage catalog = await Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        EvaluationContext evaluation = CreateContext(catalog).EndedBy(cancellationToken);
        Statement statement = script.Text.Statements[index].Statement;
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
            return await new CatalogStatements(this, script, store, catalog, evaluation).RunAsync(statement, cancellationToken)
                .ConfigureAwait(false);
        }

        if (Transaction.IsReadOnly && statement is not (Query or SetConstraints)
            && (Transaction.ReadsPast || statement is not (Insert or Update or Delete or Merge or Analyze)))
            throw SessionTransaction.ReadOnly("a statement that writes");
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
            return await new DatabaseRunner(this, store, evaluation, cancellationToken).RunAsync(statement).ConfigureAwait(false);
        if (DefinitionRunner.CanRun(statement))
            return await DefineAsync(statement, script, new DefinitionContext(store, catalog, evaluation, cancellationToken))
                .ConfigureAwait(false);

        StatementPlan plan = script.Text.GetPlan(index, catalog, script.Parameters, evaluation, Settings.View.Key);
        if (plan.Estimates.Matter && await plan.Estimates.RefreshAsync(store, evaluation, cancellationToken).ConfigureAwait(false))
            plan = script.Text.GetPlan(index, catalog, script.Parameters, evaluation, Settings.View.Key);
        if (plan.ConstantError is { } error)
            throw error;
        if (plan.Targets.Count > 0)
            await store.Writer(this).EnterAsync(plan.Targets, cancellationToken).ConfigureAwait(false);
        if (plan.CallsVolatileRoutine && statement is Query && store is CommittedStore { Use: SnapshotUse.Alone })
            return s_needsTransaction;
        bool onlyReads = !plan.Writes && !plan.CallsVolatileRoutine;
        StatementRun run = CreateRun(plan, script, store, evaluation, cancellationToken);
        if (script.MaySuspend && onlyReads && store.Freeze() is { } frozen)
            run = run.With(frozen);
        IAsyncEnumerable<List<SqlValue[]>> rows = ResultRows.ReadAsync(plan, run);
        if (onlyReads)
        {
            ShortWays.NoteQuery(this, script, plan, store);
            return new StatementResult { Tag = plan.Tag, Columns = ResultRows.Describe(plan), HasRows = true, Rows = rows };
        }

        // Checked before anything is written, since the client runs the statement again after this error.
        script.Promised?.RequireSame(ResultRows.Describe(plan));

        // Everything is done before anybody sees a row of it: it may still fail, or begin again.
        List<SqlValue[]> all = [];
        await foreach (List<SqlValue[]> some in rows.ConfigureAwait(false))
            all.AddRange(some);
        ShortWays.NoteChange(this, script, plan, run);
        return new StatementResult
        {
            Tag = plan.Tag,
            Columns = ResultRows.Describe(plan),
            HasRows = plan.Rows.Columns.Count > 0 || !plan.IsChange,
            ChangedCount = statement is not Query ? all.Count : -1,
            Rows = all.ToBatches(),
        };
    }

    private async ValueTask<StatementResult> DefineAsync(Statement statement, ScriptRun script, DefinitionContext context)
    {
        if (Transaction.Status != TransactionStatus.Idle || context.Store.LocksRows)
            await context.Schema.LockCatalogAsync(context.Cancellation).ConfigureAwait(false);
        return TemporaryObjects.FindName(statement) is null ? await RunInAsync(statement, context.Catalog).ConfigureAwait(false)
            : await Temporary.CreateAsync(statement, context, RunInAsync).ConfigureAwait(false);

        async ValueTask<StatementResult> RunInAsync(Statement placed, CatalogImage catalog)
        {
            DefinitionContext current = new(context.Store, catalog, CreateContext(catalog).EndedBy(context.Cancellation), context.Cancellation);
            return placed is CreateTableAs { IsMaterializedView: false } create
                ? await CreateFromQueryAsync(create, script, current.Store, catalog, current.Evaluation, current.Cancellation)
                    .ConfigureAwait(false)
                : SessionStatements.Done(await new DefinitionRunner(current).RunAsync(placed).ConfigureAwait(false));
        }
    }

    private async ValueTask<StatementResult> CreateFromQueryAsync(CreateTableAs create, ScriptRun script, TransactionStore store,
        CatalogImage catalog, EvaluationContext evaluation, CancellationToken cancellationToken)
    {
        PlanContext context = new(catalog, evaluation, script.CreateParameters());
        DefinitionContext definition = new(store, catalog, evaluation, cancellationToken);
        Insert? insert = TableFromQuery.Create(definition, create, context);
        await definition.CompleteAsync().ConfigureAwait(false);
        if (insert is null)
            return SessionStatements.Done("CREATE TABLE AS");
        CatalogImage changed = await Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        StatementPlan plan = StatementPlan.Create(insert, changed, evaluation, script.CreateParameters());
        StatementRun run = CreateRun(plan, script, store, evaluation, cancellationToken);
        long count = 0;
        await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
            count += rows.Count;
        return SessionStatements.Done($"SELECT {count}");
    }

    public StatementRun CreateRun(
        StatementPlan plan, ScriptRun script, TransactionStore store, EvaluationContext evaluation, CancellationToken cancellationToken) =>
        CreateRun(plan, script, store, evaluation, new ReferenceQueue(plan.Catalog, store.Deferred), cancellationToken);

    /// <summary><paramref name="references"/>: null: the statement has no foreign keys or deferred keys to check.</summary>
    public StatementRun CreateRun(StatementPlan plan, ScriptRun script, TransactionStore store, EvaluationContext evaluation,
        ReferenceQueue? references, CancellationToken cancellationToken)
    {
        SqlValue[] parameters = StatementParameter.ConvertAll(script.Parameters, plan.ParameterTypes, evaluation);
        return new StatementRun
        {
            Parameters = parameters,
            Context = evaluation,
            Store = store,
            Sequences = Sequences,
            Width = plan.Width,
            TransactionId = store.Id,
            Cancellation = cancellationToken,
            Memory = Memory,
            References = references,
        };
    }

    /// <summary>For what no client has asked for.</summary>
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
            References = new ReferenceQueue(catalog, store.Deferred),
        };

    /// <summary>Everything that has waited for the commit.</summary>
    private ValueTask CompleteDeferredAsync(TransactionStore store, CancellationToken cancellationToken) =>
        _temporary is null && store is CommittedStore { Schema: null, Deferred.Count: 0, Transaction.IsOld: false }
            ? default : CompleteAllAsync(store, cancellationToken);

    private async ValueTask CompleteAllAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        await CompleteConstraintsAsync(store, cancellationToken).ConfigureAwait(false);
        if (_temporary is not null)
            await _temporary.PrepareCommitAsync(store, cancellationToken).ConfigureAwait(false);
    }

    private async ValueTask CompleteConstraintsAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        await store.PrepareCommitAsync(Engine.Client, cancellationToken).ConfigureAwait(false);
        if (store.Deferred.Count == 0)
            return;
        await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        CatalogImage catalog = await Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        StatementRun run = CreateRun(catalog, store, CreateContext(catalog), cancellationToken);
        await store.Deferred.CompleteAsync(catalog, run, isCommit: true).ConfigureAwait(false);
    }

    /// <summary>For a statement that does not ask for the time: that of the last one does, unless anything else has changed.</summary>
    public EvaluationContext GetTimelessContext(CatalogImage catalog) =>
        ReferenceEquals(_viewOfContext, Settings.View) && Context.Server!.Catalog == catalog ? Context : CreateContext(catalog);

    public EvaluationContext CreateContext(CatalogImage catalog)
    {
        SettingsView view = _viewOfContext = Settings.View;
        long now = ToMicroseconds(Engine.Client.Context.TimeProvider.GetUtcNow());
        return Context = new EvaluationContext
        {
            TimeZone = view.TimeZone,
            DateOrder = view.DateOrder,
            DateStyle = view.DateStyle,
            IntervalStyle = view.IntervalStyle,
            SearchPath = view.GetPath(catalog),
            TemporarySchema = view.TemporarySchema,
            StatementStart = now,
            TransactionStart = Transaction.Status == TransactionStatus.Idle ? now : ToMicroseconds(Transaction.BegunAt),
            Clock = Engine.Client.Context.TimeProvider,
            Random = _random,
            DatabaseName = DatabaseName,
            Server = new ServerView(catalog, this),
        };
    }

    public static long ToMicroseconds(DateTimeOffset time) =>
        (time.UtcTicks - new DateTime(2000, 1, 1, 0, 0, 0, DateTimeKind.Utc).Ticks) / TimeSpan.TicksPerMicrosecond;

    // ---- the end of a transaction

    public void DeliverNotices() => _notices?.Deliver();

    /// <returns>Puts back the settings, channels and unsent notifications as they are now.</returns>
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
        try
        {
            bool isOpen = Transaction.Status == TransactionStatus.Open;
            if (isOpen && HasChannelWork)
            {
                await Transaction.OpenAsync(cancellationToken).ConfigureAwait(false);
                await Channels.PrepareCommitAsync(Transaction.Store!, cancellationToken).ConfigureAwait(false);
            }

            TransactionStore? store = Transaction.Store;
            if (isOpen && store is not null)
                await CompleteDeferredAsync(store, cancellationToken).ConfigureAwait(false);
            await Cursors.EndTransactionAsync(isOpen).ConfigureAwait(false);
            if (isOpen && store is not null)
                await Lease.PrepareCommitAsync(store.Transaction, cancellationToken).ConfigureAwait(false);
            if (!await Transaction.CommitAsync(cancellationToken).ConfigureAwait(false))
                return false;
            if (store is null)
                return true;
            if (HasChannelWork)
                await Channels.CompleteCommitAsync(store).ConfigureAwait(false);
            return true;
        }
        finally
        {
            await RollbackAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Ends the transaction, and completes when its advisory locks are free for others.</summary>
    public Task RollbackAsync()
    {
        Rollback();
        return _locks?.Released ?? Task.CompletedTask;
    }

    /// <summary>Ends the transaction. What was committed stays.</summary>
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
        _channels?.Reset();
        _locks?.EndSession();
        _temporary?.Close();
        _memory?.Dispose();
    }
}
