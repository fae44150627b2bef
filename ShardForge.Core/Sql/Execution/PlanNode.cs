using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>A step of a plan. Immutable: a plan is kept, and run by many at once.</summary>
/// <remarks>A step is given a row, which has the parts of the steps around it, and gives rows that are copies of it with its own parts
/// filled in. They come in batches, the first
/// ones small, so that a reader that wants one row waits for one. A batch belongs to whoever gets it.</remarks>
internal abstract class PlanNode
{
    /// <summary>Rows in one batch.</summary>
    public const int BatchRowsMax = 1_024;

    /// <summary>Ends a batch of large rows early.</summary>
    public const int BatchBytesMax = 1024 * 1024;

    private const int LevelsPerStack = 48;

    private bool? _beginsStack;

    public abstract IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed);

    /// <summary>The same for who uses the step: counted where somebody wants to know.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadAsync(StatementRun run, SqlValue[] seed)
    {
        StackGuard.Check();
        IAsyncEnumerable<List<SqlValue[]>> rows = BeginsStack ? OnEmptyStackAsync(() => RunAsync(run, seed), run) : RunAsync(run, seed);
        return run.Profile is { } profile ? profile.MeasureAsync(this, rows) : rows;
    }

    /// <summary>What the planner expects of one run; null: it has not said.</summary>
    public (double Rows, double Cost)? Estimate { get; private set; }

    public PlanNode Expect(double rows, double cost)
    {
        Estimate ??= (rows, cost);
        return this;
    }

    /// <summary>What EXPLAIN shows, without the steps below.</summary>
    public abstract string Describe();

    public virtual IReadOnlyList<PlanNode> Inputs => [];

    /// <summary>Each once, although several may share one.</summary>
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

    /// <summary>All that it computes of rows, apart from <see cref="Assignments"/>; null: it may look at any place.</summary>
    public virtual IEnumerable<BoundExpression?>? Reads => null;

    /// <summary>Values that matter only if their places are read.</summary>
    public virtual IEnumerable<(int Slot, BoundExpression Value)> Assignments => [];

    /// <summary><paramref name="memory"/>: of whoever keeps the rows.</summary>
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

    /// <summary>Its rows for somebody who relies on no order but one that the statement has asked for.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadInAnyOrderAsync(StatementRun run, SqlValue[] seed) =>
        ReadThroughAsync(CollectStage.Instance, run, seed);

    /// <summary>What a stage makes of these rows. Steps take it down to where the rows are stored if they can, so that rows are made only
    /// of what comes through. EXPLAIN ANALYZE has each step give its own rows.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ReadThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed)
    {
        StackGuard.Check();
        return BeginsStack ? stage.ApplyAsync(ReadAsync(run, seed), run) : run.Profile is { } profile
            ? stage.ApplyAsync(profile.MeasureAsync(this, RunThroughAsync(CollectStage.Instance, run, seed)), run)
            : RunThroughAsync(stage, run, seed);
    }

    protected virtual IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        stage.ApplyAsync(RunAsync(run, seed), run);

    /// <summary>The number of steps on the longest path down to a leaf.</summary>
    public int Height => field > 0 ? field
        : field = 1 + StackGuard.Descend(Inputs).Select(static input => input.Height).DefaultIfEmpty().Max();

    /// <summary>Every path from the root to a leaf meets such a step at least once in <see cref="LevelsPerStack"/> levels.</summary>
    private bool BeginsStack => Height >= LevelsPerStack
        && (_beginsStack ??= Inputs.Any(input => input.Height / LevelsPerStack < Height / LevelsPerStack));

    /// <summary>Nested enumerators recurse when they are asked for a batch, when a waiting one resumes those above it, and when they are
    /// disposed. No stack check sees that, so this enumerator goes through the thread pool in both directions.</summary>
    private static async IAsyncEnumerable<List<SqlValue[]>> OnEmptyStackAsync(
        Func<IAsyncEnumerable<List<SqlValue[]>>> start, StatementRun run)
    {
        await EmptyStack();
        IAsyncEnumerator<List<SqlValue[]>> batches = start().GetAsyncEnumerator(CancellationToken.None);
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

        static ConfiguredTaskAwaitable EmptyStack() => Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
    }

    [SuppressMessage("Usage", "CA2200", Justification = "Each level copies the stack trace, which takes quadratic time unless it is cut.")]
    [SuppressMessage("Usage", "MA0027", Justification = "The same.")]
    private static async ValueTask<bool> MoveNextAsync(IAsyncEnumerator<List<SqlValue[]>> batches)
    {
        try
        {
            return await batches.MoveNextAsync().ConfigureAwait(false);
        }
        catch (Exception error) when (error is SqlException or OperationCanceledException)
        {
            throw error;
        }
    }

    protected static IEnumerable<List<SqlValue[]>> InBatches(IEnumerable<SqlValue[]> rows, StatementRun run)
    {
        List<SqlValue[]> batch = [];
        long bytes = 0;
        foreach (SqlValue[] row in rows)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            batch.Add(row);
            bytes += StatementMemory.SizeOf(row);
            if (batch.Count < BatchRowsMax && bytes < BatchBytesMax)
                continue;
            yield return batch;
            (batch, bytes) = ([], 0);
        }

        if (batch.Count > 0)
            yield return batch;
    }

    protected static SqlValue[] Copy(SqlValue[] row) => row.AsSpan().ToArray();
}
