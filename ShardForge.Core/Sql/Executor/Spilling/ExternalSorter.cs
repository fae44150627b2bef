using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>
/// A stable external merge sort. Whenever <c>work_mem</c> is full, a sorted run is written to a temporary file, and the runs are merged at
/// the end.
/// </summary>
/// <remarks>
/// With a bound, only the first rows are needed (top-N). The buffer is cut back to the bound whenever it has doubled, and a row that sorts
/// after the last kept row is dropped after one comparison. Computed keys are appended to their row, so each is evaluated once.
/// </remarks>
internal sealed class ExternalSorter : IDisposable
{
    private const int RunsMergedMin = 4, RunsMergedMax = 64;
    private const int BoundedRowsMin = 256;

    private readonly StatementRun _run;
    private readonly SortKey[] _keys;
    private readonly Index[] _places;
    private readonly int _computedCount;
    private readonly long _bound;
    private readonly StatementMemory.Share _memory;
    private readonly StatementBuffers _buffers;
    private readonly RowSorter _sorter;
    private readonly List<SqlValue[]> _rows = [];
    private List<(long Start, long End)> _runs = [];
    private SpillFile? _file;
    private SqlValue[]? _lastWanted;
    private long _rowBytesMax;

    /// <summary>Creates a sorter. <paramref name="keys"/> must not be empty.</summary>
    public ExternalSorter(StatementRun run, IReadOnlyList<SortKey> keys, long bound = long.MaxValue)
    {
        _run = run;
        _keys = [.. keys];
        _places = new Index[_keys.Length];
        for (int i = 0; i < _keys.Length; i++)
            _places[i] = _keys[i].Value is SlotValue slot ? slot.Slot : Index.FromEnd(++_computedCount);
        _sorter = new(_keys, _places, run.Cancellation);
        _bound = Math.Max(bound, 1);
        _buffers = new(run.Memory);
        _memory = run.Memory.OpenForSpilling();
    }

    /// <summary>Adds a row, and takes ownership of its array.</summary>
    public void Add(SqlValue[] row)
    {
        if (_computedCount > 0)
            row = AppendKeys(row);
        if (_lastWanted is { } last && _sorter.Compare(row, last) >= 0)
            return;
        _rows.Add(row);
        long bytes = StatementMemory.SizeOf(row);
        _rowBytesMax = Math.Max(_rowBytesMax, bytes);
        _memory.Add(bytes);
        if (_rows.Count / 2 >= _bound && (_rows.Count >= BoundedRowsMin || _memory.IsFull))
        {
            Sort();
            _memory.Clear();
            _memory.AddAll(_rows);
        }

        if (_memory.IsFull)
            WriteRun();
    }

    private SqlValue[] AppendKeys(SqlValue[] row)
    {
        Array.Resize(ref row, row.Length + _computedCount);
        for (int i = 0; i < _keys.Length; i++)
        {
            if (_places[i].IsFromEnd)
                row[_places[i]] = _keys[i].Value.Evaluate(row, _run);
        }

        return row;
    }

    private void Sort()
    {
        _sorter.Sort(_rows);
        if (_rows.Count < _bound)
            return;
        _rows.RemoveRange((int)_bound, _rows.Count - (int)_bound);
        _lastWanted = _rows[^1];
    }

    private void WriteRun()
    {
        Sort();
        _file ??= _run.Memory.CreateFile(SpillFile.SequentialBlockBytes);
        _runs.Add(Write(_file, _rows));
        _rows.Clear();
        _memory.Clear();
    }

    private (long Start, long End) Write(SpillFile file, IEnumerable<SqlValue[]> rows)
    {
        long start = file.Length;
        foreach (SqlValue[] row in rows)
        {
            _run.Cancellation.ThrowIfCancellationRequested();
            file.Append(row);
        }

        file.EndBlock();
        _run.Profile?.AddSpilled(file.Length - start);
        return (start, file.Length);
    }

    /// <summary>Returns the sorted rows. Call once, after the last <see cref="Add"/>.</summary>
    public IEnumerable<SqlValue[]> Read()
    {
        IEnumerable<SqlValue[]> rows = _file is null ? ReadBuffer() : ReadRuns();
        return _computedCount == 0 ? rows : rows.Select(row => row[..^_computedCount]);
    }

    private List<SqlValue[]> ReadBuffer()
    {
        Sort();
        return _rows;
    }

    private IEnumerable<SqlValue[]> ReadRuns()
    {
        WriteRun();

        // A merge holds one block of each run, and a block has at least one row. Its rows take more memory than they do in the file.
        int wanted = (int)Math.Clamp(_run.Memory.WorkBytes / (_rowBytesMax + SpillFile.SequentialBlockBytes), RunsMergedMin, RunsMergedMax);
        int fanIn = _buffers.Hold(
            Math.Min(RunsMergedMin, _runs.Count), Math.Min(wanted, _runs.Count), _rowBytesMax + (3 * SpillFile.SequentialBlockBytes));
        while (_runs.Count > fanIn)
        {
            using SpillFile source = _file!;
            _file = _run.Memory.CreateFile(SpillFile.SequentialBlockBytes);
            _runs = [.. _runs.Chunk(fanIn).Select(runs => Write(_file, Merge(source, runs)))];
        }

        return Merge(_file!, _runs);
    }

    /// <summary>Merges sorted runs. Runs are in arrival order, so breaking ties by run number keeps the sort stable.</summary>
    private IEnumerable<SqlValue[]> Merge(SpillFile file, IReadOnlyList<(long Start, long End)> runs)
    {
        PriorityQueue<IEnumerator<SqlValue[]>, Head> heads = new(Comparer<Head>.Create(
            (left, right) => _sorter.Compare(left.Row, right.Row) is not 0 and int order ? order : left.Number - right.Number));
        for (int i = 0; i < runs.Count; i++)
            Advance(file.ReadRows(runs[i].Start, runs[i].End, _run.Cancellation).GetEnumerator(), i);
        while (heads.TryDequeue(out IEnumerator<SqlValue[]>? rows, out Head head))
        {
            yield return head.Row;
            Advance(rows, head.Number);
        }

        void Advance(IEnumerator<SqlValue[]> rows, int number)
        {
            if (rows.MoveNext())
                heads.Enqueue(rows, new Head(rows.Current, number));
        }
    }

    public void Dispose()
    {
        _file?.Dispose();
        _memory.Dispose();
        _buffers.Dispose();
    }

    /// <summary>The next row of a run, and that run's number.</summary>
    private readonly record struct Head(SqlValue[] Row, int Number);
}
