using System.Runtime.InteropServices;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>INTERSECT and EXCEPT, with and without ALL.</summary>
/// <remarks>
/// Counts the right side's rows in a hash table. Rows of either side whose key does not fit there are sorted together, right side first,
/// and counted in the same way one key at a time.
/// </remarks>
internal sealed class SetOperationNode(PlanNode left, PlanNode right, IReadOnlyList<BoundExpression> columns, bool isIntersect, bool isAll)
    : PlanNode
{
    private readonly SqlType[] _types = [.. columns.Select(static column => column.Type)];

    public override IReadOnlyList<PlanNode> Inputs => [left, right];

    public override IEnumerable<BoundExpression?> Reads => columns;

    public override string Describe() => (isIntersect ? "Intersect" : "Except") + (isAll ? " All" : "");

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        Dictionary<SqlValue[], long> counts = new(new RowComparer(_types));
        using StatementMemory.Share memory = run.Memory.OpenForSpilling();
        using SpilledGroups overflow = new(run, _types);
        await foreach (List<SqlValue[]> rows in right.ReadInAnyOrderAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                if (Admit(row, stored: []) is { } key)
                    counts[key]++;
            }
        }

        await foreach (List<SqlValue[]> rows in left.ReadInAnyOrderAsync(run, seed).ConfigureAwait(false))
        {
            rows.RemoveAll(row => Admit(row, row) is not { } key || !IsWanted(ref CollectionsMarshal.GetValueRefOrNullRef(counts, key)));
            if (rows.Count > 0)
                yield return rows;
        }

        foreach (List<SqlValue[]> rows in InBatches(ReadOverflow(overflow), run))
            yield return rows;

        // Returns the row's key if it is in the hash table or fits there. Otherwise spills the row and returns null.
        SqlValue[]? Admit(SqlValue[] row, SqlValue[] stored)
        {
            SqlValue[] key = RowComparer.KeyOf(columns, row, run);
            if (memory.IsFull && !counts.ContainsKey(key))
            {
                overflow.Add(key, stored);
                return null;
            }

            if (counts.TryAdd(key, 0))
                memory.Add(key);
            return key;
        }
    }

    /// <summary>Processes the spilled rows. Rows of the right side were spilled as a key with no values.</summary>
    private IEnumerable<SqlValue[]> ReadOverflow(SpilledGroups overflow)
    {
        long count = 0;
        foreach ((SqlValue[] row, bool isFirst) in overflow.Read())
        {
            if (isFirst)
                count = 0;
            if (row.Length == 0)
                count++;
            else if (IsWanted(ref count))
                yield return row;
        }
    }

    /// <summary>
    /// Returns whether a left row is output, and updates its key's count. With ALL, each right row cancels or matches one left row. Without
    /// ALL, the new count suppresses duplicates.
    /// </summary>
    private bool IsWanted(ref long count)
    {
        bool isWanted = count > 0 == isIntersect;
        count = isAll ? Math.Max(count - 1, 0) : isIntersect ? 0 : 1;
        return isWanted;
    }
}
