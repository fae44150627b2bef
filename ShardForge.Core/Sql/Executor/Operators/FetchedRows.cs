using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>The stored rows that a key lookup join has fetched, by key. A box is empty if there is no such row.</summary>
internal sealed class FetchedRows() : Dictionary<byte[], StrongBox<byte[]?>>(ByteOrder.Instance)
{
    private const int RowsMax = 65_536, BytesMax = 16 * 1024 * 1024;

    /// <summary>The total size of the rows.</summary>
    public long Bytes { get; set; }

    public void ClearIfFull(StatementRun run)
    {
        if (Count <= RowsMax && (Bytes <= PlanNode.BatchBytesMax || Bytes <= Math.Min(BytesMax, run.Memory.WorkBytes)))
            return;
        Clear();
        Bytes = 0;
    }
}
