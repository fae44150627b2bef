using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>A plan operator. Operators are immutable, because plans are cached and executed concurrently.</summary>
/// <remarks>
/// An operator gets a seed row, whose slots hold the values of outer queries and joins. It returns copies of that row with its own slots
/// filled in. Rows come in batches, and the first batches are small, so that a consumer that needs one row waits for only one. The consumer
/// owns each batch that it receives.
/// </remarks>
internal abstract class PlanNode
{
    /// <summary>The maximum number of rows in a batch.</summary>
    public const int BatchRowsMax = 1_024;

    /// <summary>The size in bytes at which a batch of large rows ends early.</summary>
    public const int BatchBytesMax = 1024 * 1024;

    private const int LevelsPerStack = 48;

    private bool? _beginsStack;

    public abstract IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed);

    /// <summary>Runs the operator on behalf of its consumer, with stack protection and EXPLAIN ANALYZE measurement.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadAsync(StatementRun run, SqlValue[] seed)
    {
        StackGuard.Check();
        Invariant.Check(seed.Length >= run.Width);
        IAsyncEnumerable<List<SqlValue[]>> rows = BeginsStack ? OnEmptyStackAsync(run, seed) : RunAsync(run, seed);
        return run.Profile is { } profile ? profile.MeasureAsync(this, rows) : rows;
    }

    /// <summary>Adds the row of a unique lookup in memory, if there is one. Returns false if the operator has to be read.</summary>
    public virtual bool TryAddRow(StatementRun run, SqlValue[] seed, List<SqlValue[]> rows) => false;

    /// <summary>Returns whether this operator or one below it may compute something that is not immutable.</summary>
    public bool MayReadSettings() => AndAllBelow().Any(static node => node.Reads?.Concat(node.Assignments.Select(static each => each.Value))
        .All(static value => value is null || VolatilityCheck.IsImmutable(value)) != true);

    /// <summary>Reads the rows that values are computed from, one at a time if they <see cref="StatementRun.FollowsSettings"/>.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadForAsync(IReadOnlyList<BoundExpression> values, StatementRun run, SqlValue[] seed) =>
        run.FollowsSettings(values)
            ? ReadAsync(run, seed).SelectMany(static rows => rows.Select(static List<SqlValue[]> (row) => [row])) : ReadAsync(run, seed);

    /// <summary>The planner's estimate for one execution, or null if it made none.</summary>
    public (double Rows, double Cost)? Estimate { get; private set; }

    public PlanNode Expect(double rows, double cost)
    {
        Estimate ??= (rows, cost);
        return this;
    }

    /// <summary>Returns the operator's line in EXPLAIN, without its inputs.</summary>
    public abstract string Describe();

    /// <summary>Returns the same facts as <see cref="Describe"/>, under the keys of EXPLAIN (FORMAT JSON).</summary>
    public virtual IEnumerable<(string Key, string? Value)> DescribeParts() => [("Node Type", Describe())];

    protected static IEnumerable<(string Key, string? Value)> DescribeChange(string operation, string relation) =>
        [("Node Type", "ModifyTable"), ("Operation", operation), ("Relation Name", relation)];

    /// <summary>
    /// Whether the operator has to run for one outer row at a time, because a call may depend on the side effects of earlier calls, as with
    /// <c>pg_advisory_lock</c>.
    /// </summary>
    public virtual bool RunsRowByRow => false;

    public virtual IReadOnlyList<PlanNode> Inputs => [];

    /// <summary>The plans that this operator runs for the rows of its input, such as the actions of MERGE. EXPLAIN omits them.</summary>
    public virtual IEnumerable<PlanNode> Subplans => [];

    /// <summary>Returns this operator and all its descendants. A shared operator is returned once.</summary>
    public IEnumerable<PlanNode> AndAllBelow()
    {
        HashSet<PlanNode> seen = [this];
        for (Stack<PlanNode> open = new(seen); open.TryPop(out PlanNode? node);)
        {
            yield return node;
            foreach (PlanNode input in node.Inputs.Where(seen.Add))
                open.Push(input);
        }
    }

    /// <summary>
    /// All expressions that the operator evaluates, except <see cref="Assignments"/>. Null means that it may read any slot.
    /// </summary>
    public virtual IEnumerable<BoundExpression?>? Reads => null;

    /// <summary>
    /// Like <see cref="Reads"/>, but only for the values that scans have produced. An operator that writes or locks can tell that much,
    /// because it decodes the rows of its own table itself.
    /// </summary>
    public virtual IEnumerable<BoundExpression?>? ReadsOfInput => Reads;

    /// <summary>The values that the operator stores in slots. Each is needed only if its slot is read.</summary>
    public virtual IEnumerable<(int Slot, BoundExpression Value)> Assignments => [];

    /// <summary>
    /// The slots that the operator fills besides its <see cref="Assignments"/>, each with its type. A slot whose type is not fixed is
    /// reported with the type <c>unknown</c>.
    /// </summary>
    public virtual IEnumerable<(int Slot, SqlType Type)> Outputs => [];

    /// <summary>The aggregate calls that the operator computes.</summary>
    public virtual IReadOnlyList<AggregateCall> Aggregates => [];

    /// <summary>The order that the operator itself gives to its rows, or an empty list if it has no order of its own.</summary>
    public virtual IReadOnlyList<SortKey> Order => [];

    /// <summary>The inputs whose order the operator relies on, each with that order.</summary>
    public virtual IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => [];

    public static IEnumerable<(int Slot, SqlType Type)> OutputsOf(ScopeTable table) =>
        table.Columns.Where(static column => column.FilledSlot >= 0).Select(static column => (column.FilledSlot, column.Type));

    /// <summary>Reads all rows into a list, and charges them to <paramref name="memory"/>.</summary>
    public async ValueTask<List<SqlValue[]>> ReadAllAsync(StatementRun run, SqlValue[] seed, StatementMemory.Share memory)
    {
        List<SqlValue[]> all = [];
        await foreach (List<SqlValue[]> rows in ReadAsync(run, seed).ConfigureAwait(false))
        {
            memory.AddAll(rows);
            all.AddRange(rows);
        }

        return all;
    }

    /// <summary>Reads the rows for a consumer that needs no order other than one that the statement specifies.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadInAnyOrderAsync(StatementRun run, SqlValue[] seed) =>
        ReadThroughAsync(CollectStage.Instance, run, seed);

    /// <summary>
    /// Reads the rows through a pipeline stage. Operators push the stage down towards storage where they can, so that only the rows that
    /// pass it are materialized. Under EXPLAIN ANALYZE each operator produces its own rows instead.
    /// </summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed)
    {
        StackGuard.Check();
        return BeginsStack ? stage.ApplyAsync(ReadAsync(run, seed), run) : run.Profile is { } profile
            ? stage.ApplyAsync(profile.MeasureAsync(this, RunThroughAsync(CollectStage.Instance, run, seed)), run)
            : RunThroughAsync(stage, run, seed);
    }

    protected virtual IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        stage.ApplyAsync(RunAsync(run, seed), run);

    /// <summary>The number of operators on the longest path down to a leaf.</summary>
    public int Height => field > 0 ? field
        : field = 1 + StackGuard.Descend(Inputs).Select(static input => input.Height).DefaultIfEmpty().Max();

    /// <summary>
    /// Whether the operator starts on an empty stack. Every path from the root to a leaf has such an operator at least every
    /// <see cref="LevelsPerStack"/> levels.
    /// </summary>
    private bool BeginsStack => Height >= LevelsPerStack
        && (_beginsStack ??= Inputs.Any(input => input.Height / LevelsPerStack < Height / LevelsPerStack));

    /// <summary>
    /// Runs an operator on an empty stack. Nested enumerators recurse when they fetch a batch, when an awaited input resumes its consumers,
    /// and when they are disposed. No stack check covers that, so this enumerator goes through the thread pool in both directions.
    /// </summary>
    private async IAsyncEnumerable<List<SqlValue[]>> OnEmptyStackAsync(StatementRun run, SqlValue[] seed)
    {
        await EmptyStack();
        IAsyncEnumerator<List<SqlValue[]>> batches = RunAsync(run, seed).GetAsyncEnumerator(CancellationToken.None);
        try
        {
            while (await MoveNextAsync(batches).ConfigureAwait(false))
            {
                await EmptyStack();
                yield return batches.Current;
                await EmptyStack();
                run.Cancellation.ThrowIfCancellationRequested();
            }
        }
        finally
        {
            await EmptyStack();
            await batches.DisposeAsync().ConfigureAwait(false);
            await EmptyStack();
        }

        // The caller of a function that is computed in place would block its thread, so such a plan stays on the stack.
        ConfiguredTaskAwaitable EmptyStack() => Task.CompletedTask.ConfigureAwait(
            run.Context.Frame?.IsSynchronous == true ? ConfigureAwaitOptions.None : ConfigureAwaitOptions.ForceYielding);
    }

    [SuppressMessage("Usage", "CA2200", Justification = "Each level copies the stack trace, which takes quadratic time unless it is cut.")]
    [SuppressMessage("Usage", "MA0027", Justification = "The same.")]
    private static async ValueTask<bool> MoveNextAsync(IAsyncEnumerator<List<SqlValue[]>> batches)
    {
        try
        {
            StackGuard.Check();
            return await batches.MoveNextAsync().ConfigureAwait(false);
        }
        catch (Exception error) when (error is SqlException or OperationCanceledException)
        {
            throw error;
        }
    }

    public static IEnumerable<List<SqlValue[]>> InBatches(IEnumerable<SqlValue[]> rows, StatementRun run)
    {
        List<SqlValue[]> batch = [];
        using StatementBuffers buffers = new(run.Memory);
        long bytes = 0, bytesMax = run.Memory.BatchBytes;
        foreach (SqlValue[] row in rows)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            batch.Add(row);
            bytes += StatementMemory.SizeOf(row);
            if (batch.Count < BatchRowsMax && bytes < bytesMax)
                continue;
            buffers.Hold(needed: 1, wanted: 1, bytes);
            yield return batch;
            (batch, bytes, bytesMax) = ([], 0, run.Memory.BatchBytes);
        }

        if (batch.Count > 0)
            yield return batch;
    }

    protected static SqlValue[] Copy(SqlValue[] row) => row.AsSpan().ToArray();
}
