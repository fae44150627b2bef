using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>The reusable working memory of an iterator: its cursors, the merging cursor, and buffers for one key and one value.</summary>
/// <remarks>
/// Belongs to one iterator at a time. The iterator object itself is new for each scan, so that a disposed iterator can never move another's
/// cursors.
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage(
    "Design", "CA1001", Justification = "Closed by each iterator, which leaves nothing to dispose.")]
internal sealed class ScanCursors
{
    /// <summary>A value buffer that grew beyond this size is not kept for the next scan.</summary>
    private const int ValueBytesMax = 1024 * 1024;

    private readonly List<LevelCursor> _runs = [];
    private readonly MergeCursor _merge = new([]);
    private EntryCursor[] _cursors = new EntryCursor[16];
    private byte[] _key = new byte[64], _value = [];
    private int _count, _runCount, _keyBytes, _valueBytes;

    /// <summary>Whether the blocks read are added to the block cache.</summary>
    public bool FillsCache { get; set; } = true;

    /// <summary>The arguments of <see cref="Table.TableCursor.SkipOutside"/> for each sorted run.</summary>
    public (TimestampWindow? Timestamps, byte[]? End) Window { get; set; }

    public ReadAheadBatch Ahead => field ??= new();

    public ReadOnlySpan<byte> SavedKey => _key.AsSpan(0, _keyBytes);

    public ReadOnlySpan<byte> SavedValue => _value.AsSpan(0, _valueBytes);

    public void Add(EntryCursor cursor)
    {
        if (_count == _cursors.Length)
            Array.Resize(ref _cursors, 2 * _count);
        _cursors[_count++] = cursor;
    }

    public void Add(TableRun run)
    {
        if (_runCount == _runs.Count)
            _runs.Add(new LevelCursor(fillCache: true));
        LevelCursor cursor = _runs[_runCount++];
        cursor.FillCache(FillsCache);
        cursor.SkipOutside(Window.Timestamps, Window.End);
        cursor.Open(run);
        Add(cursor);
    }

    /// <summary>Returns the merging cursor over the cursors added so far.</summary>
    public MergeCursor Open()
    {
        _merge.Open(_cursors, _count);
        return _merge;
    }

    /// <summary>Releases the blocks, SSTables and memtables, leaving this object ready for reuse.</summary>
    public void Close()
    {
        _merge.Dispose();
        Array.Clear(_cursors, 0, _count);
        _count = _runCount = 0;
        if (_value.Length > ValueBytesMax)
            _value = [];
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void SaveKey(ReadOnlySpan<byte> key)
    {
        if (_key.Length < key.Length)
            _key = new byte[Math.Max(key.Length, 2 * _key.Length)];
        ShortBytes.Copy(key, _key);
        _keyBytes = key.Length;
    }

    public void SaveValue(ReadOnlySpan<byte> value)
    {
        if (_value.Length < value.Length)
            _value = new byte[Math.Max(value.Length, 2 * _value.Length)];
        value.CopyTo(_value);
        _valueBytes = value.Length;
    }
}
