using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>Keeps the foreign key events of a large statement in a temporary file until its end.</summary>
/// <remarks><code>row | number of the link | is parent event | width of the row | row | replacement, if there is one |</code></remarks>
internal sealed class SpilledEvents(StatementRun run) : IDisposable
{
    /// <summary>The number of events at which they are spilled.</summary>
    public const int ChunkMin = 4 * PlanNode.BatchRowsMax;

    private const int HeadValues = 3;

    private readonly RowBuffer _rows = new(run);
    private readonly List<ForeignKeyLink> _links = [];

    public void Add(List<ForeignKeyEvent> events) => _rows.Add(events.ConvertAll(each => (SqlValue[])
    [
        SqlValue.From((long)NumberOf(each.Link)), SqlValue.From(each.IsParentEvent), SqlValue.From((long)each.Row.Length),
        .. each.Row, .. each.Replacement ?? [],
    ]));

    /// <summary>Returns the events in the order in which they were added, some at a time.</summary>
    public IEnumerable<List<ForeignKeyEvent>> Read()
    {
        long position = 0;
        while (_rows.ReadBatch(ref position) is { Count: > 0 } rows)
            yield return rows.ConvertAll(ToEvent);
    }

    public void Dispose() => _rows.Dispose();

    private int NumberOf(ForeignKeyLink link)
    {
        if (!_links.Contains(link))
            _links.Add(link);
        return _links.IndexOf(link);
    }

    private ForeignKeyEvent ToEvent(SqlValue[] row)
    {
        int end = HeadValues + (int)row[2].Integer;
        return new ForeignKeyEvent(_links[(int)row[0].Integer], row[1].Boolean, row[HeadValues..end], end == row.Length ? null
            : row[end..]);
    }
}
