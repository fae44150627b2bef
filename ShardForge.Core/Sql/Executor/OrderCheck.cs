using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Asserts that rows arrive in the order that the planner has promised. It does nothing in a release build.</summary>
internal static class OrderCheck
{
    public static IAsyncEnumerable<List<SqlValue[]>> Apply(
        IAsyncEnumerable<List<SqlValue[]>> batches, IReadOnlyList<SortKey> order, StatementRun run) =>
        Invariant.Enabled && order.Count > 0 ? CheckAsync(batches, order, run) : batches;

    private static async IAsyncEnumerable<List<SqlValue[]>> CheckAsync(
        IAsyncEnumerable<List<SqlValue[]>> batches, IReadOnlyList<SortKey> order, StatementRun run)
    {
        // Only plain columns are compared, because an expression could fail for a row that the statement never evaluates it for.
        SortKey[] keys = [.. order.TakeWhile(static key => key is { Value: SlotValue, Nearest: null })];
        BoundExpression[] values = Array.ConvertAll(keys, static key => key.Value);
        SqlValue[]? previous = null;
        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                SqlValue[] current = RowComparer.KeyOf(values, row, run);
                Invariant.Check(previous is null || IsInOrder(keys, previous, current));
                previous = current;
            }

            yield return rows;
        }
    }

    private static bool IsInOrder(SortKey[] keys, SqlValue[] previous, SqlValue[] current)
    {
        // A column that nobody reads is not decoded and is NULL in both rows. The keys after it then prove nothing.
        for (int i = 0; i < keys.Length && !(previous[i].IsNull && current[i].IsNull); i++)
        {
            if (keys[i].Compare(previous[i], current[i]) is not 0 and int result)
                return result < 0;
        }

        return true;
    }
}
