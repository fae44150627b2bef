using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Spilling;

/// <summary>Brings rows with equal keys together when a hash table has no room for their keys.</summary>
/// <remarks><paramref name="types"/>: of the keys. Rows with one key keep the order in which they were added.</remarks>
internal sealed class KeyedRows(StatementRun run, IReadOnlyList<SqlType> types) : IDisposable
{
    private readonly RowComparer _comparer = new(types);
    private readonly ExternalSorter _sorter = new(run, [.. types.Select(SortKey.OfPlace)]);

    /// <summary>Copies both.</summary>
    public void Add(ReadOnlySpan<SqlValue> key, ReadOnlySpan<SqlValue> row) => _sorter.Add([.. key, .. row]);

    /// <summary><c>IsFirst</c>: the row before had another key.</summary>
    public IEnumerable<(SqlValue[] Row, bool IsFirst)> Read()
    {
        SqlValue[]? last = null;
        foreach (SqlValue[] entry in _sorter.Read())
        {
            run.Cancellation.ThrowIfCancellationRequested();
            yield return (entry[types.Count..], last is null || !_comparer.Equals(last, entry));
            last = entry;
        }
    }

    public void Dispose() => _sorter.Dispose();
}
