using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>
/// Divides a sorted partition into peer groups, which are rows with equal sort keys. Without ORDER BY, all rows are peers.
/// </summary>
internal sealed class PeerGroups
{
    private readonly int[] _groups;

    /// <summary>The index of each group's first row, followed by the row count.</summary>
    private readonly List<int> _firsts = [];

    public PeerGroups(IReadOnlyList<SortKey> order, List<SqlValue[]> rows, StatementRun run)
    {
        Rows = rows;
        _groups = new int[rows.Count];
        for (int i = 0; i < rows.Count; i++)
        {
            if (i == 0 || !ArePeers(order, rows[i - 1], rows[i], run))
                _firsts.Add(i);
            _groups[i] = _firsts.Count - 1;
        }

        _firsts.Add(rows.Count);
    }

    public List<SqlValue[]> Rows { get; }

    public int GroupOf(int row) => _groups[row];

    public int FirstOf(int row) => _firsts[_groups[row]];

    public int EndOf(int row) => _firsts[_groups[row] + 1];

    /// <summary>Returns the index of a group's first row. A group number out of range gives the start or end of the partition.</summary>
    public int FirstOfGroup(long group) => _firsts[(int)Math.Clamp(group, 0, _firsts.Count - 1)];

    public static bool ArePeers(IReadOnlyList<SortKey> order, SqlValue[] left, SqlValue[] right, StatementRun run)
    {
        foreach (SortKey key in order)
        {
            if (key.Compare(key.Value.Evaluate(left, run), key.Value.Evaluate(right, run)) != 0)
                return false;
        }

        return true;
    }
}
