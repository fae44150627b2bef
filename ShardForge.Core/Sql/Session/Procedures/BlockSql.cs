using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>When the rows of a statement are read: at once, between the statements of a loop, or by a cursor.</summary>
internal enum RowsUse
{
    Now,
    Loop,
    Cursor,
}

/// <summary>A started statement, which runs as its rows are read. <paramref name="Shape"/> is null if it returns none.</summary>
internal sealed record BlockRows(string Text, SqlType? Shape, IAsyncEnumerable<List<SqlValue[]>> Rows)
{
    /// <summary>The plan, or null for a statement that has none and has already run.</summary>
    public BlockBinding? Binding { get; init; }

    public SqlValue[] Parameters { get; init; } = [];

    /// <summary>Whether the statement changes rows, and so must be read to its end.</summary>
    public bool MustFinish { get; init; }

    public long ChangedCount { get; init; }
}

/// <summary>Runs the SQL of one call in the caller's transaction.</summary>
/// <remarks>
/// A stable routine reads its caller's snapshot and catalog. In a volatile one, each statement begins as a client's does: it takes a new
/// snapshot at READ COMMITTED, reads the catalog, and locks its tables. A simple expression does none of that.
/// </remarks>
internal sealed class BlockSql
{
    private readonly BlockRunner _runner;
    private readonly BlockContext _context;
    private readonly StatementRun _caller;
    private readonly bool _mayWrite;
    private StatementRun? _run;
    private (string Text, bool IsExpression, bool IsDynamic)? _running;

    // The transaction of a routine that may write. After a COMMIT it is null until a statement needs the next one.
    private TransactionStore? _store;

    public BlockSql(BlockRunner runner, StatementRun caller)
    {
        (_runner, _context, _caller) = (runner, runner.Context, caller);
        _store = _context.Frame.MayWrite && caller.Store is StoreView { Owner: { Session: not null } owner } ? owner : null;
        _mayWrite = _store is not null;
    }

    /// <summary>Whether this call, or one that it made, has committed or rolled back.</summary>
    public bool HasEndedTransaction { get; private set; }

    /// <summary>The line for the running statement in the context of an error, or null between statements.</summary>
    public string? Running => _running is var (text, isExpression, _)
        ? $"SQL {(isExpression ? "expression" : "statement")} \"{text}\"" : null;

    /// <summary>The row type of the expression that <see cref="TryComputeAsync"/> has evaluated last.</summary>
    public SqlType? ComputedShape { get; private set; }

    /// <summary>The state from which the call's statements derive theirs.</summary>
    public StatementRun Run => _run is not null && ReferenceEquals(_run.Context, _context.Evaluation) ? _run
        : _run = _store is null ? _caller.ForBlock(_context.Evaluation, _context.Cancellation)
            : Session.CreateRun(_context.Catalog, _store, _context.Evaluation, _context.Cancellation);

    private SqlSession Session => _context.Session!;

    /// <summary>Evaluates a simple expression and the routines that it calls. Returns null if the text has to be run as a query.</summary>
    public async ValueTask<Datum?> TryComputeAsync(EmbeddedSql sql)
    {
        BlockBinding binding = _context.Plans.GetValue(sql, _runner);
        if (binding.Value is not null && !CanComputeNow(binding))
        {
            await BeginAsync().ConfigureAwait(false);
            binding = _context.Plans.GetValue(sql, _runner);
        }

        if (binding.Value is null)
            return null;
        ComputedShape = binding.Shape;
        return binding.IsPlain ? _runner.Variables.Evaluate(binding) : await ComputeAsync(sql, binding).ConfigureAwait(false);
    }

    /// <summary>Whether a simple expression needs neither a new snapshot nor, after a COMMIT, a new transaction.</summary>
    public bool CanComputeNow(BlockBinding binding) => !binding.NeedsSnapshot && (binding.Calls.Length == 0 || _store is not null);

    /// <summary>Evaluates a simple expression that is not plain.</summary>
    public ValueTask<Datum> ComputeAsync(EmbeddedSql sql, BlockBinding binding)
    {
        SetSavepoints();
        SqlValue[] row = _runner.Variables.Copy(binding.Slots, binding.Width);
        _running = sql.IsExpression ? null : (sql.Source, false, false);
        return CallAsync(binding, row, first: 0);
    }

