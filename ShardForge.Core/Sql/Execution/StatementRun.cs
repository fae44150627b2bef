using ShardForge.Common;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>One execution of a plan: what its steps share, apart from the plan itself, which others run at the same time.</summary>
internal sealed class StatementRun : IAsyncDisposable
{
    private Dictionary<object, object>? _results;
    private TurnClock _turn = new(unwatchedSteps: 64);

    /// <summary>For what depends on nothing.</summary>
    public static StatementRun ForConstants { get; } =
        new() { Parameters = [], Context = EvaluationContext.Default, Store = null!, Width = 0 };

    /// <summary>For constants that are computed while a statement is planned: a long call gives up, and is left to the run.</summary>
    public static StatementRun ForPlanning { get; } =
        new() { Parameters = [], Context = EvaluationContext.Default, Store = null!, Width = 0, GivesUpLongCalls = true };

    /// <summary>For what depends on the session, and not on rows.</summary>
    public static StatementRun For(EvaluationContext context) =>
        new() { Parameters = [], Context = context, Store = null!, Width = 0, Cancellation = context.GetCancellation() };

    /// <summary>In the types that the plan has found for them.</summary>
    public required SqlValue[] Parameters { get; init; }

    /// <summary>It always carries the token of this run, because a cursor outlives the statement whose context it was given.</summary>
    public required EvaluationContext Context
    {
        get => field.GetCancellation() == Cancellation ? field : field = field.EndedBy(Cancellation);
        init;
    }

    /// <summary>The context that functions are given.</summary>
    public EvaluationContext CallContext => field ??= GivesUpLongCalls ? Context.EndedBy(new CancellationToken(canceled: true)) : Context;

    /// <summary>A function that takes long ends with an <see cref="OperationCanceledException"/>.</summary>
    public bool GivesUpLongCalls { get; init; }

    public required IRowStore Store { get; init; }

    public ISequences? Sequences { get; init; }

    /// <summary>Places of a row.</summary>
    public required int Width { get; init; }

    /// <summary>32 bits of the transaction's id, which rows keep.</summary>
    public uint TransactionId { get; set; }

    public CancellationToken Cancellation { get; init; }

    /// <summary>The statement calls a volatile function, which has to see each row's change before the next row is computed.</summary>
    public bool IsRowByRow { get; init; }

    /// <summary>The view of a statement that writes or locks.</summary>
    public Session.StoreView View => (Session.StoreView)Store;

    public Session.TransactionStore Transaction => View.Owner;

    /// <summary>Of EXPLAIN ANALYZE; null: nobody counts.</summary>
    public StatementProfile? Profile { get; set; }

    /// <summary>What its scans have read so far, in the units of <see cref="Plan.Costs.CostModel"/>.</summary>
    public double Work { get; set; }

    /// <summary>The source row that an insert is building or checking, so that COPY can name the line of an error.</summary>
    public SqlValue[]? InsertedRow { get; set; }

    public StatementMemory Memory
    {
        get => field ??= new StatementMemory(long.MaxValue);
        init;
    }

    /// <summary>The same statement over another view of the store.</summary>
    public StatementRun With(IRowStore store) => With(store, Context);

    public StatementRun With(EvaluationContext context) => With(Store, context);

    private StatementRun With(IRowStore store, EvaluationContext context) => new()
    {
        IsRowByRow = IsRowByRow,
        Parameters = Parameters,
        Context = context,
        Store = store,
        Sequences = Sequences,
        Width = Width,
        TransactionId = TransactionId,
        Cancellation = Cancellation,
        Memory = Memory,
        References = References,
        Profile = Profile,
    };

    /// <summary>Foreign keys; null: they have nothing to say about what the statement does.</summary>
    public ReferenceQueue? References { get; init; }

    /// <summary>Another statement that this one brings about.</summary>
    public StatementRun ForAnother(StatementPlan plan, SqlValue[] parameters) => new()
    {
        IsRowByRow = plan.CallsVolatileRoutine,
        Parameters = parameters,
        Context = Context,
        Store = View.ViewFor(plan),
        Sequences = Sequences,
        Width = plan.Width,
        TransactionId = TransactionId,
        Cancellation = Cancellation,
        Memory = Memory,
        References = References,
        Profile = Profile,
    };

    /// <summary>A statement in the body of a routine that this one calls. Its foreign keys are checked at its own end.</summary>
    public StatementRun ForRoutine(StatementPlan plan, SqlValue[] parameters, EvaluationContext context) => new()
    {
        IsRowByRow = plan.CallsVolatileRoutine,
        Parameters = parameters,
        Context = context,
        Store = (Store as Session.StoreView)?.ViewFor(plan) ?? Store,
        Sequences = Sequences,
        Width = plan.Width,
        TransactionId = TransactionId,
        Cancellation = Cancellation,
        Memory = Memory,
        References = References?.CreateInner(plan.Catalog),
    };

    /// <summary>What a step has computed once and uses again, as the rows of an inner query that depends on nothing outside.</summary>
    public T? FindResult<T>(object owner) where T : class => _results?.GetValueOrDefault(owner) as T;

    public void KeepResult(object owner, object result) => (_results ??= new(ReferenceEqualityComparer.Instance))[owner] = result;

    /// <summary>Gives the thread up every few milliseconds of work, so that a statement that never waits holds neither its
    /// caller nor the node.</summary>
    /// <remarks><paramref name="rows"/>: the work since the last call; by default that of starting an operator.</remarks>
    public PoolTurn YieldIfDue(int rows = 16)
    {
        Cancellation.ThrowIfCancellationRequested();
        return new PoolTurn(waits: _turn.IsOver(rows));
    }

    /// <summary>Ends what was begun and not read to its end.</summary>
    public ValueTask DisposeAsync() => _results is null ? default : EndAllAsync(_results);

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

/// <summary>Gives numbers that no rollback takes back.</summary>
internal interface ISequences
{
    bool IsInBatch { get; }

    /// <summary>Announces calls for the sequence with that oid, until <see cref="EndBatch"/>. See <see cref="SequenceBatch"/>.</summary>
    void Expect(uint sequence, long calls);

    void EndBatch();

    ValueTask<long> NextAsync(Catalog.Sequence sequence, CancellationToken cancellationToken);

    /// <summary>What the session got last of the sequence, or of any; null: any.</summary>
    long GetCurrent(Catalog.Sequence? sequence);
}
