using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>One execution of a hash aggregation with <see cref="PackedGroups"/>.</summary>
/// <remarks>Once the memory is full, the parts of further groups are sorted on disk by their keys, and merged as they are read.</remarks>
internal sealed class PackedAggregation(GroupLayout layout, StatementRun run, SqlValue[] seed) : IDisposable
{
    private readonly PackedGroups _groups = new(layout);
    private readonly StatementMemory.Share _memory = run.Memory.OpenForHashTable();
    private SpilledGroups? _spilled;

    /// <summary>Adds an input row, a partial row from another node, or a row that holds all groups of a page.</summary>
    public void Add(SqlValue[] row)
    {
        long before = _groups.Bytes;
        if (row is [{ Reference: PackedGroups page }])
        {
            for (int i = 0; i < page.Count; i++)
                Merge(page[i]);
        }
        else if (_groups.Find(row, run) is { IsEmpty: false } group)
        {
            layout.AddOrMerge(group, row, seed.Length, run);
        }
        else if (_memory.IsFull)
        {
            SqlValue[] alone = new SqlValue[layout.Width];
            _groups.Begin(alone, row);
            layout.AddOrMerge(alone, row, seed.Length, run);
            Spill(alone);
        }
        else
        {
            _groups.Add(row, seed.Length, run);
            _memory.Add(_groups.Bytes - before);
        }
    }

    /// <summary>Returns the output rows, all in the same array.</summary>
    public IEnumerable<SqlValue[]> Read()
    {
        SqlValue[] row = [.. seed];
        for (int i = 0; i < _groups.Count; i++)
            yield return layout.Finish(_groups[i], row);
        SqlValue[]? open = null;
        foreach ((SqlValue[] part, bool isFirst) in _spilled?.Read() ?? [])
        {
            if (isFirst && open is not null)
                yield return layout.Finish(open, row);
            if (isFirst)
                open = part;
            else
                layout.Merge(open, part);
        }

        if (open is not null)
            yield return layout.Finish(open, row);
    }

    public void Dispose()
    {
        _spilled?.Dispose();
        _memory.Dispose();
    }

    private void Merge(ReadOnlySpan<SqlValue> part)
    {
        long before = _groups.Bytes;
        if (_groups.Find(part) is { IsEmpty: false } group)
        {
            layout.Merge(group, part);
        }
        else if (_memory.IsFull)
        {
            Spill(part);
        }
        else
        {
            _groups.AddCopy(part);
            _memory.Add(_groups.Bytes - before);
        }
    }

    private void Spill(ReadOnlySpan<SqlValue> part) =>
        (_spilled ??= new SpilledGroups(run, Array.ConvertAll(layout.Keys, static key => key.Type))).Add(part[..layout.Keys.Length], part);
}
