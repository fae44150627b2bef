using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>A SQL cursor. It is positioned before the first row, on a row, or after the last row.</summary>
/// <remarks>
/// Rows are read on demand and cached for backward fetches. A SCROLL cursor keeps all rows, and others keep only the most recent.
/// </remarks>
internal sealed class Cursor(IReadOnlyList<ResultColumn> columns, CursorSource source, bool? canScroll) : IOpenCursor, IAsyncDisposable
{
    private const long KeptBytesMax = 16 * 1024 * 1024;

    private readonly long _keptBytesMax = Math.Min(source.Memory.WorkBytes, KeptBytesMax);
    private readonly StatementMemory.Share _memory = source.Memory.Open();
    private readonly List<SqlValue[]> _rows = [];
    private long _keptBytes;
    private long _lastBatchBytes;
    private long _droppedCount;
    private long _position;
    private bool _hasEnded;

    public IReadOnlyList<ResultColumn> Columns { get; } = columns;

    /// <summary>The transaction with which the cursor ends, or null for a WITH HOLD cursor whose transaction has committed.</summary>
    public TransactionStore? Transaction { get; set; }

    /// <summary>Whether the cursor was declared WITH HOLD, and so outlives the commit of its transaction.</summary>
    public bool IsHeld { get; init; }

    public bool IsBinary { get; init; }

    /// <summary>Whether the transaction was rolled back to a savepoint that is older than the cursor.</summary>
    public bool IsRolledBack { get; set; }

    /// <summary>Whether a FOR loop of PL/pgSQL is reading the cursor, which then cannot be closed.</summary>
    public bool IsPinned { get; set; }

    public bool IsRunning => source.IsRunning;

    public bool CanScroll => canScroll != false;

    public required string Name { get; init; }

    /// <summary>The text of the DECLARE statement.</summary>
    public required string Source { get; init; }

    /// <summary>When the cursor was declared, as a SQL timestamp in microseconds.</summary>
    public required long DeclaredAt { get; init; }

    /// <summary>
    /// The table whose primary key and <c>xmin</c> follow the <see cref="Columns"/> in each row, for WHERE CURRENT OF. Null if the
    /// cursor is not updatable.
    /// </summary>
    public Table? Table { get; init; }

    public MovedRows? Moves { get; private set; }

    public SqlValue[]? Followed { get; set; }

    /// <summary>Whether the query has a locking clause such as FOR UPDATE.</summary>
    public bool LocksRows { get; init; }

    public Timestamp ReadAt { get; init; }

    /// <summary>The ids of the relations that the query reads. A change that has run needs them no longer.</summary>
    public required long[] Relations { get => source is { RunsWhole: true, StepCount: > 0, IsRunning: false } ? [] : field; init; }

    private long KnownCount => _droppedCount + _rows.Count;

    /// <summary>Has the transaction report changed keys from now on.</summary>
    public void Open()
    {
        if (Table is { PrimaryKey.IsHidden: false } && Transaction is { Rows: var rows })
            rows.Cursors = [.. rows.Cursors, Moves = new MovedRows(Table.Id)];
    }

    /// <returns>The fetched rows and their count. For MOVE, the list may be empty.</returns>
    /// <exception cref="SqlException">55000: the cursor cannot move back that far, or its query has failed earlier.</exception>
    public async ValueTask<(List<SqlValue[]> Rows, long Count)> FetchAsync(Fetch fetch, CancellationToken cancellationToken)
    {
        if (source.HasFailed)
            throw new SqlException(SqlState.NotInRequiredState, $"portal \"{Name}\" cannot be run");
        if (source.RunsWhole)
            await source.HoldAsync(cancellationToken).ConfigureAwait(false);
        long count = Math.Max(fetch.Count ?? long.MaxValue, -long.MaxValue);
        if (count != 0 && fetch.Direction is FetchDirection.Forward or FetchDirection.Backward)
        {
            return fetch.Direction == FetchDirection.Backward != count < 0
                ? Counted(FetchBackward(Math.Abs(count)))
                    : await FetchForwardAsync(Math.Abs(count), fetch.IsMove, cancellationToken).ConfigureAwait(false);
        }

        long from = fetch.Direction == FetchDirection.Absolute ? 0 : _position;
        if (fetch.Direction == FetchDirection.Absolute && count < 0)
        {
            await ReadToAsync(long.MaxValue, firstWanted: long.MaxValue, cancellationToken).ConfigureAwait(false);
            from = KnownCount + 1;
        }

        return Counted(await MoveToAsync(Advance(from, count), cancellationToken).ConfigureAwait(false));

        static (List<SqlValue[]>, long) Counted(List<SqlValue[]> rows) => (rows, rows.Count);
    }

    /// <summary>Where a cursor stood before a statement that may restart.</summary>
    public readonly record struct Place(Cursor Cursor, long Position, long StepCount);

    public Place Remember() => new(this, _position, source.StepCount);

    /// <returns>False if the rows since that place are gone, or if reading them has made changes that the restart takes back.</returns>
    public bool TryReturnTo(Place place)
    {
        if ((source.Writes && source.StepCount != place.StepCount)
            || (_position != place.Position && Math.Max(place.Position, 1) <= _droppedCount))
            return false;
        _position = place.Position;
        return true;
    }

    /// <summary>Returns the number of columns that the plan of a cursor over a table has for WHERE CURRENT OF alone.</summary>
    public static int CountHiddenColumns(Table? table) => (table?.PrimaryKey.Columns.Count + 1) ?? 0;

