using System.Runtime.ExceptionServices;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>Sorts in memory, and can be cancelled while it does.</summary>
internal static class RowSorter
{
    /// <summary>Rows with equal keys keep their order.</summary>
    public static List<SqlValue[]> Sort(List<SqlValue[]> rows, IReadOnlyList<SortKey> keys, StatementRun run)
    {
        if (rows.Count < 2)
            return rows;
        SortedRow[] sorted = new SortedRow[rows.Count];
        for (int i = 0; i < sorted.Length; i++)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            SqlValue[] values = new SqlValue[keys.Count];
            for (int k = 0; k < values.Length; k++)
                values[k] = keys[k].Value.Evaluate(rows[i], run);
            sorted[i] = new SortedRow(rows[i], values, i);
        }

        Sort<SortedRow>(sorted, (left, right) =>
        {
            int order = 0;
            for (int k = 0; order == 0 && k < keys.Count; k++)
                order = keys[k].Compare(left.Keys[k], right.Keys[k]);
            return order != 0 ? order : left.Place.CompareTo(right.Place);
        }, run.Cancellation);
        return [.. sorted.Select(static each => each.Row)];
    }

    /// <summary>Input that is in order already costs one pass.</summary>
    public static void Sort<T>(Span<T> items, Comparison<T> compare, CancellationToken cancellationToken)
    {
        int ordered = 1;
        while (ordered < items.Length && compare(items[ordered - 1], items[ordered]) <= 0)
            ordered++;
        if (ordered >= items.Length)
            return;
        try
        {
            items.Sort((left, right) =>
            {
                cancellationToken.ThrowIfCancellationRequested();
                return compare(left, right);
            });
        }
        catch (InvalidOperationException wrapped) when (wrapped.InnerException is { } cause)
        {
            ExceptionDispatchInfo.Throw(cause);
        }
    }

    private readonly record struct SortedRow(SqlValue[] Row, SqlValue[] Keys, int Place);
}
