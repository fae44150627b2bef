using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Converts the large values of one table's rows to chunks; see <see cref="LargeValue"/>. Safe for concurrent use.</summary>
internal sealed class LargeValueLayout(TableStorage storage)
{
    /// <summary>The prefix that the keys of all chunks share.</summary>
    public byte[] Prefix => field ??= CreatePrefix();

    /// <summary>Tells by its ordinal whether an index, a foreign key or a partition's bounds read a column.</summary>
    public Func<int, bool> IsIndexed => field ??= ordinal => Indexed[ordinal];

    /// <summary>Tells by its ordinal whether a column may be at either end of a foreign key.</summary>
    public Func<int, bool> IsKey => field ??= ordinal => Table.Columns[ordinal] is var column
        && (Table.ForeignKeys.Any(key => key.Columns.Contains(column.Id)) || Table.Indexes.Any(key => key.IsKey && key.DependsOn(column)));

    private Table Table => storage.Table;

    private bool[] Indexed => field ??= [.. Table.Columns.Select((column, ordinal) => IsKey(ordinal) || IsPartitionKey(column)
        || Table.Indexes.Any(index => storage.LayoutOf(index).DependsOn(ordinal)))];

    /// <summary>Whether an update that keeps its row's key and some columns must read a column for an index or a constraint.</summary>
    /// <remarks>An inverted or vector index does not look at a row whose indexed columns are untouched.</remarks>
    public bool IsIndexedInUpdate(int ordinal, Func<int, bool> keepsColumnId) => IsKey(ordinal) || IsPartitionKey(Table.Columns[ordinal])
        || Table.Indexes.Any(index => storage.LayoutOf(index).DependsOn(ordinal) && (storage.InvertedOf(index) is null || index.IsExclusion
            || Table.Columns.Where((_, other) => storage.LayoutOf(index).DependsOn(other)).Any(column => !keepsColumnId(column.Id))));

    private bool IsPartitionKey(Column column) => Table.Parent != 0 && Table.Catalog!.LineOf(Table).Skip(1).Any(
        parent => !column.IsHidden && parent.GetPartitionKey().DependsOn(parent.Columns[column.OrdinalIn(parent)]));

    /// <summary>Returns the chunks to delete and to write when the row under a key changes. A value that stays has none.</summary>
    /// <param name="key">The row's key.</param>
    /// <param name="old">The stored row before the change, or null.</param>
    /// <param name="row">The stored row after it, or null.</param>
    /// <param name="moved">The values that were moved out of that row.</param>
    public static IEnumerable<StoredEntry> ChangesOf(byte[] key, byte[]? old, byte[]? row, List<MovedValue> moved)
    {
        (LargeValue[] before, LargeValue[] after) = (RowEncoding.LargeValuesOf(old), RowEncoding.LargeValuesOf(row));
        foreach (LargeValue gone in before.Except(after))
        {
            for (int i = 0; i < gone.ChunkCount; i++)
                yield return new StoredEntry(gone.ChunkKeyOf(key, i), Value: null);
        }

        foreach (LargeValue added in after.Except(before))
        {
            ReadOnlyMemory<byte> bytes = moved.Find(each => each.Pointer == added).Bytes;
            Invariant.Require(bytes.Length == added.Length);
            for (int i = 0; i < added.ChunkCount; i++, bytes = bytes[Math.Min(bytes.Length, LargeValue.ChunkBytes)..])
                yield return new StoredEntry(added.ChunkKeyOf(key, i), bytes[..Math.Min(bytes.Length, LargeValue.ChunkBytes)].ToArray());
        }
    }

    /// <summary>Encodes a new row, and returns it with its chunks.</summary>
    public (StoredEntry Row, IEnumerable<StoredEntry> Chunks) EntriesOf(SqlValue[] row, uint transaction, LargeValueRule rule)
    {
        (byte[] key, MovedValues moved) = (storage.KeyOf(row), new(rule));
        byte[] value = storage.ValueOf(row, transaction, keyUpdates: 0, moved.For(key));
        return (new StoredEntry(key, value), RowEncoding.HasLargeValues(value) ? ChangesOf(key, old: null, value, moved) : []);
    }

    /// <summary>Returns an update's new row with the old pointers for the values that it keeps, so that they are not encoded.</summary>
    public SqlValue[] WithKeptPointers(ChangedRow row)
    {
        SqlValue[] stored = storage.Read(row.Key, row.Stored);
        return [.. row.New.Select((value, i) => UnreadValue.Is(stored[i]) && value.IsIdentical(row.Old[i]) ? stored[i] : value)];
    }

    public bool IsChunk(ReadOnlySpan<byte> key) => NamespaceKey.BytesOf(key).StartsWith(Prefix);

    /// <summary>Computes the key of a chunk's row, whichever slot the chunk's key ends with.</summary>
    public byte[] RowKeyOf(ReadOnlySpan<byte> chunkKey)
    {
        ReadOnlySpan<byte> columns = NamespaceKey.BytesOf(chunkKey)[Prefix.Length..], rest = columns;
        foreach (KeyColumn column in storage.KeyColumnsOf(Table.PrimaryKey))
            KeyEncoding.Skip(ref rest, column);
        return storage.KeyOfPrimary(columns[..^rest.Length]);
    }

    private byte[] CreatePrefix()
    {
        ArrayBufferWriter<byte> prefix = new(18);
        TableKey.AppendPrefix(prefix, Table.StorageId, LargeValue.IndexId);
        return prefix.WrittenSpan.ToArray();
    }
}