    /// <summary>Reads all remaining rows, and lets the cursor outlive its transaction.</summary>
    public async ValueTask HoldAsync(CancellationToken cancellationToken)
    {
        if (source.RunsWhole)
            throw NotReadOnly();
        await source.HoldAsync(cancellationToken).ConfigureAwait(false);
        Transaction = null;
    }

    public static SqlException NotReadOnly() =>
        new(SqlState.NotInRequiredState, "cannot perform transaction commands inside a cursor loop that is not read-only");

    public SqlValue[] Show(SqlValue[] row) => Table is null ? row : row[..Columns.Count];

    /// <summary>Returns the primary key of the current row and then its <c>xmin</c>, for WHERE CURRENT OF.</summary>
    /// <exception cref="SqlException">24000: the cursor is not positioned on a row of that table.</exception>
    public ReadOnlySpan<SqlValue> KeyIn(Table table)
    {
        if (Table is null && LocksRows)
            throw SqlException.NotSupported("WHERE CURRENT OF a cursor over more than one table");
        if (Table is { IsPartitioned: true } or { IsUnion: true })
            throw SqlException.NotSupported("WHERE CURRENT OF a cursor over a table with partitions or children");
        string? fault = Transaction is null ? "is held from a previous transaction"
            : Table?.Id != table.Id || Table.PrimaryKey.StorageId != table.PrimaryKey.StorageId || Table.StorageId != table.StorageId
            ? $"is not a simply updatable scan of table \"{table.Name}\""
            : _position == 0 || _position > KnownCount ? "is not positioned on a row" : null;
        return fault is null ? RowAt(_position).AsSpan(Columns.Count)
            : throw new SqlException(SqlState.InvalidCursorState, $"cursor \"{Name}\" {fault}");
    }

    private static long Advance(long row, long count) => (long)Int128.Clamp((Int128)row + count, 0, long.MaxValue);

    private async ValueTask<(List<SqlValue[]>, long)> FetchForwardAsync(long count, bool onlyCounts, CancellationToken cancellationToken)
    {
        long last = Advance(_position, count);
        await ReadToAsync(last, firstWanted: onlyCounts ? last : _position + 1, cancellationToken).ConfigureAwait(false);
        long passed = Math.Max(Math.Min(last, KnownCount) - _position, 0);
        List<SqlValue[]> found = [];
        for (long row = _position + 1; !onlyCounts && found.Count < passed; row++)
            found.Add(RowAt(row));
        _position = Math.Min(last, KnownCount + 1);
        DropRows(before: _position);
        return (found, passed);
    }

    private List<SqlValue[]> FetchBackward(long count)
    {
        if (canScroll == false)
            throw OnlyForward();
        List<SqlValue[]> found = [];
        long first = Math.Max(_position - count, 1);
        for (long row = _position - 1; row >= first; row--)
            found.Add(RowAt(row));
        _position = Math.Max(_position - count, 0);
        return found;
    }

    private async ValueTask<List<SqlValue[]>> MoveToAsync(long row, CancellationToken cancellationToken)
    {
        if (row < _position && canScroll == false)
            throw OnlyForward();
        await ReadToAsync(row, firstWanted: row, cancellationToken).ConfigureAwait(false);
        List<SqlValue[]> found = row == 0 || row > KnownCount ? [] : [RowAt(row)];
        _position = Math.Min(row, KnownCount + 1);
        return found;
    }

    private SqlValue[] RowAt(long row) => row > _droppedCount ? _rows[(int)(row - _droppedCount - 1)] : throw OnlyForward();

    private static SqlException OnlyForward() => new(SqlState.NotInRequiredState, "cursor can only scan forward")
    {
        Hint = "Declare it with SCROLL option to enable backward scan.",
    };

    private async ValueTask ReadToAsync(long row, long firstWanted, CancellationToken cancellationToken)
    {
        while (KnownCount < row && !_hasEnded)
        {
            DropRows(before: firstWanted);
            List<SqlValue[]>? batch = await source.ReadAsync(cancellationToken).ConfigureAwait(false);
            _hasEnded = batch is null;
            long bytes = batch?.Sum(StatementMemory.SizeOf) ?? 0;
            _rows.AddRange(batch ?? []);
            _keptBytes += bytes;
            _lastBatchBytes = bytes;
            _memory.Add(bytes);
        }
    }

    /// <summary>Evicts cached rows before the given position once the cache is too large. The last row is always kept.</summary>
    private void DropRows(long before)
    {
        // The last batch may lie ahead of the position. If it counted, it could evict every row that a backward fetch needs.
        if (canScroll == true || _keptBytes - _lastBatchBytes <= _keptBytesMax)
            return;
        int count = 0;
        long wantedBytes = (_keptBytesMax / 2) + _lastBatchBytes;
        for (; _keptBytes > wantedBytes && _droppedCount + count + 1 < Math.Min(before, KnownCount); count++)
            _keptBytes -= StatementMemory.SizeOf(_rows[count]);
        if (count == 0)
            return;
        _rows.RemoveRange(0, count);
        _droppedCount += count;
        _memory.Clear();
        _memory.Add(_keptBytes);
    }

    public async ValueTask DisposeAsync()
    {
        if (Moves is not null && Transaction is { Rows: var rows })
            rows.Cursors = Array.FindAll(rows.Cursors, each => each != Moves);
        await source.DisposeAsync().ConfigureAwait(false);
        _memory.Dispose();
    }
}
