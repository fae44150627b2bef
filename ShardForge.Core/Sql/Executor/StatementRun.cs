using ShardForge.Common;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>
/// The state of one execution of a plan, shared by its operators. The plan itself has no such state, because it is executed concurrently.
/// </summary>
internal sealed class StatementRun : EvaluationRun, IWriteRun, IAsyncDisposable
{
    private Dictionary<object, object>? _results;
    private TimeSlice _turn = new(unwatchedSteps: 64);

    /// <summary>Creates an execution state for expressions that depend on the session but read no tables.</summary>
    public static StatementRun For(EvaluationContext context) =>
        new() { Parameters = [], Context = context, Store = null!, Width = 0, Cancellation = context.GetCancellation() };

    public required IRowStore Store { get; init; }

    public SessionSequences? Sequences { get; init; }

    /// <summary>The statement's plan, or null for work without one.</summary>
    public IStatementAccess? Access { get; init; }

    /// <summary>The number of slots in a row.</summary>
    public required int Width { get; init; }

    /// <summary>The fast paths that the planner has chosen for the statement.</summary>
    public FastPaths FastPaths { get; init; }

    /// <summary>The 32 bits of the transaction id that rows store as <c>xmin</c>.</summary>
    public uint TransactionId { get; set; }

    /// <summary>
    /// Whether the statement calls a volatile function, which must see each row's change before the next row is computed.
    /// </summary>
    public bool IsRowByRow { get; init; }

    /// <summary>Whether the values may read a setting that the consumer of one row changes for the next.</summary>
    public bool FollowsSettings(IReadOnlyList<BoundExpression> values) =>
        Access is IRunnablePlan { ChangesSettings: true } && !values.All(VolatilityCheck.IsImmutable);

    /// <summary>The store as a transaction's view. Valid only in a statement that writes or locks.</summary>
    public StoreView View => (StoreView)Store;

    public TransactionStore Transaction => View.Owner;

    public LargeValueReader LargeValues => new(Store, Cancellation);

    /// <summary>Whether a scan has left a row to <see cref="LargeValueRows"/>. Until then, no batch has to be searched for one.</summary>
    public bool HasMetLargeValues { get; set; }

    /// <summary>Collects measurements for EXPLAIN ANALYZE. Null in a normal execution.</summary>
    public StatementProfile? Profile { get; set; }

    /// <summary>The work that scans have done so far, in the units of <see cref="CostModel"/>.</summary>
    public double Work { get; set; }

    /// <summary>The source row that an insert is building or checking, so that COPY can name the line of an error.</summary>
    public SqlValue[]? InsertedRow { get; set; }

    public StatementMemory Memory
    {
        get => field ??= new StatementMemory(long.MaxValue);
        init;
    }

    /// <summary>Returns a copy that reads through another view of the store.</summary>
    public StatementRun With(IRowStore store) => Copy(store, Context, Cancellation);

    public StatementRun With(EvaluationContext context) => Copy(Store, context, Cancellation);

    /// <summary>Returns a copy that follows the cancellation token of a PL/pgSQL block.</summary>
    public StatementRun ForBlock(EvaluationContext context, CancellationToken cancellation) => Copy(Store, context, cancellation);

    private StatementRun Copy(IRowStore store, EvaluationContext context, CancellationToken cancellation) => new()
    {
        Access = Access,
        IsRowByRow = IsRowByRow,
        Parameters = Parameters,
        Context = context,
        Store = store,
        Sequences = Sequences,
        Width = Width,
        FastPaths = FastPaths,
        TransactionId = TransactionId,
        Cancellation = cancellation,
        Memory = Memory,
        References = References,
        SharesReferences = true,
        Profile = Profile,
    };

    /// <summary>The queue of foreign key checks, or null if the statement needs none.</summary>
    public ForeignKeyQueue? References { get; init; }

