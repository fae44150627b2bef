using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>
/// The row source of the INSERT that COPY FROM runs for each batch. Unlike other plan nodes it has state, so it serves a single run.
/// </summary>
internal sealed class CopiedRowsNode : PlanNode
{
    /// <summary>The rows of the next batch.</summary>
    public List<SqlValue[]> Rows { get; private set; } = [];

    public bool IsFull => Rows.Count >= BatchRowsMax;

    public override string Describe() => "Copy";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]>[] batch = [Rows];
        Rows = new List<SqlValue[]>(Rows.Count);
        return batch.ToAsyncEnumerable();
    }
}
