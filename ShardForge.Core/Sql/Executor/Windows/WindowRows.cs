using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>The rows of a partition that have arrived and are still needed, by their index. Those beyond <c>work_mem</c> spill.</summary>
/// <remarks><code>
/// released …  | page | page | page | page | page | the open page          a page is counted, cached, or only in the file
/// </code>
/// A window reads at a few positions that only move forward, such as the current row and the ends of its frame. So a small cache of pages
/// is enough, and a page that is released while it is cached is never written.
/// </remarks>
internal sealed class WindowRows(StatementRun run) : IDisposable
{
    private const int PageBytes = 32 * 1024, CachedPagesMax = 10;

    private readonly StatementMemory.Share _memory = run.Memory.OpenForSpilling();
    private readonly StatementBuffers _buffers = new(run.Memory);
    private readonly List<Page> _pages = [], _cached = [];
    private Page _open = new(first: 0);
    private Page? _lastRead;
    private SpillFile? _file;
    private int _releasedCount;
    private long _readCount;

    public long Count { get; private set; }

    /// <summary>Whether the partition has no further rows.</summary>
    public bool IsComplete { get; set; }

    /// <summary>Returns a row, which the caller must not change while it is needed here.</summary>
    public SqlValue[] this[long index]
    {
        get
        {
            Page page = index >= _open.First ? _open
                : _lastRead is { Rows: { } rows } last && (ulong)(index - last.First) < (ulong)rows.Count ? last : _lastRead = Read(index);
            return page.Rows![(int)(index - page.First)];
        }
    }

    public void Add(SqlValue[] row)
    {
        _open.Rows!.Add(row);
        Count++;
        if ((_open.Bytes += StatementMemory.SizeOf(row)) < PageBytes)
            return;
        (Page full, _open) = (_open, new Page(Count));
        _pages.Add(full);
        full.IsCounted = !_memory.IsFull;
        if (full.IsCounted)
            _memory.Add(full.Bytes);
        else
            Cache(full);
    }

    /// <summary>Frees the pages whose rows all lie before an index.</summary>
    public void ReleaseBefore(long index)
    {
        for (; _releasedCount < _pages.Count && EndOf(_releasedCount) <= index; _releasedCount++)
        {
            Page page = _pages[_releasedCount];
            page.Rows = null;
            if (page.IsCounted)
                _memory.Remove(page.Bytes);
            else
                _cached.Remove(page);
        }

        if (_releasedCount <= _pages.Count / 2)
            return;
        _pages.RemoveRange(0, _releasedCount);
        _releasedCount = 0;
    }

    /// <summary>Begins the next partition.</summary>
    public void Clear()
    {
        Dispose();
        _pages.Clear();
        _cached.Clear();
        _open.Rows!.Clear();
        (_open.First, _open.Bytes, _lastRead, _file, _releasedCount, Count, IsComplete) = (0, 0, null, null, 0, 0, false);
    }

    public void Dispose()
    {
        _file?.Dispose();
        _memory.Dispose();
        _buffers.Dispose();
    }

    private long EndOf(int page) => page + 1 < _pages.Count ? _pages[page + 1].First : _open.First;

    private Page Read(long index)
    {
        Invariant.Require(_releasedCount < _pages.Count && index >= _pages[_releasedCount].First);
        int low = _releasedCount;
        for (int high = _pages.Count - 1; low < high;)
        {
            int middle = (low + high + 1) / 2;
            (low, high) = _pages[middle].First <= index ? (middle, high) : (low, middle - 1);
        }

        Page page = _pages[low];
        page.ReadAt = ++_readCount;
        if (page.Rows is null)
        {
            long offset = page.Offset!.Value;
            page.Rows = _file!.ReadBlock(ref offset);
            Cache(page);
        }

        return page;
    }

    private void Cache(Page page)
    {
        if (_cached.Count == CachedPagesMax)
        {
            Page oldest = _cached.MinBy(static each => each.ReadAt)!;
            if (oldest.Offset is null)
                Write(oldest);
            oldest.Rows = null;
            _cached.Remove(oldest);
        }

        page.ReadAt = ++_readCount;
        _cached.Add(page);
        _buffers.Hold(_cached.Count, _cached.Count, page.Bytes);
    }

    private void Write(Page page)
    {
        _file ??= run.Memory.CreateFile(SpillFile.SequentialBlockBytes);
        page.Offset = _file.Length;
        _file.WriteBlock(page.Rows!);
        run.Profile?.AddSpilled(_file.Length - page.Offset.Value);
    }

    private sealed class Page(long first)
    {
        public long First { get; set; } = first;

        /// <summary>Null if the page is only in the file, or has been released.</summary>
        public List<SqlValue[]>? Rows { get; set; } = [];

        public long Bytes { get; set; }

        /// <summary>Whether the page stays in memory, as part of the operator's share.</summary>
        public bool IsCounted { get; set; }

        /// <summary>The page's place in the file, or null if it has not been written.</summary>
        public long? Offset { get; set; }

        public long ReadAt { get; set; }
    }
}
