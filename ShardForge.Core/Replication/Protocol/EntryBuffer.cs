using System.Runtime.CompilerServices;

namespace ShardForge.Replication.Protocol;

/// <summary>A sortable log of writes, packed into byte blocks so that millions of them cost the garbage collector little.</summary>
/// <remarks>The format is that of <see cref="WriteRun"/>. Not thread-safe.</remarks>
/// <param name="expectedCount">The capacity, in entries, that is allocated as soon as there are more than a few.</param>
/// <param name="expectedBytes">The size of the first block, unless that would be large.</param>
internal sealed class EntryBuffer(int expectedCount = 0, long expectedBytes = int.MaxValue)
{
    // The GC frees small arrays cheaply but copies those that live long, and it never moves arrays on the large object heap. So a buffer
    // starts with small blocks, and switches to large ones as it grows.
    private const int SmallBlockBytes = 32 * 1024, SmallBlocksMax = 32, LargeBlockBytes = 128 * 1024;

    private const int FewEntries = 128, KeptBlocksMax = 16;

    private byte[][] _blocks = [];
    private long[] _places = [];

    // The blocks after those in use are left from before a truncation, or null.
    private int _blockCount, _freeBytes;

    public int Count { get; private set; }

    /// <summary>The size of the blocks in use.</summary>
    public long Bytes { get; private set; }

    /// <summary>The entries so far. Later ones do not change the run, but <see cref="Sort"/> and <see cref="Truncate"/> do.</summary>
    public WriteRun Run => new(_blocks, _places, first: 0, Count);

    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => value.CopyTo(AddBlank(key, value.Length));

    public void Add(in KeyWrite write) =>
        Add(new PackedWrite(write.Key.Span, write.Value.GetValueOrDefault().Span, write.Value is null, write.LifeMilliseconds));

    public void Add(scoped in PackedWrite write) =>
        write.Value.CopyTo(AddBlank(write.Key, write.IsDelete ? WriteRun.Delete : write.Value.Length, write.LifeMilliseconds));

    /// <summary>Adds an entry, and returns the room for its value, which the caller has to fill.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public Span<byte> AddBlank(scoped ReadOnlySpan<byte> key, int valueBytes, long lifeMilliseconds = 0)
    {
        int bytes = WriteRun.BytesOf(key.Length, valueBytes, lifeMilliseconds);
        if (bytes > _freeBytes)
            BeginBlock(bytes);
        if (Count == _places.Length)
            Reserve(Count >= FewEntries ? expectedCount : expectedCount == 0 ? 4 : Math.Min(expectedCount, FewEntries));
        byte[] block = _blocks[_blockCount - 1];
        int offset = block.Length - _freeBytes;
        _places[Count++] = ((long)(_blockCount - 1) << 32) + offset;
        _freeBytes -= bytes;
        return WriteRun.Write(block.AsSpan(offset, bytes), key, valueBytes, lifeMilliseconds);
    }

    /// <summary>Appends the entries of a run, whose blocks must not change afterwards. This buffer must not be truncated then.</summary>
    public void Add(WriteRun run)
    {
        // A page of wide rows has few entries, and its block is mostly empty. Keeping such blocks would fill the old generation.
        if (run.Blocks is [] or [_] or [_, null, ..])
        {
            for (int i = 0; i < run.Length; i++)
                Add(run.Read(i));
            return;
        }

        if (Count + run.Length > _places.Length)
            Reserve(Count + run.Length);
        foreach (long place in run.Places)
            _places[Count++] = place + ((long)_blockCount << 32);
        foreach (byte[] block in run.Blocks.TakeWhile(static block => block is not null))
            Use(block);
        _freeBytes = 0;
    }

    /// <summary>Removes the entries from a position on, whose memory the next ones overwrite. The buffer must not be sorted.</summary>
    public void Truncate(int count)
    {
        if (count == Count)
            return;
        long place = _places[Count = count];
        for (int last = (int)(place >> 32); _blockCount - 1 > last;)
        {
            Bytes -= _blocks[--_blockCount].Length;
            if (_blockCount >= KeptBlocksMax || _blocks[_blockCount].Length > SmallBlockBytes)
                _blocks[_blockCount] = null!;
        }

        _freeBytes = _blocks[_blockCount - 1].Length - unchecked((int)place);
    }

    /// <summary>Sorts the entries by key, and those of one key by their age.</summary>
    /// <returns>The lowest duplicate key, or null if all keys are distinct.</returns>
    public byte[]? Sort()
    {
        WriteRun run = Run;
        for (int i = RunSort.Sort(_blocks, _places.AsSpan(0, Count)) ? 1 : Count; i < Count; i++)
        {
            if (run.KeyAt(i - 1).SequenceEqual(run.KeyAt(i)))
                return run.KeyAt(i).ToArray();
        }

        return null;
    }

    private void Reserve(int count) => Array.Resize(ref _places, Math.Max(count, 2 * _places.Length));

    private void BeginBlock(int bytesMin)
    {
        long bytes = _blockCount >= SmallBlocksMax ? LargeBlockBytes
            : Math.Min(SmallBlockBytes, _blockCount == 0 ? expectedBytes : 4L * _blocks[_blockCount - 1].Length);
        Use(_blockCount < _blocks.Length && _blocks[_blockCount] is { } left && left.Length >= bytesMin
            ? left : GC.AllocateUninitializedArray<byte>((int)Math.Max(bytesMin, bytes)));
    }

    private void Use(byte[] block)
    {
        if (_blockCount == _blocks.Length)
            Array.Resize(ref _blocks, Math.Max(1, 2 * _blockCount));
        (_blocks[_blockCount++], _freeBytes) = (block, block.Length);
        Bytes += block.Length;
    }
}
