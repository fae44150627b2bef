using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>A row has got new values in a deferrable unique constraint.</summary>
internal readonly record struct KeyEvent(Table Table, TableIndex Index, SqlValue[] Row);

/// <summary>Checks deferrable unique constraints, whose indexes can hold a value twice.</summary>
/// <remarks>The check counts the entries of a value, and the commit validates that range: of two transactions that bring the same
/// value, the second sees the first or meets a conflict.</remarks>
internal static class DeferredKeys
{
    public static async ValueTask CheckAsync(KeyEvent each, StatementRun run)
    {
        IndexLayout layout = each.Table.Storage.LayoutOf(each.Index);
        if (IsExempt(layout, each.Row))
            return;
        byte[] columns = layout.ColumnsOf(each.Row);
        PlacedRange range = new(NamespaceKey.Prefix(KeyNamespace.Tables, [.. layout.Prefix, .. columns]),
            layout.SlotsOf(columns, layout.Columns.Length));
        run.Store.KeepUnchanged(range);
        if (await run.Store.ScanAsync(range, new ScanOptions { Limit = 2 }, run.Cancellation).CountAsync(run.Cancellation)
            .ConfigureAwait(false) > 1)
            throw DuplicateKey.OfNewRow(each.Table, each.Index, each.Row, run.Context);
    }

    /// <summary>Of an index that was just filled.</summary>
    public static async ValueTask CheckAllAsync(
        Table table, TableIndex index, RowSnapshot snapshot, EvaluationContext evaluation, CancellationToken cancellationToken)
    {
        IndexLayout layout = table.Storage.LayoutOf(index);
        int[] places = [.. Enumerable.Range(0, table.Columns.Count)];
        SqlValue[] row = new SqlValue[places.Length];
        byte[] last = [];
        await foreach ((byte[] key, byte[] value) in snapshot.ScanAsync(RowSnapshot.RangeOf(layout.Prefix), cancellationToken)
            .ConfigureAwait(false))
        {
            layout.Read(key, value, places, row);
            byte[] columns = layout.ColumnsOf(row);
            if (columns.AsSpan().SequenceEqual(last) && !IsExempt(layout, row))
                throw DuplicateKey.OfNewIndex(table, index, row, evaluation);
            last = columns;
        }
    }

    private static bool IsExempt(IndexLayout layout, SqlValue[] row) =>
        !layout.Index.IsNullsNotDistinct && Array.Exists(layout.Ordinals, ordinal => row[ordinal].IsNull);
}
