using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>
/// Keeps the result of a statement that writes or locks, such as its RETURNING rows, until the client has read it. Rows beyond
/// <c>work_mem</c> go to a temporary file.
/// </summary>
internal sealed class ReturnedRows(StatementRun run) : IDisposable
{
    private List<SqlValue[]> _first = [];
    private RowBuffer? _all;

    /// <summary>Adds a batch, and takes ownership of it.</summary>
    public void Add(List<SqlValue[]> rows)
    {
        if (_all is null && _first.Count == 0)
        {
            _first = rows;
            return;
        }

        // The statement may have committed when its rows are read, so that must not be cancelled.
        _all ??= new RowBuffer(new StatementRun { Parameters = [], Context = run.Context, Store = null!, Width = 0, Memory = run.Memory });
        _all.Add(_first);
        _all.Add(rows);
        _first = [];
    }

    public IAsyncEnumerable<List<SqlValue[]>> Read() => _all is null ? _first.ToBatches() : ReadAll(_all).ToAsyncEnumerable();

    public void Dispose() => _all?.Dispose();

    private static IEnumerable<List<SqlValue[]>> ReadAll(RowBuffer all)
    {
        long position = 0;
        while (all.ReadBatch(ref position) is { Count: > 0 } batch)
            yield return batch;
    }
}