    /// <summary>While an AFTER trigger fires: the batch that its inserts may stay in when it returns, or null.</summary>
    public InsertBatch? TriggerInserts { get; set; }

    /// <summary>The frames of finished PL/pgSQL calls, which later calls from this run reuse. The interpreter knows the type.</summary>
    public object? IdleFrames { get; set; }

    /// <summary>Whether <see cref="References"/> belongs to another run, which outlasts this one.</summary>
    private bool SharesReferences { get; init; }

    IRowObserver? IWriteRun.Observer => References;

    public IExecutorSession Session => Context.Server!.SessionAs<IExecutorSession>();

    /// <summary>Whose <see cref="LongWork"/> the statement is, if it runs long.</summary>
    public long Owner => (Context.Server?.Session as IRowsSession)?.Engine.Database.Number ?? LongWork.Background;

    /// <summary>Where the statement's scans and rows are counted, or null outside a session.</summary>
    public UsageTally? Tally => field ??= (Context.Server?.Session as IRowsSession)?.Tally;

    /// <summary>
    /// Creates the state for a statement that this statement triggers, such as a referential action. Both share one foreign key queue.
    /// </summary>
    public StatementRun ForAnother(IRunnablePlan plan, SqlValue[] parameters) => new()
    {
        Access = plan,
        IsRowByRow = plan.CallsVolatileRoutine,
        Parameters = parameters,
        Context = Context,
        Store = View.ViewFor(plan),
        Sequences = Sequences,
        Width = plan.Width,
        FastPaths = plan.FastPaths,
        TransactionId = TransactionId,
        Cancellation = Cancellation,
        Memory = Memory,
        References = References,
        SharesReferences = true,
        Profile = Profile,
    };

    /// <summary>
    /// Creates the state for a statement in the body of a called routine. That statement's foreign keys are checked at its own end.
    /// </summary>
    public StatementRun ForRoutine(IRunnablePlan plan, SqlValue[] parameters, EvaluationContext context)
    {
        (Store as StoreView)?.NoteRead(plan);
        return new()
        {
            Access = plan,
            IsRowByRow = plan.CallsVolatileRoutine,
            Parameters = parameters,
            Context = context,
            Store = (Store as StoreView)?.ViewFor(plan) ?? Store,
            Sequences = Sequences,
            Width = plan.Width,
            FastPaths = plan.FastPaths,
            TransactionId = TransactionId,
            Cancellation = Cancellation,
            Memory = Memory,
            References = References?.CreateInner(plan.Catalog),
        };
    }

    /// <summary>
    /// Returns state that an operator cached for this execution, such as the result of an uncorrelated subquery, or null.
    /// </summary>
    public T? FindResult<T>(object owner) where T : class => _results?.GetValueOrDefault(owner) as T;

    public void KeepResult(object owner, object result) => (_results ??= new(ReferenceEqualityComparer.Instance))[owner] = result;

    /// <summary>
    /// Yields the thread after every few milliseconds of work, so that a statement that never waits blocks neither its caller nor the node.
    /// </summary>
    /// <remarks><paramref name="rows"/> is the work done since the last call. The default is the cost of starting an operator.</remarks>
    public ThreadPoolYield YieldIfDue(int rows = 16)
    {
        Cancellation.ThrowIfCancellationRequested();
        return _turn.IsOver(rows) && Context.Frame?.IsSynchronous != true ? _turn.Yield(Owner) : default;
    }

    /// <summary>Disposes the cached state, including inputs that were not read to their end.</summary>
    public ValueTask DisposeAsync()
    {
        if (!SharesReferences)
            References?.Discard();
        return _results is null ? default : EndAllAsync(_results);
    }

    private static async ValueTask EndAllAsync(Dictionary<object, object> results)
    {
        foreach (object result in results.Values)
        {
            if (result is IAsyncDisposable open)
                await open.DisposeAsync().ConfigureAwait(false);
            else
                (result as IDisposable)?.Dispose();
        }

        results.Clear();
    }
}
