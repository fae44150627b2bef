using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>Rows that are there already, as one batch. Read once.</summary>
internal sealed class ReadyRows(List<SqlValue[]> rows) : IAsyncEnumerable<List<SqlValue[]>>, IAsyncEnumerator<List<SqlValue[]>>
{
    private bool _isShown;

    public List<SqlValue[]> Current => rows;

    public IAsyncEnumerator<List<SqlValue[]>> GetAsyncEnumerator(CancellationToken cancellationToken = default) => this;

    public ValueTask<bool> MoveNextAsync()
    {
        bool any = !_isShown && rows.Count > 0;
        _isShown = true;
        return new(any);
    }

    public ValueTask DisposeAsync() => default;
}
