using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Collects the index of an SSTable that is being written, whole or in partitions (<see cref="TableFormat"/>). Reusable.</summary>
/// <remarks>Finished partitions wait here until the data blocks are written, because readers rely on those being contiguous.</remarks>
internal sealed class BlockIndexBuilder : IDisposable
{
    private const int KeptBytesMax = 64 * 1024;

    private readonly BlockBuilder _block = new(1);

    // | block length 4 | block | for each finished partition
    private readonly NativeList<byte> _finished = new(8 * 1024);
    private readonly List<(byte[] Separator, ulong Trailer, TimestampBounds Timestamps)> _partitions = [];
    private TimestampBounds _timestamps = TimestampBounds.None;
    private ulong _lastTrailer;
    private int _partitionBlocks;

    public delegate BlockHandle BlockSink(ReadOnlySpan<byte> block, bool compress);

    public long EstimatedBytes => _finished.Count + _block.EstimatedBytes;

    /// <summary>Empties the builder.</summary>
    /// <param name="partitionBlocks">The number of data blocks in each partition, or 0 for an index of one level.</param>
    public void Reset(int partitionBlocks = 0)
    {
        _block.Reset();
        _finished.Clear(KeptBytesMax);
        _partitions.Clear();
        (_partitionBlocks, _timestamps) = (partitionBlocks, TimestampBounds.None);
    }

    public void Add(ReadOnlySpan<byte> separator, ulong trailer, BlockHandle handle, TimestampBounds timestamps)
    {
        AddEntry(separator, trailer, handle, timestamps);
        (_lastTrailer, _timestamps) = (trailer, _timestamps.With(timestamps));
        if (_block.EntryCount == _partitionBlocks)
            FinishPartition();
    }

    /// <summary>Writes the partitions, if there are any. Call it once, after the last data block.</summary>
    public void WritePartitions(BlockSink write)
    {
        if (_partitionBlocks == 0)
            return;
        if (!_block.IsEmpty)
            FinishPartition();
        ReadOnlySpan<byte> rest = _finished.Span;
        foreach ((byte[] separator, ulong trailer, TimestampBounds timestamps) in _partitions)
        {
            ReadOnlySpan<byte> block = rest.Slice(sizeof(int), BinaryPrimitives.ReadInt32LittleEndian(rest));
            AddEntry(separator, trailer, write(block, compress: true), timestamps);
            rest = rest[(sizeof(int) + block.Length)..];
        }
    }

    /// <summary>Returns the block that the footer names: the whole index, or the list of its partitions.</summary>
    public ReadOnlySpan<byte> Finish() => _block.Finish();

    public void Dispose()
    {
        _block.Dispose();
        _finished.Dispose();
    }

    private void AddEntry(ReadOnlySpan<byte> separator, ulong trailer, BlockHandle handle, TimestampBounds timestamps)
    {
        Span<byte> value = stackalloc byte[BlockHandle.EncodedBytesMax + TimestampBounds.EncodedBytesMax];
        int bytes = handle.Write(value);
        if (_partitionBlocks > 0)
            bytes += timestamps.Write(value[bytes..]);
        _block.Add(separator, trailer, value[..bytes]);
    }

    private void FinishPartition()
    {
        _partitions.Add((_block.LastKey.ToArray(), _lastTrailer, _timestamps));
        ReadOnlySpan<byte> block = _block.Finish();
        Span<byte> target = _finished.Reserve(sizeof(int) + block.Length);
        BinaryPrimitives.WriteInt32LittleEndian(target, block.Length);
        block.CopyTo(target[sizeof(int)..]);
        _finished.Advance(sizeof(int) + block.Length);
        _block.Reset();
        _timestamps = TimestampBounds.None;
    }
}
