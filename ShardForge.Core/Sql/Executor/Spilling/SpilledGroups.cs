using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>Groups rows by key through an external sort, for keys that do not fit in a hash table.</summary>
/// <remarks><paramref name="types"/> are the key types. Rows with the same key stay in insertion order.</remarks>
internal sealed class SpilledGroups(StatementRun run, IReadOnlyList<SqlType> types) : IDisposable
{
    private readonly RowComparer _comparer = new(types);
    private readonly ExternalSorter _sorter = new(run, [.. types.Select(SortKey.OfSlot)]);

    /// <summary>Adds a copy of the key and the row.</summary>
    public void Add(ReadOnlySpan<SqlValue> key, ReadOnlySpan<SqlValue> row) => _sorter.Add([.. key, .. row]);

    /// <summary>Returns the rows in key order. <c>IsFirst</c> marks the first row of each key.</summary>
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
