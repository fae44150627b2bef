using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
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

    public Column Column => Table.Columns[Ordinal];

    public bool IsWide => Column.Type == SqlTypes.Int8 && CountOf(Sequence) > uint.MaxValue;

    /// <summary>Finds a table's column, or returns null if it has none.</summary>
    /// <remarks>
    /// A table without a foreign key at either end has nothing to lie beside, and may be an outbox whose reader asks for
    /// <c>id &gt; last</c>. A partition gets its numbers as its partitioned table does, which has no pool.
    /// </remarks>
    public static PooledKey? Of(CatalogImage catalog, Table table)
    {
        if (table is not { IsByParent: true, IsPartitioned: false, Parent: 0 }
            || (table.ForeignKeys.Count == 0 && !catalog.IsReferenced(table.Id)))
            return null;
        int[] key = table.Storage.LayoutOf(table.PrimaryKey).Ordinals;
        foreach (int ordinal in key)
        {
            if (table.Columns[ordinal].SequenceId is { } id && catalog.GetSequence(id) is { IsCycle: false } sequence
                && CountOf(sequence) >= NumbersMin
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

/// <summary>The key of one new row, which needs a number from a pool.</summary>
/// <param name="Column">The key's column.</param>
/// <param name="Row">The row's other columns, or null if the key is computed before them.</param>
/// <param name="Store">The row's transaction.</param>
internal readonly record struct NewKey(PooledKey Column, SqlValue[]? Row, TransactionStore Store);
