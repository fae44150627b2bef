using ShardForge.Mvcc;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Rows.Tables;

namespace ShardForge.Sql.Executor;

/// <summary>
/// Collects scanned entries in a read batch. If <paramref name="naming"/> gives a secondary index, collects the keys of the rows that its
/// entries point to instead.
/// </summary>
internal sealed class EntriesToBatch(ReadBatch batch, IndexLayout? naming, int countMax) : IScanResult
{
    public bool IsFull => batch.Count >= countMax;

    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (naming is null)
            batch.Add(key, value);
        else
            naming.AddRowKey(key, value, batch);
    }
}
