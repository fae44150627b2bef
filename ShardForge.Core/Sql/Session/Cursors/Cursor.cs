using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>A query whose rows are taken a few at a time. It stands before the first row, on one, or behind the last.</summary>
/// <remarks>Rows are read when they are first wanted, and kept for the way back: all of them with SCROLL, else the last ones.</remarks>
internal sealed class Cursor(IReadOnlyList<ResultColumn> columns, IAsyncEnumerable<List<SqlValue[]>> source, bool? canScroll,
    StatementMemory.Share memory) : IAsyncDisposable
{
    private const int KeptRowsMax = 100_000;

    private readonly IAsyncEnumerator<List<SqlValue[]>> _source = source.GetAsyncEnumerator();
    private readonly List<SqlValue[]> _rows = [];
    private long _droppedCount;
    private long _position;
    private bool _hasEnded;

    public IReadOnlyList<ResultColumn> Columns { get; } = columns;

    /// <summary>The transaction in which it was declared, and with which it ends; null: it stays.</summary>
    public TransactionStore? Transaction { get; set; }

    /// <summary>WITH HOLD: it stays if its transaction is committed.</summary>
    public bool IsHeld { get; init; }

    /// <summary>The transaction went back to a savepoint from before it.</summary>
    public bool IsRolledBack { get; set; }

    public bool CanScroll => canScroll != false;

    public required string Name { get; init; }

    /// <summary>The statement that declared it.</summary>
    public required string Source { get; init; }

    /// <summary>In microseconds, as a timestamp.</summary>
    public required long DeclaredAt { get; init; }

    private long KnownCount => _droppedCount + _rows.Count;

    public async ValueTask<List<SqlValue[]>> FetchAsync(Fetch fetch)
    {
        long count = fetch.Count ?? long.MaxValue;
        switch (fetch.Direction)
        {
            case FetchDirection.Absolute when count < 0:
                await ReadToAsync(long.MaxValue).ConfigureAwait(false);
                return await MoveToAsync(Math.Max(KnownCount + 1 + count, 0)).ConfigureAwait(false);
            case FetchDirection.Absolute:
                return await MoveToAsync(count).ConfigureAwait(false);
            case FetchDirection.Relative:
                return await MoveToAsync(Math.Max(_position + count, 0)).ConfigureAwait(false);
            default:
                bool isBackward = fetch.Direction == FetchDirection.Backward != count < 0;
                count = Math.Abs(count);
                if (count == 0)
                    return await MoveToAsync(_position).ConfigureAwait(false);
                return isBackward ? GoBack(count) : await GoOnAsync(count).ConfigureAwait(false);
        }
    }

    private async ValueTask<List<SqlValue[]>> GoOnAsync(long count)
    {
        long last = count > long.MaxValue - _position ? long.MaxValue : _position + count;
        await ReadToAsync(last).ConfigureAwait(false);
        long end = Math.Min(last, KnownCount);
        List<SqlValue[]> found = [];
        for (long row = _position + 1; row <= end; row++)
            found.Add(RowAt(row));
        _position = last <= KnownCount ? last : KnownCount + 1;
        if (canScroll != true && _rows.Count > KeptRowsMax)
            DropRows();
        return found;
    }

    private List<SqlValue[]> GoBack(long count)
    {
        List<SqlValue[]> found = [];
        long first = Math.Max(_position - count, 1);
        for (long row = _position - 1; row >= first; row--)
            found.Add(RowBackward(row));
        _position = Math.Max(_position - count, 0);
        return found;
    }

    private async ValueTask<List<SqlValue[]>> MoveToAsync(long row)
    {
        await ReadToAsync(row).ConfigureAwait(false);
        if (row > KnownCount)
        {
            _position = KnownCount + 1;
            return [];
        }

        List<SqlValue[]> found = row == 0 ? [] : [row < _position ? RowBackward(row) : RowAt(row)];
        _position = row;
        return found;
    }

    private SqlValue[] RowAt(long row) => row > _droppedCount ? _rows[(int)(row - _droppedCount - 1)] : throw OnlyForward();

    private SqlValue[] RowBackward(long row) => canScroll == false ? throw OnlyForward() : RowAt(row);

    private static SqlException OnlyForward() => new(RuntimeState.NotInRequiredState, "cursor can only scan forward")
    {
        Hint = "Declare it with SCROLL option to enable backward scan.",
    };

    private async ValueTask ReadToAsync(long row)
    {
        while (KnownCount < row && !_hasEnded)
        {
            _hasEnded = !await _source.MoveNextAsync().ConfigureAwait(false);
            if (_hasEnded)
                break;
            if (canScroll == true)
                memory.AddAll(_source.Current);
            _rows.AddRange(_source.Current);
        }
    }

    private void DropRows()
    {
        int count = (int)Math.Min(_position - _droppedCount - 1, _rows.Count - (KeptRowsMax / 2));
        if (count <= 0)
            return;
        _rows.RemoveRange(0, count);
        _droppedCount += count;
    }

    /// <summary>Reads everything now, since what it reads from will not stay.</summary>
    public ValueTask ReadAllAsync() => ReadToAsync(long.MaxValue);

    public async ValueTask DisposeAsync()
    {
        await _source.DisposeAsync().ConfigureAwait(false);
        memory.Dispose();
    }
}
