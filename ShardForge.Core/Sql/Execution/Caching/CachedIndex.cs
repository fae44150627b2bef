using ShardForge.Replication;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Caching;

/// <summary>An index whose ranges may be cached: when that begins, and which entry a write concerns.</summary>
/// <remarks>It begins once queries have read many rows, a good number at a time. After an attempt that did not pay, they have to read
/// four times as many. Safe for concurrent use.</remarks>
internal sealed class CachedIndex
{
    /// <summary>Fewer rows at a time are found as quickly in the engine.</summary>
    public const int RowsOfQueryMin = 8;

    private const int RowsBeforeFirst = 16 * 1024, RowsBeforeMax = 64 * 1024 * 1024;

    private readonly RangeCache _cache;
    private readonly byte[]? _rowHead;
    private readonly RowDecoder _indexed;
    private readonly int _columnCount;
    private volatile CachedRanges? _ranges;
    private int _rowsRead, _rowsBefore = RowsBeforeFirst;       // about right is enough

    /// <summary><paramref name="namesRows"/>: each entry is kept with the row that it names.</summary>
    public CachedIndex(RangeCache cache, Table table, IndexLayout layout, bool namesRows)
    {
        (_cache, Naming, _columnCount) = (cache, namesRows ? layout : null, table.Columns.Count);
        EntryHead = layout.RangeOf([]).Start.ToArray();
        _rowHead = namesRows ? table.Storage.LayoutOf(table.PrimaryKey).RangeOf([]).Start.ToArray() : null;
        _indexed = table.Storage.CreateDecoder([.. table.Columns.Select((column, i) => layout.Index.DependsOn(column) ? i : -1)]);
    }

    /// <summary>What the keys of its entries begin with.</summary>
    public byte[] EntryHead { get; }

    /// <summary>Its entries are kept with the rows that they name; null: as they are.</summary>
    public IndexLayout? Naming { get; }

    /// <summary>Null: nothing is cached now.</summary>
    public CachedRanges? Ranges
    {
        get => _ranges is { IsEnded: false } ranges ? ranges : null;
        set => _ranges = value;
    }

    /// <summary>A query has read so many rows from the engines, <see cref="RowsOfQueryMin"/> at least.</summary>
    public void NoteRead(int rows)
    {
        if (Ranges is { } running)
            running.Earn(-rows);
        else if ((_rowsRead += rows) >= _rowsBefore)
            _cache.Begin(this);
    }

    /// <summary>The cache tries to begin: the rows for the next attempt are counted anew. Under the cache's lock.</summary>
    public void NoteAttempt()
    {
        if (_ranges is { IsInDebt: true } && _rowsBefore < RowsBeforeMax)
            _rowsBefore *= 4;
        (_rowsRead, _ranges) = (0, null);
    }

    /// <summary>A row that is deleted loses its entry too, by a write of its own.</summary>
    public bool IsConcernedBy(in KeyWrite write) =>
        write.Key.Span.StartsWith(EntryHead) || (_rowHead is not null && write.Value is not null && write.Key.Span.StartsWith(_rowHead));

    /// <summary>Of a write that it <see cref="IsConcernedBy"/>. Lives until the thread's next call of any layout.</summary>
    public ReadOnlySpan<byte> EntryKeyOf(in KeyWrite write)
    {
        if (write.Key.Span.StartsWith(EntryHead))
            return write.Key.Span;
        SqlValue[] row = new SqlValue[_columnCount];
        _indexed.Read(write.Key.Span, write.Value!.Value.Span, row);
        Invariant.Require(Naming!.TryMakeEntry(row, write.Key.Span, out ReadOnlySpan<byte> key, out _));
        return key;
    }
}
