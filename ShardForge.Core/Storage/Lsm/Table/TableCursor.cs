namespace ShardForge.Storage.Lsm.Table;

/// <summary>A cursor over one SSTable, which keeps its current block pinned. A subclass can continue into adjacent SSTables.</summary>
internal unsafe class TableCursor(bool fillCache) : EntryCursor
{
    private readonly BlockCursor _data = new();
    private bool _fillsCache = fillCache;
    private readonly ReadBuffer _buffer = new();
    private TableReader? _table;
    private BlockPin _pin;
    private PartitionPin _partition;
    private TimestampWindow? _window;
    private byte[]? _windowEnd;
    private bool _wasUnused;    // whether the pinned block had no hits before a cursor with a window came to it
    private int _block = -1;    // the pinned block, or -1
    private int _prepared = -1; // the block found by PrepareSeek, or -1

    /// <summary>Switches to an SSTable, with no current entry. The caller holds a version that contains it.</summary>
    public void Open(TableReader table)
    {
        Unpin();
        _partition.Release();
        (_table, _prepared) = (table, -1);
    }

    /// <summary>Sets whether blocks read from now on are added to the block cache.</summary>
    public void FillCache(bool fills) => _fillsCache = fills;

    /// <summary>Lets the cursor, which then moves only forward, skip the blocks without a timestamp of a window.</summary>
    /// <param name="window">The timestamps, or null to skip nothing.</param>
    /// <param name="end">The key from which on no entry is wanted, or null.</param>
    public void SkipOutside(TimestampWindow? window, byte[]? end) => (_window, _windowEnd) = (window, end);

    public override void SeekFirst() => ToFirstFrom(0);

    public override void SeekLast() => ToLastFrom(LastBlock);

    public override void Seek(ReadOnlySpan<byte> key, ulong trailer)
    {
        int block = _prepared >= 0 ? _prepared : FindBlock(key, trailer);
        Invariant.Check(block == FindBlock(key, trailer));
        _prepared = -1;
        if (NextWanted(block) is var wanted && wanted != block)
        {
            block = wanted;
        }
        else if (OpenBlock(block))
        {
            if (_table!.TryBuildTags(_pin.Block))
                _data.Seek(_pin.Block, key, trailer);
            else
                _data.Seek(key, trailer);
            if (_data.IsValid)
            {
                Stand();
                return;
            }

            block++;
        }

        ToFirstFrom(block);
    }

    public override void PrepareSeek(ReadOnlySpan<byte> key, ulong trailer) =>
        _table!.PrefetchBlock(_prepared = FindBlock(key, trailer), ref _partition);

    public override void SeekBefore(ReadOnlySpan<byte> key, ulong trailer)
    {
        // The preceding entry is in the block that could hold (key, trailer), or is the last entry of the block before.
        int block = FindBlock(key, trailer);
        if (block == _table!.BlockCount)
        {
            ToLastFrom(LastBlock);
            return;
        }

        OpenBlock(block);
        _data.SeekBefore(key, trailer);
        if (_data.IsValid)
            Stand();
        else
            ToLastFrom(block - 1);
    }

    public override void MoveNext()
    {
        if (_data.MoveNext())
            Stand();
        else
            ToFirstFrom(_block + 1);
    }

    public override bool TryReadAhead(ReadAheadBatch entries, ulong sequence, ReadOnlySpan<byte> end)
    {
        bool endsBefore = _table!.Index.Separator(_block, ref _partition).SequenceCompareTo(end) < 0;
        if (!_data.TryReadAhead(entries, sequence, endsBefore ? [] : end))
            return false;
        entries.DistanceOfNext = _table.PrefetchNext(_block, _pin.Block, ref _partition);
        Stand();
        return true;
    }

    /// <summary>Whether <see cref="MoveNext"/> would read another block, and begin to read ahead.</summary>
    public bool IsAtBlockEnd => _data.IsAtLast;

    public override void MovePrevious()
    {
        _data.MovePrevious();
        if (_data.IsValid)
            Stand();
        else
            ToLastFrom(_block - 1);
    }

    /// <summary>Unpins the current block, leaving no current entry.</summary>
    protected void Close() => Unpin();

    public override void Dispose()
    {
        Unpin();
        _partition.Release();
        _buffer.Dispose();
        _table = null;
    }

    /// <summary>Whether a cursor with a window wants no key from the given one on.</summary>
    protected bool IsBeyondWindow(ReadOnlySpan<byte> key) => _windowEnd is not null && key.SequenceCompareTo(_windowEnd) >= 0;

    /// <summary>Opens the next SSTable, if there is one.</summary>
    protected virtual bool TryOpenNextTable() => false;

    /// <summary>Opens the previous SSTable, if there is one.</summary>
    protected virtual bool TryOpenPreviousTable() => false;

    private int LastBlock => _table!.BlockCount - 1;

    private int FindBlock(ReadOnlySpan<byte> key, ulong trailer) => _table!.Index.Find(key, trailer, ref _partition);

    private int NextWanted(int block) => _window is { } window ? _table!.NextBlockIn(block, window, _windowEnd, ref _partition) : block;

    private void Stand() => SetCurrent(_data.KeyAt, _data.KeyBytes, _data.Trailer, _data.ValueAt, _data.ValueBytes);

    private void ToFirstFrom(int block)
    {
        do
        {
            for (; OpenBlock(block = NextWanted(block)); block++)
            {
                _data.SeekFirst();
                if (!_data.IsValid)
                    continue;
                Stand();
                return;
            }

            block = 0;
        }
        while (TryOpenNextTable());
    }

    private void ToLastFrom(int block)
    {
        Invariant.Check(_window is null);
        do
        {
            for (; OpenBlock(block); block--)
            {
                _data.SeekLast();
                if (!_data.IsValid)
                    continue;
                Stand();
                return;
            }

            if (!TryOpenPreviousTable())
                return;
            block = LastBlock;
        }
        while (true);
    }

    /// <returns>False if there is no such block, which leaves no current entry.</returns>
    private bool OpenBlock(int block)
    {
        if ((uint)block >= (uint)_table!.BlockCount)
        {
            Unpin();
            return false;
        }

        if (block == _block)
            return true;
        Unpin();
        _pin = _table.Pin(block, _fillsCache, _buffer, ref _partition, _window);
        _wasUnused = _window is not null && _pin.Block->Uses == 0;
        _block = block;
        _data.Open(BlockView.Of(_pin.Block));
        return true;
    }

    private void Unpin()
    {
        Invalidate();
        _data.Close();

        // The point reads of the keys that the cursor has found must not make the block look hot.
        if (_wasUnused)
            _pin.Block->Uses = 0;
        _wasUnused = false;
        _pin.Release();
        _pin = default;
        _block = -1;
    }
}
