using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Execution;

/// <summary>Puts entries into a batch; with a <paramref name="naming"/> index, the keys of the rows that they name.</summary>
internal sealed class EntriesToBatch(ReadBatch batch, IndexLayout? naming, int countMax) : IScanResult
{
    /// <summary>Gets the keys of the entries themselves; null: nobody asks.</summary>
    public ByteList? EntryKeys { get; init; }

    public bool IsFull => batch.Count >= countMax;

    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        EntryKeys?.Add(key);
        if (naming is null)
            batch.Add(key, value);
        else
            naming.AddRowKey(key, value, batch);
    }
}
