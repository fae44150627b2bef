using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>An identity or serial column of a primary key, whose numbers come from the <see cref="NumberPool"/> of each node.</summary>
/// <param name="Table">A table with <see cref="Table.IsByParent"/>.</param>
/// <param name="Ordinal">The column.</param>
/// <param name="Sequence">Its sequence.</param>
/// <param name="Parent">The index beside whose entry a row is to lie, or null if any number will do.</param>
internal sealed record PooledKey(Table Table, int Ordinal, Sequence Sequence, IndexLayout? Parent)
{
    // A shorter sequence would lose too much of its range to the pools of nodes that stop.
    private const long NumbersMin = 1 << 24;

    public bool IsWide => Table.Columns[Ordinal].Type == SqlTypes.Int8 && CountOf(Sequence) > uint.MaxValue;

    /// <summary>Finds the column, given the sequence from which each column is to be filled. Returns null if there is none.</summary>
    public static PooledKey? Of(Table table, Func<int, Sequence?> drawnFor)
    {
        int[] key = table.IsByParent && !table.IsPartitioned ? table.Storage.LayoutOf(table.PrimaryKey).Ordinals : [];
        foreach (int ordinal in key)
        {
            if (drawnFor(ordinal) is { IsCycle: false } sequence && CountOf(sequence) >= NumbersMin
                && (table.Columns[ordinal].Type == SqlTypes.Int4 || table.Columns[ordinal].Type == SqlTypes.Int8))
            {
                return new(table, ordinal, sequence,
                    key.Length == 1 && table.FindParentIndex() is { } index ? table.Storage.LayoutOf(index) : null);
            }
        }

        return null;
    }

    private static Int128 CountOf(Sequence sequence) => ((Int128)sequence.Max - sequence.Min) / Int128.Abs(sequence.Increment);
}
