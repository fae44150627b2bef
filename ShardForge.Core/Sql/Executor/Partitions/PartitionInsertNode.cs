using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Partitions;

/// <summary>
/// INSERT into a partitioned table. It computes the rows as <paramref name="whole"/>, the table's own operator, would, and routes them.
/// </summary>
internal sealed class PartitionInsertNode(InsertNode whole, RowRouting routing) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => whole.Inputs;

    public override IEnumerable<PlanNode> Subplans => whole.Subplans;

    public override string Describe() => whole.Describe();

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        IAsyncEnumerable<List<SqlValue[]>> source = whole.Source.ReadAsync(run, seed);
        source = run.IsRowByRow ? source : RowBuffer.ReadAllFirstAsync(source, run);
        return InsertLoop.RunAsync(whole, source, run, run.IsRowByRow ? 1 : BatchRowsMax, async (batch, _) =>
        {
            await RouteAsync(batch, run).ConfigureAwait(false);
            return await routing.InsertAsync(batch, run, seed).ConfigureAwait(false);
        });
    }

    private async ValueTask RouteAsync(List<SqlValue[]> rows, StatementRun run)
    {
        using SequenceBatch numbers = new(run, whole.NextValues, rows.Count);
        SqlValue[] values = new SqlValue[whole.Values.Length];
        foreach (SqlValue[] shown in rows)
        {
            run.InsertedRow = shown;
            for (int i = 0; i < routing.Slots.Length; i++)
            {
                values[i] = whole.Values[i]?.Evaluate(shown, run) ?? Casts.ToInteger(
                    await run.Sequences!.NextAsync(whole.Sequences[i]!, run.Cancellation).ConfigureAwait(false),
                        whole.Table.Columns[i].Type);
            }

            routing.Route(values, shown, run);
        }
    }
}