    // Not async, because most calls never wait, and so avoid the cost of a state machine.
    private ValueTask<Datum> CallAsync(BlockBinding binding, SqlValue[] row, int first)
    {
        StackGuard.Check();
        for (int i = first; i < binding.Calls.Length; i++)
        {
            (Subquery call, StatementRun run) = (binding.Calls[i], Run);
            if (!FilterNode.Holds(call.Guards, row, run))
                continue;
            ValueTask<SqlValue> running = ((RoutineCallNode)((IRunnableQuery)call.Query).Node).CallAsync(row, run);
            if (!running.IsCompletedSuccessfully)
                return CallRestAsync(running, binding, row, i);
            row[call.Slot] = running.Result;
        }

        _context.Evaluation.Server?.FollowSettings();
        Datum result = new(binding.Type, binding.Value!.Evaluate(row, _context.Run));
        _running = null;
        Synchronize();
        return new(result);
    }

    private async ValueTask<Datum> CallRestAsync(ValueTask<SqlValue> running, BlockBinding binding, SqlValue[] row, int at)
    {
        row[binding.Calls[at].Slot] = await running.ConfigureAwait(false);
        return await CallAsync(binding, row, at + 1).ConfigureAwait(false);
    }

    /// <summary>Starts a statement, or those of an EXECUTE if <paramref name="sql"/> is null. <see cref="EndAsync"/> must follow.</summary>
    public ValueTask<BlockRows> StartAsync(EmbeddedSql? sql, RowsUse use) =>
        sql is null ? StartDynamicAsync(use) : StartAsync(sql.Parsed, sql, [], use);

    private async ValueTask<BlockRows> StartDynamicAsync(RowsUse use)
    {
        Datum[] operands = _runner.TakeOperands();
        string text = _runner.Variables.Converter.Format(operands[0])
            ?? throw new SqlException(SqlState.NullNotAllowed, "query string argument of EXECUTE is null");
        Datum[] arguments = Array.ConvertAll(
            operands[1..], static each => each.Type == SqlTypes.Unknown ? each with { Type = SqlTypes.Text } : each);
        IReadOnlyList<ParsedStatement> statements = _context.Plans.FindDynamic(_runner, text) is { } known ? [known] : Parse(text);
        if (use != RowsUse.Now && statements.Count != 1)
            throw new SqlException(SqlState.InvalidCursorDefinition, "cannot open multi-query plan as cursor");
        BlockRows rows = new(text, Shape: null, AsyncEnumerable.Empty<List<SqlValue[]>>());
        foreach (ParsedStatement parsed in statements)
        {
            await rows.Rows.CountAsync(_context.Cancellation).ConfigureAwait(false);
            if (!ReferenceEquals(TableFromQuery.Rewrite(parsed.Statement), parsed.Statement))
                throw new SqlException(SqlState.FeatureNotSupported, "EXECUTE of SELECT ... INTO is not implemented");
            rows = await StartAsync(parsed, sql: null, arguments, use).ConfigureAwait(false);
        }

        return rows;
    }

    private IReadOnlyList<ParsedStatement> Parse(string text)
    {
        using Interrupts.Scope scope = Interrupts.Watch(_context.Cancellation);
        return SqlParser.Parse(text);
    }

    private async ValueTask<BlockRows> StartAsync(ParsedStatement parsed, EmbeddedSql? sql, Datum[] arguments, RowsUse use)
    {
        _running = (sql?.Source ?? parsed.Text, sql?.IsExpression ?? false, sql is null);
        if (parsed.Statement is not (Query or Insert or Update or Delete or Merge))
            return RequireRows(await RunUtilityAsync(parsed, sql, arguments).ConfigureAwait(false), use);
        if (sql is not null && use == RowsUse.Now && FindRowChange(sql) is { } known
            && await TryChangeRowAsync(known, parsed.Text).ConfigureAwait(false) is { } changed)
            return changed;
        if (sql is not null && use == RowsUse.Now && TryStartLeased(sql, parsed.Text) is { } read)
            return read;
        for (int restarts = 0; ; restarts++)
        {
            if (await TryStartAsync(parsed, sql, arguments, use, restarts).ConfigureAwait(false) is { } rows)
                return rows;
        }
    }

