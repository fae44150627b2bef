using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>
/// Buffers batches of rows so that they can be read repeatedly, even while more are added. Rows beyond <c>work_mem</c> spill to a temporary
/// file.
/// </summary>
internal sealed class RowBuffer(StatementRun run) : IDisposable
{
    private readonly StatementMemory.Share _memory = run.Memory.OpenForSpilling();
    private readonly List<SqlValue[][]> _batches = [];
    private SpillFile? _file;

    /// <summary>Reads all rows before it returns the first, in batches of about <see cref="PlanNode.BatchRowsMax"/>.</summary>
    public static async IAsyncEnumerable<List<SqlValue[]>> ReadAllFirstAsync(IAsyncEnumerable<List<SqlValue[]>> source, StatementRun run)
    {
        using RowBuffer all = new(run);
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
            all.Add(rows);

        long position = 0;
        while (all.ReadBatch(ref position) is { Count: > 0 } batch)
            yield return batch;
    }

    /// <summary>Like <see cref="Read"/>, but joins small batches. The list is empty at the end.</summary>
    public List<SqlValue[]> ReadBatch(ref long position)
    {
        List<SqlValue[]> batch = [];
        int bytesMax = run.Memory.BatchBytes;
        for (long bytes = 0; batch.Count < PlanNode.BatchRowsMax && bytes < bytesMax && Read(ref position) is { } more;)
        {
            batch.AddRange(more);
            bytes += more.Sum(StatementMemory.SizeOf);
        }
        return batch;
    }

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

    /// <summary>
    /// Returns a reader's next batch and advances <paramref name="position"/>, which starts at 0. Readers share the rows, but each gets its
    /// own list.
    /// </summary>
    /// <returns>The batch, or null if the reader has seen everything added so far.</returns>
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
