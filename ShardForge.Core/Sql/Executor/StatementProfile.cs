using System.Diagnostics;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>The measurements of EXPLAIN ANALYZE: the rows that each operator returned, and its time including its inputs.</summary>
internal sealed class StatementProfile
{
    private readonly Dictionary<PlanNode, Step> _steps = new(ReferenceEqualityComparer.Instance);

    /// <summary>One operator's measurements. <see cref="FirstTicks"/> is the time to the first row, summed over all loops.</summary>
    internal sealed class Step
    {
        public long Loops { get; set; }

        public long Rows { get; set; }

        public long FirstTicks { get; set; }

        public long Ticks { get; set; }

        public double RowsPerLoop => Loops == 0 ? 0 : (double)Rows / Loops;
    }

    /// <summary>The bytes that all operators wrote to temporary files.</summary>
    public long SpilledBytes { get; private set; }

    public void AddSpilled(long bytes) => SpilledBytes += bytes;

    /// <summary>Returns an operator's measurements, or null if it never ran.</summary>
    public Step? Find(PlanNode node) => _steps.GetValueOrDefault(node);

    private Step Get(PlanNode node)
    {
        if (!_steps.TryGetValue(node, out Step? step))
            _steps.Add(node, step = new Step());
        return step;
    }

    /// <summary>Records an operator that was run for many outer rows in one batch.</summary>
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
