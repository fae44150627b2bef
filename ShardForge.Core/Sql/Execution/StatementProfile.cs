using System.Diagnostics;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>What each step of one execution has given, and how long it took, with the steps below it: EXPLAIN ANALYZE.</summary>
internal sealed class StatementProfile
{
    private readonly Dictionary<PlanNode, Step> _steps = new(ReferenceEqualityComparer.Instance);

    /// <remarks><see cref="FirstTicks"/>: until the first row came, over all loops.</remarks>
    internal sealed class Step
    {
        public long Loops { get; set; }

        public long Rows { get; set; }

        public long FirstTicks { get; set; }

        public long Ticks { get; set; }

        public double RowsPerLoop => Loops == 0 ? 0 : (double)Rows / Loops;
    }

    /// <summary>Written to temporary files by all steps.</summary>
    public long SpilledBytes { get; private set; }

    public void AddSpilled(long bytes) => SpilledBytes += bytes;

    /// <returns>Null: the step did not run.</returns>
    public Step? Find(PlanNode node) => _steps.GetValueOrDefault(node);

    private Step Get(PlanNode node)
    {
        if (!_steps.TryGetValue(node, out Step? step))
            _steps.Add(node, step = new Step());
        return step;
    }

    /// <summary>Of a step that was run for many rows at once.</summary>
    public void Add(PlanNode node, int loops, int rows)
    {
        Step step = Get(node);
        step.Loops += loops;
        step.Rows += rows;
    }

    public async IAsyncEnumerable<List<SqlValue[]>> MeasureAsync(PlanNode node, IAsyncEnumerable<List<SqlValue[]>> batches)
    {
        Step step = Get(node);
        step.Loops++;
        bool isFirst = true;
        IAsyncEnumerator<List<SqlValue[]>> rows = batches.GetAsyncEnumerator();
        try
        {
            while (true)
            {
                long begun = Stopwatch.GetTimestamp();
                bool hasMore = await rows.MoveNextAsync().ConfigureAwait(false);
                long ticks = Stopwatch.GetTimestamp() - begun;
                step.Ticks += ticks;
                if (isFirst)
                    step.FirstTicks += ticks;
                isFirst = false;
                if (!hasMore)
                    yield break;
                step.Rows += rows.Current.Count;
                yield return rows.Current;
            }
        }
        finally
        {
            await rows.DisposeAsync().ConfigureAwait(false);
        }
    }
}
