using System.Numerics;
using K4os.Compression.LZ4;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Writes one SSTable from entries in sorted order. <see cref="TableFormat"/> describes the format.</summary>
/// <remarks>
/// The file is written under its final name: nothing reads it until a manifest edit adds it, and otherwise the next open deletes it. Not
/// thread-safe. After a failure the caller closes and deletes the file. Buffers that the writer created itself are freed by <c>Finish</c>,
/// or else by the garbage collector.
/// </remarks>
internal sealed class SstWriter(
    IFile file, ulong number, LsmOptions options, int suffixBytes, Action<int> written, TableBuffers? buffers = null)
{
    /// <summary>The initial size of the output buffer.</summary>
    public const int PendingBytes = WriteBytes + (16 * 1024);

    private const int WriteBytes = 256 * 1024;

    // After this many consecutive incompressible blocks, compression is tried on only one block in this many, because it is the largest
    // cost of writing.
    private const int ProbeBlocks = 16;

    private const int ScannedBlockFactor = 4;

    private long _plainBlocks;
    private readonly PageFit? _fit;
    private int _blockBytes = options.BlockBytes;       // the size at which the current data block is full
    private readonly TableBuffers _buffers = (buffers ?? new TableBuffers()).Begin(options.RestartInterval);
    private byte[] _smallest = [], _largest = [], _tombstonesStart = [], _tombstonesEnd = [];
    private bool _largestIsExclusive, _headerWritten;
    private long _offset, _entries, _deletes, _tombstones, _blocks, _keyBytes, _valueBytes;
    private ulong _lastTrailer, _smallestSequence = ulong.MaxValue, _largestSequence;
    private TimestampBounds _blockTimestamps = TimestampBounds.None, _timestamps = TimestampBounds.None;

    /// <summary>Whether to write format 3, which releases up to 0.5 cannot read. Otherwise the SSTable gets format 2.</summary>
    public bool IsPartitioned
    {
        get;
        init
        {
            field = value;
            _buffers.Index.Reset(PartitionBlocks);
            _fit = value ? PageFit.For(file, options.BlockBytes) : null;
        }
    }

    /// <inheritdoc cref="StorageEngineContext.ScannedPrefix"/>
    public ReadOnlyMemory<byte> ScannedPrefix { get; init; }

    /// <summary>The approximate size of the file if it were finished now.</summary>
    public long EstimatedBytes => _offset + _buffers.Pending.Count + _buffers.Data.EstimatedBytes + _buffers.Index.EstimatedBytes
        + (_buffers.Hashes.Count * options.BloomBitsPerKey / 8);

    /// <summary>The number of keys whose hashes the writer holds for the Bloom filter, in eight bytes each.</summary>
    public int HashCount => _buffers.Hashes.Count;

    public bool IsEmpty => _entries == 0 && _tombstones == 0;

    public long Entries => _entries;

    /// <summary>The key that was added last. It is valid until <see cref="Finish"/>.</summary>
    public ReadOnlySpan<byte> LastKey => _buffers.Data.LastKey;

    private long NextOffset => _offset + _buffers.Pending.Count;

    // An index partition and a filter page each have about the size of a data block, up to the default size of that.
    private int PartitionBlocks => IsPartitioned ? Math.Min(IndexPartition.BlocksMax, PowerOfTwoBelow(options.BlockBytes / 32)) : 0;

    private int FilterPageLines => Math.Min(FilterPages.LinesMax, PowerOfTwoBelow(options.BlockBytes / BloomFilter.LineBytes));

    public void Add(ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> value)
    {
        Invariant.Check(_tombstones == 0);
        Invariant.Check(_entries == 0 || EntryTrailer.Compare(LastKey, _lastTrailer, key, trailer) < 0);
        if (!_buffers.Data.IsEmpty && IsBlockFull(key, _buffers.Data.EstimatedBytes + key.Length + value.Length))
            FinishDataBlock(key, trailer);
        if (_fit is not null && _buffers.Data.IsEmpty)
            _blockBytes = _fit.NextBlockBytes(Math.Max(TableFormat.HeaderBytes, NextOffset), key.Length + value.Length);
        if (_entries == 0)
            _smallest = key.ToArray();

        if (options.BloomBitsPerKey > 0)
        {
            ulong hash = BloomFilter.Hash(key, suffixBytes);
            if (_buffers.Hashes.Count == 0 || _buffers.Hashes[^1] != hash)
                _buffers.Hashes.Add(hash);
        }

        _buffers.Data.Add(key, trailer, value);
        _blockTimestamps = _blockTimestamps.With(TimestampBounds.Of(key, suffixBytes));
        _lastTrailer = trailer;
        _entries++;
        _keyBytes += key.Length;
        _valueBytes += value.Length;
        if (EntryTrailer.Kind(trailer) == EntryKind.Delete)
            _deletes++;
        NoteSequence(EntryTrailer.Sequence(trailer));
    }

    /// <summary>Adds all of the SSTable's range tombstones. Call it once, after the last entry.</summary>
    /// <param name="tombstones">The tombstones, by start key and then newest first. They may overlap, because different snapshots see
    /// different ones.</param>
    public void AddTombstones(IReadOnlyList<RangeTombstone> tombstones)
    {
        Invariant.Check(_tombstones == 0);
        foreach (RangeTombstone tombstone in tombstones)
        {
            _buffers.Meta.Add(tombstone.Start, EntryTrailer.Of(tombstone.Sequence, EntryKind.RangeDelete), tombstone.End);
            if (_tombstones++ == 0)
                _tombstonesStart = tombstone.Start;
            if (tombstone.End.AsSpan().SequenceCompareTo(_tombstonesEnd) > 0)
                _tombstonesEnd = tombstone.End;
            NoteSequence(tombstone.Sequence);
        }
    }

    /// <summary>Writes the filter, index and footer, and fsyncs the file.</summary>
    public TableSummary Finish()
    {
        Invariant.Check(!IsEmpty);
        _largest = LastKey.ToArray();
        if (!_buffers.Data.IsEmpty)
            FinishDataBlock(default, 0);
        long dataEnd = NextOffset;
        BlockHandle tombstones = default;
        FilterPages filter = _buffers.Hashes.Count == 0 ? default : IsPartitioned ? WriteFilterPages() : new(WriteFilter(), 1, Probes: 0);
        if (_tombstones > 0)
        {
            IncludeTombstones();
            tombstones = WriteBlock(_buffers.Meta.Finish(), compress: true);
            _buffers.Meta.Reset();
        }

        _buffers.Index.WritePartitions(WriteBlock);
        new TableProperties
        {
            IndexLevels = IsPartitioned ? 2 : 1,
            PartitionBlocks = PartitionBlocks,
            DataEnd = dataEnd,
            Timestamps = _timestamps,
            FilterPageCount = filter.Count,
            FilterProbes = filter.Probes,
            Entries = _entries,
            Deletes = _deletes,
            RangeDeletes = _tombstones,
            DataBlocks = _blocks,
            KeyBytes = _keyBytes,
            ValueBytes = _valueBytes,
            VersionSuffixBytes = suffixBytes,
            SmallestSequence = _smallestSequence,
            LargestSequence = _largestSequence,
            Filter = filter.First,
            Tombstones = tombstones,
        }.Write(_buffers.Meta);
        BlockHandle properties = WriteBlock(_buffers.Meta.Finish(), compress: false);
        BlockHandle index = WriteBlock(_buffers.Index.Finish(), compress: true);
        Span<byte> footer = stackalloc byte[TableFormat.FooterBytes];
        TableFormat.WriteFooter(footer, new(index, properties, number, IsPartitioned));
        Append(footer);
        WritePending();
        _buffers.Reset();
        if (buffers is null)
            _buffers.Dispose();
        file.Flush();
        Invariant.Check(index.Offset + index.Bytes + TableFormat.BlockTrailerBytes + TableFormat.FooterBytes == _offset);
        Invariant.Check(_smallest.AsSpan().SequenceCompareTo(_largest) <= 0);
        return new TableSummary(
            _offset, _smallest, _largest, _largestIsExclusive, _smallestSequence, _largestSequence, _entries, _deletes, _tombstones);
    }

    private static int PowerOfTwoBelow(int number) => 1 << BitOperations.Log2((uint)number);

    private bool IsBlockFull(ReadOnlySpan<byte> nextKey, long bytes) => bytes > _blockBytes && !StaysWithNewer(nextKey, bytes)
        && (bytes > (long)ScannedBlockFactor * options.BlockBytes || ScannedPrefix.IsEmpty || !nextKey.StartsWith(ScannedPrefix.Span));

    // Whoever reads a change often needs the version before it too, so a block grows a little to keep the two together.
    private bool StaysWithNewer(ReadOnlySpan<byte> nextKey, long bytes) =>
        IsPartitioned && bytes <= options.BlockBytes + (options.BlockBytes / 2) && KeyGroup.Same(LastKey, nextKey, suffixBytes);

    private void NoteSequence(ulong sequence)
    {
        _smallestSequence = Math.Min(_smallestSequence, sequence);
        _largestSequence = Math.Max(_largestSequence, sequence);
    }

    private void IncludeTombstones()
    {
        if (_entries == 0 || _tombstonesStart.AsSpan().SequenceCompareTo(_smallest) < 0)
            _smallest = _tombstonesStart;
        if (_entries > 0 && _tombstonesEnd.AsSpan().SequenceCompareTo(_largest) <= 0)
            return;
        _largest = _tombstonesEnd;
        _largestIsExclusive = true;
    }

    private void FinishDataBlock(ReadOnlySpan<byte> nextKey, ulong nextTrailer)
    {
        int estimatedBytes = _buffers.Data.EstimatedBytes;
        ReadOnlySpan<byte> block = _buffers.Data.Finish();
        BlockHandle handle = WriteBlock(block, compress: _plainBlocks < ProbeBlocks || _plainBlocks % ProbeBlocks == 0, estimatedBytes);
        _plainBlocks = handle.Bytes < block.Length ? 0 : _plainBlocks + 1;
        _blocks++;
        TimestampBounds bounds = _blockTimestamps;
        (_timestamps, _blockTimestamps) = (_timestamps.With(bounds), TimestampBounds.None);

        // If one key spans both blocks, only the trailer can separate them. Otherwise use a short separator key.
        if (nextTrailer != 0 && nextKey.SequenceEqual(LastKey))
            _buffers.Index.Add(LastKey, _lastTrailer, handle, bounds);
        else
            _buffers.Index.Add(nextTrailer == 0 ? LastKey : Separator.Between(LastKey, nextKey), EntryTrailer.Oldest, handle, bounds);
        _buffers.Data.Reset();
    }

    private BlockHandle WriteBlock(ReadOnlySpan<byte> block, bool compress) => WriteBlock(block, compress, estimatedBytes: 0);

    // Only a data block has an estimated size, and is padded.
    private BlockHandle WriteBlock(ReadOnlySpan<byte> block, bool compress, int estimatedBytes)
    {
        if (!_headerWritten)
        {
            Span<byte> header = stackalloc byte[TableFormat.HeaderBytes];
            TableFormat.WriteHeader(header, IsPartitioned);
            _headerWritten = true;
            Append(header);
        }

        int lengthBytesMax = Varint.Bytes32Max;
        int compressedMax = compress && options.Compression == LsmCompression.Lz4
            ? LZ4Codec.MaximumOutputSize(block.Length) + lengthBytesMax
            : 0;
        Span<byte> target = _buffers.Pending.Reserve(Math.Max(compressedMax, block.Length) + byte.MaxValue + TableFormat.BlockTrailerBytes);
        int bytes = 0;
        BlockCompression compression = BlockCompression.None;
        if (compressedMax > 0)
        {
            int lengthBytes = Varint.Write(target, (uint)block.Length);
            int encoded = Lz4Encoder.Encode(block, target[lengthBytes..compressedMax]);

            // Keep the compressed form only if it saves an eighth; otherwise decompressing costs more than it saves.
            if (encoded > 0 && lengthBytes + encoded < block.Length - (block.Length / 8))
            {
                bytes = lengthBytes + encoded;
                compression = BlockCompression.Lz4;
            }
        }

        if (compression == BlockCompression.None)
        {
            block.CopyTo(target);
            bytes = block.Length;
        }

        if (estimatedBytes == 0
            || _fit?.FinishBlock(NextOffset, estimatedBytes, bytes + TableFormat.BlockTrailerBytes) is not (> 0 and byte padding))
            return Seal(target, bytes, (byte)compression);
        target.Slice(bytes, padding).Fill(padding);
        return Seal(target, bytes + padding, (byte)((byte)compression | TableFormat.PaddedFlag));
    }

    /// <summary>Builds the Bloom filter directly in the output buffer.</summary>
    private BlockHandle WriteFilter()
    {
        int bytes = BloomFilter.BytesFor(_buffers.Hashes.Count, options.BloomBitsPerKey);
        Span<byte> target = _buffers.Pending.Reserve(bytes + TableFormat.BlockTrailerBytes);
        BloomFilter.Build(_buffers.Hashes.Span, options.BloomBitsPerKey, target[..bytes]);
        return Seal(target, bytes, (byte)BlockCompression.None);
    }

    private FilterPages WriteFilterPages()
    {
        int lines = BloomFilter.Lines(_buffers.Hashes.Count, options.BloomBitsPerKey), pageLines = Math.Min(lines, FilterPageLines);
        int count = (lines + pageLines - 1) / pageLines, pageBytes = pageLines * BloomFilter.LineBytes;
        int bytes = checked((count * pageBytes) + BloomFilter.TailBytes);
        using NativeList<byte> buffer = new(bytes);
        Span<byte> filter = buffer.Reserve(bytes)[..bytes];
        BloomFilter.Build(_buffers.Hashes.Span, options.BloomBitsPerKey, filter);
        BlockHandle first = WriteBlock(filter[..pageBytes], compress: false);
        for (int page = 1; page < count; page++)
            WriteBlock(filter.Slice(page * pageBytes, pageBytes), compress: false);
        return new(first, count, BloomFilter.Probes(options.BloomBitsPerKey));
    }

    /// <summary>Appends the compression type and checksum to a block in the output buffer, and commits the block.</summary>
    private BlockHandle Seal(Span<byte> target, int bytes, byte compression)
    {
        long offset = NextOffset;
        target[bytes] = compression;
        uint crc = Crc32C.Append(TableFormat.BlockSeed(number, offset), target[..(bytes + 1)]);
        System.Buffers.Binary.BinaryPrimitives.WriteUInt32LittleEndian(target[(bytes + 1)..], crc);
        _buffers.Pending.Advance(bytes + TableFormat.BlockTrailerBytes);
        if (_buffers.Pending.Count >= WriteBytes)
            WritePending();
        return new BlockHandle(offset, bytes);
    }

    private void Append(ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(_buffers.Pending.Reserve(bytes.Length));
        _buffers.Pending.Advance(bytes.Length);
    }

    private void WritePending()
    {
        int bytes = _buffers.Pending.Count;
        file.Write(_buffers.Pending.Span, _offset);
        _offset += bytes;
        written(bytes);
        _buffers.Pending.Clear(TableBuffers.PendingKeptMax);
    }
}

/// <summary>The metadata that the manifest stores for an SSTable.</summary>
internal sealed record TableSummary(
    long Bytes, byte[] Smallest, byte[] Largest, bool LargestIsExclusive, ulong SmallestSequence, ulong LargestSequence, long Entries,
    long Deletes, long Tombstones);
