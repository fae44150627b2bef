using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Presents a list of rows as an asynchronous stream of one batch, which has one reader at a time.</summary>
internal sealed class ReadyRows(List<SqlValue[]> rows) : IAsyncEnumerable<List<SqlValue[]>>, IAsyncEnumerator<List<SqlValue[]>>
{
    private bool _isShown;

    public List<SqlValue[]> Current => rows;

    public IAsyncEnumerator<List<SqlValue[]>> GetAsyncEnumerator(CancellationToken cancellationToken = default)
    {
        _isShown = false;
        return this;
    }

    public ValueTask<bool> MoveNextAsync()
    {
        bool any = !_isShown && rows.Count > 0;
        _isShown = true;
        return new(any);
    }

    public ValueTask DisposeAsync() => default;
}
