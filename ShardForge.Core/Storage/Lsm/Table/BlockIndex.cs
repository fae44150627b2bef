using System.Numerics;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Finds the data blocks of an open SSTable, which are numbered from 0, whether its index has one level or two.</summary>
/// <remarks>
/// <code>
/// format 3   top (in memory) ─► partition (in the block cache) ─► data block
/// format 2   top (in memory) ─► data block
/// </code>
/// A method named <c>Peek…</c> only looks at the cache, and its caller is in a read epoch. The others read the partition if they have to,
/// and leave it in the caller's <see cref="PartitionPin"/>. What they return is valid while that pin stays. Thread-safe.
/// </remarks>
internal sealed unsafe class BlockIndex : IDisposable
{
    /// <summary>Stands for a block's number if its partition is not cached.</summary>
    public const int Unknown = -1;

    private readonly TableReader _table;
    private readonly BlockCache _cache;
    private readonly SstIndex _top;
    private readonly int _shift, _mask;
    private readonly bool _isPartitioned;

    /// <param name="table">The SSTable, whose properties have been read and checked.</param>
    /// <param name="top">The block that the footer names. This object owns it.</param>
    /// <param name="cache">The block cache.</param>
    public BlockIndex(TableReader table, SstIndex top, BlockCache cache)
    {
        (_table, _top, _cache) = (table, top, cache);
        _isPartitioned = table.Properties.IndexLevels > 1;
        BlockCount = _isPartitioned ? (int)table.Properties.DataBlocks : top.BlockCount;
        _mask = table.Properties.PartitionBlocks - 1;
        _shift = BitOperations.PopCount((uint)_mask);
        cache.AddFixed(top.MemoryBytes);
    }

    /// <summary>The number of data blocks.</summary>
    public int BlockCount { get; }

    /// <summary>Does what <see cref="Find"/> does, or returns <see cref="Unknown"/>.</summary>
    public int Peek(ReadOnlySpan<byte> key, ulong trailer)
    {
        int number = _top.Find(key, trailer);
        if (!_isPartitioned || number == _top.BlockCount)
            return _isPartitioned ? BlockCount : number;
        CachedBlock* partition = BlockCache.Find(_top.Cell(number));
        return partition == null ? Unknown : (number << _shift) + IndexPartition.Find(partition, key, trailer);
    }

    /// <summary>Does the same when the block is known to lie between two blocks, inclusive.</summary>
    public int PeekAmong(ReadOnlySpan<byte> key, ulong trailer, int first, int last)
    {
        if (!_isPartitioned)
            return _top.View.FindSeparator(key, trailer, first, last);
        CachedBlock* partition = first >> _shift == last >> _shift ? BlockCache.Find(_top.Cell(first >> _shift)) : null;
        return partition == null ? Peek(key, trailer)
            : (first & ~_mask) + BlockView.Of(partition).FindSeparator(key, trailer, first & _mask, last & _mask);
    }

    /// <summary>Returns a block's cell, or null if there is no such block or its partition is not cached.</summary>
    public nint* PeekCell(int block)
    {
        if ((uint)block >= (uint)BlockCount)
            return null;
        if (!_isPartitioned)
            return _top.Cell(block);
        CachedBlock* partition = BlockCache.Find(_top.Cell(block >> _shift));
        return partition == null ? null : IndexPartition.Cells(partition) + (block & _mask);
    }

    /// <summary>
    /// Returns the first block that can hold an entry at or after (key, trailer), or <see cref="BlockCount"/> if there is none. With
    /// <paramref name="mayDefer"/>, the result is <see cref="Unknown"/> if the read of the partition was deferred.
    /// </summary>
    public int Find(ReadOnlySpan<byte> key, ulong trailer, ref PartitionPin pin, bool mayDefer = false)
    {
        int number = _top.Find(key, trailer);
        if (!_isPartitioned || number == _top.BlockCount)
            return _isPartitioned ? BlockCount : number;
        int first = number << _shift;
        return TryPin(first, ref pin, mayDefer) ? first + IndexPartition.Find(pin.Partition, key, trailer) : Unknown;
    }