    /// <returns>Null if a table has changed, so that the statement must be planned again.</returns>
    private async ValueTask<BlockRows?> TryStartAsync(
        ParsedStatement parsed, EmbeddedSql? sql, Datum[] arguments, RowsUse use, int restarts)
    {
        await BeginAsync().ConfigureAwait(false);
        BlockBinding binding = Bind(parsed, sql, arguments, use);
        if (binding.Plan!.Estimates.AffectPlan && Run.Store is { } store
            && await binding.Plan.Estimates.RefreshAsync(store, _context.Evaluation, _context.Cancellation).ConfigureAwait(false))
            binding = Bind(parsed, sql, arguments, use);
        RoutineCall.CheckWrites(binding.Plan!, _context.Evaluation);
        if (_store is not null && !await RoutineCall.TryLockAsync(_store, binding.Plan!, _context.Cancellation).ConfigureAwait(false))
            return null;
        StatementPlan plan = binding.Plan!.ConstantError is { } error ? throw error : binding.Plan;
        if (use == RowsUse.Now)
            _store?.ChooseReading(plan);
        SqlValue[] parameters = sql is null ? Array.ConvertAll(arguments, static each => each.Value)
            : _runner.Variables.Copy(binding.Slots);
        StatementRun run = use == RowsUse.Loop && Run.Store is StoreView { IsFrozen: false } view ? Run.With(view.Freeze()) : Run;
        IAsyncEnumerable<List<SqlValue[]>>? batches = use == RowsUse.Cursor || (use != RowsUse.Now && binding.Shape is null)
            ? AsyncEnumerable.Empty<List<SqlValue[]>>()
            : await RoutineStatement.TryStartAsync(plan, run.ForRoutine(plan, parameters, _context.Evaluation), restarts)
                .ConfigureAwait(false);
        return batches is null ? null : RequireRows(new BlockRows(parsed.Text, binding.Shape, batches)
        {
            Binding = binding,
            Parameters = parameters,
            MustFinish = plan.IsChange
                || (parsed.Statement is Query { With: { } with } && with.Tables.Any(static table => table.Body is not Query)),
        }, use);
    }

    /// <summary>Starts a query on the <c>table_lease</c> fast path, which sends no message (R96). Otherwise does nothing.</summary>
    private BlockRows? TryStartLeased(EmbeddedSql sql, string text)
    {
        if (_store is not { HasCommittedCatalog: true, Mode.ReadsPast: false } store || !Session.Lease.IsCertain
            || _context.Plans.FindPlan(sql, _runner) is not { Plan: { ConstantError: null, LeasableRows: not null } plan } binding
            || plan.Estimates.AreOutdated || plan.Estimates.AreDue(_context.Evaluation.StatementStart)
            || LeasedSnapshot.TryBegin(Session, plan, store) is not { } view)
            return null;
        store.Tables!.BeginStatement();
        SetSavepoints();
        store.ChooseReading(plan);
        SqlValue[] parameters = _runner.Variables.Copy(binding.Slots);
        StatementRun run = Run.With(view).ForRoutine(plan, parameters, _context.Evaluation);
        return new BlockRows(text, binding.Shape, ResultRows.ReadAsync(plan, run)) { Binding = binding, Parameters = parameters };
    }

    /// <summary>Adds an INSERT to the call's batch, if it can take the <c>batched_insert</c> fast path. Otherwise does nothing.</summary>
    public bool TryBatch(BatchedStatement statement)
    {
        if (_store is not { } store || Session.Transaction.IsReadOnly || !Session.Lease.IsCertain || _runner.IsInSubtransaction
            || _context.Plans.FindPlan(statement.Sql, _runner) is not { Plan: { Rows.Node: InsertNode insert } plan } binding
            || (plan.FastPaths & FastPaths.BatchedInsert) == FastPaths.None || plan.Catalog != store.Catalog
            || (_runner.Inserts?.Last != insert && !store.Tables!.TryReuse(plan)))
            return false;
        _running = (statement.Sql.Source, false, false);
        bool isAdded = (_runner.Inserts ??= new InsertBatch()).TryAdd(insert, new StatementRun
        {
            Parameters = _runner.Variables.Lend(binding.Slots),
            Context = _context.Evaluation,
            Store = store,
            Sequences = Session.Sequences,
            Width = plan.Width,
            TransactionId = store.Id,
            Cancellation = _context.Cancellation,
            Memory = Session.Memory,
            References = insert.Table.ForeignKeys.Count == 0 ? null : new ForeignKeyQueue(plan.Catalog, store.Deferred),
        }, statement.Describe);
        _running = null;
        if (!isAdded)
            return false;
        _runner.RowCount = 1;
        _runner.Variables.SetFound(isFound: true);
        return true;
    }

