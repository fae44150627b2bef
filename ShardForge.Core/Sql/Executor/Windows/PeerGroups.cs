using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>
/// Moves forward through the peer groups of a sorted partition, which are rows with equal sort keys. Without ORDER BY, all rows are peers.
/// </summary>
/// <remarks>It compares each row once, and reads no further than it is asked to.</remarks>
internal sealed class PeerGroups(IReadOnlyList<SortKey> order, WindowRows rows, StatementRun run)
{
    private readonly SqlValue[] _key = new SqlValue[order.Count];
    private bool _hasEnded;

    /// <summary>The number of the current group, from 0.</summary>
    public long Number { get; private set; }

    /// <summary>The index of the current group's first row.</summary>
    public long First { get; private set; }

    /// <summary>The first row that is not known to be in the current group. No earlier one is read again.</summary>
    public long Unread { get; private set; }

    /// <summary>Returns the index after the current group's last row, or null if that row may not have arrived.</summary>
    public long? FindEnd() => !Contains(rows.Count) && (_hasEnded || rows.IsComplete) ? Unread : null;

    public void MoveToRow(long index)
    {
        while (!Contains(index))
            MoveNext();
    }

    /// <summary>Moves to a group and returns its first row, or null if that is not known yet.</summary>
    /// <remarks>A number out of range gives the start or the end of the partition.</remarks>
    public long? FindFirstOf(long group)
    {
        while (Number < group)
        {
            if (FindEnd() is not { } end)
                return null;
            if (end == rows.Count)
                return end;
            MoveNext();
        }

        return First;
    }

    public static bool ArePeers(IReadOnlyList<SortKey> order, SqlValue[] left, SqlValue[] right, StatementRun run)
    {
        foreach (SortKey key in order)
        {
            if (key.Compare(key.Value.Evaluate(left, run), key.Value.Evaluate(right, run)) != 0)
                return false;
        }

        return true;
    }

    private void MoveNext() => (Number, First, _hasEnded) = (Number + 1, Unread, false);

    private bool Contains(long index)
    {
        if (_key.Length == 0)
            Unread = rows.Count;
        while (!_hasEnded && Unread <= index && Unread < rows.Count)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            SqlValue[] row = rows[Unread];
            for (int i = 0; i < _key.Length && !_hasEnded; i++)
            {
                SqlValue value = order[i].Value.Evaluate(row, run);
                if (Unread == First)
                    _key[i] = value;
                else
                    _hasEnded = order[i].Compare(_key[i], value) != 0;
            }

            Unread += _hasEnded ? 0 : 1;
        }

        return index < Unread;
    }
}