    /// <summary>Pins a block's partition. Returns false if its read was deferred (<see cref="Reads.DeferredReads"/>).</summary>
    public bool TryPin(int block, ref PartitionPin pin, bool mayDefer = false)
    {
        if (!_isPartitioned || pin.Holds(block >> _shift))
            return true;
        int number = block >> _shift, blocks = Math.Min(_mask + 1, BlockCount - (number << _shift));
        pin.Replace(number, _table.PinMetadata(_top.Cell(number), _top.Handle(number), blocks, mayDefer));
        return pin.Partition != null;
    }

    public nint* Cell(int block, ref PartitionPin pin)
    {
        TryPin(block, ref pin);
        return _isPartitioned ? IndexPartition.Cells(pin.Partition) + (block & _mask) : _top.Cell(block);
    }

    /// <summary>Returns the <see cref="CachedBlock.Slot"/> of a block.</summary>
    public byte SlotOf(int block) => _isPartitioned ? (byte)((block & _mask) + 1) : (byte)0;

    public BlockHandle Handle(int block, ref PartitionPin pin)
    {
        if (!_isPartitioned)
            return _top.Handle(block);
        if (!BlockHandle.TryRead(Partition(block, ref pin).RestartValue(block & _mask), out BlockHandle handle))
            BlockView.ThrowMalformed();
        _table.CheckHandle(handle);
        return handle;
    }

    /// <summary>Returns a key at or above all keys of a block, and below those of the next.</summary>
    public ReadOnlySpan<byte> Separator(int block, ref PartitionPin pin) =>
        _isPartitioned ? Partition(block, ref pin).RestartKey(block & _mask) : _top.Separator(block);

    /// <summary>Returns the first block from the given one on that may have a timestamp of a window, or <see cref="BlockCount"/>.</summary>
    /// <param name="block">The first block to consider.</param>
    /// <param name="window">The timestamps.</param>
    /// <param name="end">The key at which the search may end, or null.</param>
    /// <param name="pin">The caller's partition.</param>
    public int NextIn(int block, TimestampWindow window, byte[]? end, ref PartitionPin pin)
    {
        while (_isPartitioned && block < BlockCount)
        {
            int number = block >> _shift, behind = Math.Min(BlockCount, (number + 1) << _shift);
            if (TimestampBounds.Read(_top.View.RestartValue(number)).Overlaps(window))
            {
                for (BlockView partition = Partition(block, ref pin); block < behind; block++)
                {
                    if (TimestampBounds.Read(partition.RestartValue(block & _mask)).Overlaps(window))
                        return block;
                    if (end is not null && partition.RestartKey(block & _mask).SequenceCompareTo(end) >= 0)
                        return BlockCount;
                }
            }

            block = end is not null && _top.Separator(number).SequenceCompareTo(end) >= 0 ? BlockCount : behind;
        }

        return block;
    }

    /// <summary>Returns the last of the consecutive blocks of a partition, from the given one on, that a window's scan reads.</summary>
    public int LastIn(int block, TimestampWindow window, ref PartitionPin pin)
    {
        if (!_isPartitioned)
            return BlockCount - 1;
        BlockView partition = Partition(block, ref pin);
        for (int at = (block & _mask) + 1; at < partition.EntryCount; at++, block++)
        {
            if (!TimestampBounds.Read(partition.RestartValue(at)).Overlaps(window))
                break;
        }

        return block;
    }

    /// <summary>Removes the SSTable's blocks from the cache, and frees the index. No reader may be left.</summary>
    public void Dispose()
    {
        _cache.AddFixed(-_top.MemoryBytes);
        if (_isPartitioned)
            _cache.RemovePartitions(_top.Cells, _top.BlockCount);
        else
            _cache.RemoveAll(_top.Cells, _top.BlockCount);
        _top.Dispose();
    }

    private BlockView Partition(int block, ref PartitionPin pin)
    {
        TryPin(block, ref pin);
        return BlockView.Of(pin.Partition);
    }
}