    /// <summary>Begins a statement on the <c>single_row_write</c> fast path, if that needs no wait. Otherwise does nothing.</summary>
    private BlockBinding? FindRowChange(EmbeddedSql sql)
    {
        if (_store is not { HasCommittedCatalog: true } store || Session.Transaction.IsReadOnly || !Session.Lease.IsCertain
            || _context.Plans.FindPlan(sql, _runner) is not { Change: { } change, Plan: { } plan } binding)
            return null;
        SetSavepoints();
        store.Tables!.BeginStatement();
        if ((store.TryBeginStatementNow(Session.Engine.Catalogs, plan.Catalog)
            || (change.NeedsNoSnapshot && store.TryBeginWithoutSnapshot(Session.Engine.Catalogs, plan.Catalog)))
                && store.Tables.TryTake(plan))
            return binding;
        store.EndWithoutSnapshot();
        return null;
    }

    /// <returns>The result, or null if the statement has left no writes and must run on the general path.</returns>
    private async ValueTask<BlockRows?> TryChangeRowAsync(BlockBinding binding, string text)
    {
        (TransactionStore store, StatementPlan plan) = (_store!, binding.Plan!);
        store.ChooseReading(plan);
        Action? undo = binding.Change!.HasReferences ? store.SetSavepoint() + Session.RememberForRestart() : null;
        StatementRun run = Run.ForRoutine(plan, _runner.Variables.Copy(binding.Slots), _context.Evaluation);
        try
        {
            SqlValue[]? row = await ((IRowChange)plan.Rows.Node).ChangeOneAsync(run, new SqlValue[plan.Width], !store.Mode.HasNoSnapshot)
                .ConfigureAwait(false);
            List<SqlValue[]> rows = row is null ? [] : [ResultRows.Project(plan, row, run)];
            if (undo is not null)
                await run.References!.CompleteAsync(run).ConfigureAwait(false);
            store.Instruments.Count(FastPaths.SingleRowWrite);
            return new BlockRows(text, binding.Shape, rows.ToBatches()) { Binding = binding, MustFinish = true };
        }
        catch (StatementOutdatedException)
        {
            undo?.Invoke();
            return null;
        }
        finally
        {
            store.EndWithoutSnapshot();
            await run.DisposeAsync().ConfigureAwait(false);
        }
    }

    private static BlockRows RequireRows(BlockRows rows, RowsUse use) => use == RowsUse.Now || rows.Shape is not null ? rows
        : throw new SqlException(SqlState.InvalidCursorDefinition, $"cannot open {rows.Binding?.Plan!.Tag ?? "utility"} query as cursor");

    private BlockBinding Bind(ParsedStatement parsed, EmbeddedSql? sql, Datum[] arguments, RowsUse use) => sql is null
        ? _context.Plans.GetDynamic(_runner, parsed, Array.ConvertAll(arguments, static each => each.Type), use == RowsUse.Cursor)
        : _context.Plans.GetPlan(sql, _runner, sql.CurrentOf is (int slot, _) ? _runner.Cursors.NameIn(slot) : null);

    private async ValueTask<BlockRows> RunUtilityAsync(ParsedStatement parsed, EmbeddedSql? sql, Datum[] arguments)
    {
        UtilityStatements.Check(parsed, isDynamic: sql is null, _mayWrite);
        if (parsed.Statement is not (SetTransaction or SetVariable))
            await OpenAsync().ConfigureAwait(false);
        SetSavepoints();
        if (parsed.Statement is Do block)
        {
            await Plpgsql.RunBlockAsync(block, Run).ConfigureAwait(false);
            return new BlockRows(parsed.Text, Shape: null, AsyncEnumerable.Empty<List<SqlValue[]>>());
        }

        if (_store is not null)
            Session.Transaction.Join(_store, _context.Evaluation.TransactionStart);
        BlockRows rows = await new UtilityStatements(_runner).RunAsync(parsed, sql, arguments, _store).ConfigureAwait(false);
        if (_store is not null && !SessionStatements.CanRun(parsed.Statement))
            await ReadCatalogAsync(beginsStatement: !_store.Snapshot.IsZero).ConfigureAwait(false);
        return rows;
    }

    /// <summary>Ends a statement, which may have changed the settings, the catalog or the transaction.</summary>
    public ValueTask EndAsync()
    {
        _running = null;
        if (_mayWrite && _store is null && Session.Transaction.Store is not null)
            return BeginAsync();
        Synchronize();
        return default;
    }

    public void Synchronize()
    {
        CatalogImage catalog = _store?.Catalog ?? _context.Catalog;
        if (catalog == _context.Catalog && _context.HasCurrentSettings)
            return;
        _context.HasUncheckedVariables |= _runner.Variables.HaveStricterDomainIn(catalog);
        _context.Renew(_context.Evaluation, catalog);
        _runner.Variables.FollowCatalog();
    }

