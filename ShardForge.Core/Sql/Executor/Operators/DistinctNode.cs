using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Aggregates;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>DISTINCT and DISTINCT ON: returns the first row for each key, in input order. NULLs are equal to each other.</summary>
/// <remarks>
/// Rows stream through a hash set until it is full. Later rows that are not in the set are sorted by key to remove duplicates, and then
/// sorted back into input order.
/// </remarks>
internal sealed class DistinctNode(PlanNode input, IReadOnlyList<BoundExpression> values) : PlanNode
{
    private readonly BoundExpression[] _values = [.. values];
    private readonly SqlType[] _types = [.. values.Select(static value => value.Type)];

    /// <summary>Whether the consumer is expected to read all rows, so that the first rows need not be returned early.</summary>
    public bool IsReadWhole { get; init; }

    public override IReadOnlyList<PlanNode> Inputs => [input];

    private GroupInput Source => field ??= new(input, values, []);

    public override IEnumerable<BoundExpression?> Reads => values;

    public override string Describe() => "Unique";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        IsReadWhole ? RunThroughAsync(CollectStage.Instance, run, seed) : DeduplicateAsync(input.ReadAsync(run, seed), run);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        stage.ApplyAsync(DeduplicateAsync(Source.ReadAsync(run, seed), run), run);

    private async IAsyncEnumerable<List<SqlValue[]>> DeduplicateAsync(IAsyncEnumerable<List<SqlValue[]>> source, StatementRun run)
    {
        KeyTable? seen = new(_values);
        using StatementMemory.Share memory = run.Memory.OpenForHashTable();
        SpilledGroups? overflow = null;
        long number = 0;
        try
        {
            await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
            {
                rows.RemoveAll(row => !IsNew(row));
                if (rows.Count > 0)
                    yield return rows;
            }

            if (overflow is null)
                yield break;
            seen = null;
            memory.Clear();
            foreach (List<SqlValue[]> rows in InBatches(ReadFirsts(overflow, run), run))
                yield return rows;
        }
        finally
        {
            overflow?.Dispose();
        }

        bool IsNew(SqlValue[] row)
        {
            if (seen.Find(row, run) is not null)
                return false;
            if (memory.IsFull)
            {
                (overflow ??= new SpilledGroups(run, _types)).Add(seen.Key, [SqlValue.From(number++), .. row]);
                return false;
            }

            seen.Add();
            memory.Add(seen.Key);
            return true;
        }
    }

    private static IEnumerable<SqlValue[]> ReadFirsts(SpilledGroups overflow, StatementRun run)
    {
        using ExternalSorter byArrival = new(run, [SortKey.OfSlot(SqlTypes.Int8, 0)]);
        foreach ((SqlValue[] row, bool isFirst) in overflow.Read())
        {
            if (isFirst)
                byArrival.Add(row);
        }

        foreach (SqlValue[] row in byArrival.Read())
            yield return row[1..];
    }
}
