using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Spilling;

/// <summary>Batches of rows that are read again, also while more are added. What exceeds <c>work_mem</c> is kept in a file.</summary>
internal sealed class RowBuffer(StatementRun run) : IDisposable
{
    private readonly StatementMemory.Share _memory = run.Memory.Open();
    private readonly List<SqlValue[][]> _batches = [];
    private SpillFile? _file;

    public bool IsEmpty => _batches.Count == 0;

    public void Add(List<SqlValue[]> rows)
    {
        if (rows.Count == 0)
            return;
        if (!_memory.IsFull)
        {
            _memory.AddAll(rows);
            _batches.Add([.. rows]);
            return;
        }

        _file ??= run.Memory.CreateFile(SpillFile.SequentialBlockBytes);
        long start = _file.Length;
        foreach (SqlValue[] row in rows)
            _file.Append(row);
        _file.EndBlock();
        run.Profile?.AddSpilled(_file.Length - start);
    }

    /// <summary>The next batch of a reader. <paramref name="position"/>: 0 at first. Readers share the rows, not the list.</summary>
    /// <returns>Null: the reader has seen everything that was added so far.</returns>
    public List<SqlValue[]>? Read(ref long position)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        if (position < _batches.Count)
            return [.. _batches[(int)position++]];
        long offset = position - _batches.Count;
        if (_file is null || offset == _file.Length)
            return null;
        List<SqlValue[]> rows = _file.ReadBlock(ref offset);
        position = offset + _batches.Count;
        return rows;
    }

    public void Dispose()
    {
        _file?.Dispose();
        _memory.Dispose();
    }
}