    private async ValueTask OpenAsync()
    {
        if (_mayWrite && _store is null)
            (_store, _run) = (await Session.Transaction.GetStoreAsync(beginsNow: true, _context.Cancellation).ConfigureAwait(false), null);
    }

    private async ValueTask BeginAsync()
    {
        if (_mayWrite)
        {
            if (_store is null)
                await OpenAsync().ConfigureAwait(false);
            if (!Session.Lease.IsCertain)
                await Session.Lease.ConfirmAsync(_context.Cancellation).ConfigureAwait(false);
            _store!.Tables!.BeginStatement();
            await ReadCatalogAsync(beginsStatement: true).ConfigureAwait(false);
        }

        SetSavepoints();
    }

    private async ValueTask ReadCatalogAsync(bool beginsStatement)
    {
        if (beginsStatement)
            await _store!.BeginStatementAsync(_context.Cancellation, intent: _store.LikelyIntent).ConfigureAwait(false);
        CatalogImage catalog =
            await _store!.ReadCatalogAsync(Session.Engine.Catalogs, onlyReads: false, _context.Cancellation).ConfigureAwait(false);
        if (Session.HasTemporarySchema)
            Session.Temporary.RequireSchema(catalog, _store);
        Synchronize();
    }

    // ---- subtransactions

    /// <summary>Sets the savepoints that open subtransactions still lack. Nothing has changed since, so they share one.</summary>
    public void SetSavepoints()
    {
        (Action? session, Action? writes) = (null, null);
        for (OpenRegion? region = _runner.Innermost; region is not null && _context.Session is not null; region = region.Outer)
        {
            if (region is not Subtransaction part)
                continue;
            part.UndoSession ??= session ??= Session.Transaction.RememberSession();
            if (_store is not null)
                part.UndoWrites ??= writes ??= _store.SetSavepoint() + _store.Tables!.SetSavepoint();
        }
    }

    public async ValueTask RollBackAsync(Subtransaction part)
    {
        _running = null;
        if (part.UndoSession is null)
            return;
        part.UndoWrites?.Invoke();
        part.UndoSession();

        // A call that is computed in place has taken no locks, and must not wait for the release of earlier ones.
        if (!_context.Frame.IsSynchronous)
            await Session.Released.ConfigureAwait(false);
        if (_store?.Schema is not null)
            await ReadCatalogAsync(beginsStatement: true).ConfigureAwait(false);
        Synchronize();
    }

    // ---- COMMIT and ROLLBACK

    /// <summary>Ends the transaction and begins the next. Only a chain of CALL and DO outside a transaction block may do that.</summary>
    public async ValueTask EndTransactionAsync(bool commits, bool chains)
    {
        List<BlockRunner> calls = [];
        for (BlockRunner? call = _runner; call is not null; call = call.Outer)
            calls.Add(call);
        if (calls[^1].Context.Frame.Outer is not null || !calls.TrueForAll(MayEndTransaction)
            || Session.Transaction is not { IsImplicit: true, HasOneStatement: true })
            throw new SqlException(SqlState.InvalidTransactionTermination, "invalid transaction termination");
        if (calls.Exists(static call => call.Regions.OfType<Subtransaction>().Any()))
        {
            throw new SqlException(SqlState.InvalidTransactionTermination,
                $"cannot {(commits ? "commit" : "roll back")} while a subtransaction is active");
        }

        foreach (BlockLoop loop in calls.SelectMany(static call => call.Regions).OfType<BlockLoop>())
            await loop.HoldAsync().ConfigureAwait(false);
        SessionTransaction transaction = Session.Transaction;
        TransactionModes? modes = chains ? transaction.Modes : null;
        calls.ForEach(static call => (call.Sql._store, call.Sql.HasEndedTransaction) = (null, true));
        if (commits)
            await Session.CommitAsync(_context.Cancellation).ConfigureAwait(false);
        else
            await Session.RollbackAsync().ConfigureAwait(false);
        transaction.Begin(modes, isImplicit: true);
        long start = Timestamps.ToMicroseconds(transaction.BegunAt);
        calls.ForEach(call => call.Context.Renew(call.Context.Evaluation with { TransactionStart = start }, _context.Catalog));
        calls.ForEach(static call => call.Variables.FollowCatalog());
        await Session.Notices.SendAsync(_context.Cancellation).ConfigureAwait(false);
    }

    private static bool MayEndTransaction(BlockRunner call) => call.Sql is { _mayWrite: true, _running: not { IsDynamic: true } }
        && call.Program.Routine is null or { IsProcedure: true, IsSecurityDefiner: false, SearchPath: null, Settings: [] };
}
