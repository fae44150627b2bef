using System.Buffers.Binary;
using System.Text;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>An SSTable's properties block: named numbers (eight bytes each, little-endian) and two block handles.</summary>
/// <remarks>A name never changes its meaning, and a reader skips unknown names. The names have no <c>shardforge.</c> prefix.</remarks>
internal sealed record TableProperties
{
    public long Entries { get; init; }

    public long Deletes { get; init; }

    public long RangeDeletes { get; init; }

    public long DataBlocks { get; init; }

    public long KeyBytes { get; init; }

    public long ValueBytes { get; init; }

    /// <summary>The length of the version suffix, which the Bloom filter does not hash.</summary>
    public int VersionSuffixBytes { get; init; }

    /// <summary>The number of index levels: 2 in format 3, and 1 in format 2.</summary>
    public int IndexLevels { get; init; } = 1;

    /// <summary>The number of data blocks in each index partition but the last, a power of two. Only in format 3.</summary>
    public int PartitionBlocks { get; init; }

    /// <summary>The offset at which the data blocks end. Only in format 3.</summary>
    public long DataEnd { get; init; }

    /// <summary>The bounds of the timestamps of all entries. Format 2 has none.</summary>
    public TimestampBounds Timestamps { get; init; } = TimestampBounds.All;

    /// <summary>The number of filter pages, of which <see cref="Filter"/> is the first. Only in format 3.</summary>
    public int FilterPageCount { get; init; }

    public int FilterProbes { get; init; }

    public ulong SmallestSequence { get; init; }

    public ulong LargestSequence { get; init; }

    public BlockHandle Filter { get; init; }

    public BlockHandle Tombstones { get; init; }

    /// <summary>Returns the pages of the filter of an SSTable in format 3, which has one.</summary>
    /// <exception cref="CorruptionException">They are malformed, or not within the file.</exception>
    public FilterPages GetFilterPages(string path, long fileBytes)
    {
        FilterPages pages = new(Filter, FilterPageCount, FilterProbes);
        if (!pages.IsWellFormed)
            throw new CorruptionException(path, Filter.Offset, "the properties have a valid checksum, but describe a malformed filter.");
        TableFormat.CheckHandle(path, fileBytes, pages.First);
        TableFormat.CheckHandle(path, fileBytes, pages.Handle(pages.Count - 1));
        return pages;
    }

    public void Write(BlockBuilder block)
    {
        // The names must be in sorted order, as in any block.
        WriteNumber(block, "data.blocks", (ulong)DataBlocks);
        WriteOfFormat3(block, "data.end", (ulong)DataEnd);
        WriteNumber(block, "deletes", (ulong)Deletes);
        WriteNumber(block, "entries", (ulong)Entries);
        WriteHandle(block, "filter", Filter);
        WriteOfFormat3(block, "filter.pages", (ulong)FilterPageCount);
        WriteOfFormat3(block, "filter.probes", (ulong)FilterProbes);
        WriteNumber(block, "index.levels", (ulong)IndexLevels);
        WriteOfFormat3(block, "index.partition.blocks", (ulong)PartitionBlocks);
        WriteNumber(block, "key.bytes", (ulong)KeyBytes);
        WriteNumber(block, "range.deletes", (ulong)RangeDeletes);
        WriteNumber(block, "sequence.largest", LargestSequence);
        WriteNumber(block, "sequence.smallest", SmallestSequence);
        WriteOfFormat3(block, "timestamp.newest", Timestamps.Newest);
        WriteOfFormat3(block, "timestamp.oldest", Timestamps.Oldest);
        WriteOfFormat3(block, "timestamp.second", Timestamps.Second);
        WriteHandle(block, "tombstones", Tombstones);
        WriteNumber(block, "value.bytes", (ulong)ValueBytes);
        WriteNumber(block, "version.suffix.bytes", (ulong)VersionSuffixBytes);
    }

    public static TableProperties Read(in BlockView block)
    {
        Dictionary<string, byte[]> values = new(StringComparer.Ordinal);
        BlockCursor cursor = new();
        cursor.Open(block);
        for (cursor.SeekFirst(); cursor.IsValid; cursor.MoveNext())
            values[Encoding.UTF8.GetString(cursor.Key)] = cursor.Value.ToArray();
        return new()
        {
            Entries = (long)Number(values, "entries"),
            Deletes = (long)Number(values, "deletes"),
            RangeDeletes = (long)Number(values, "range.deletes"),
            DataBlocks = (long)Number(values, "data.blocks"),
            KeyBytes = (long)Number(values, "key.bytes"),
            ValueBytes = (long)Number(values, "value.bytes"),
            VersionSuffixBytes = (int)Number(values, "version.suffix.bytes"),
            IndexLevels = (int)Number(values, "index.levels"),
            PartitionBlocks = (int)Number(values, "index.partition.blocks"),
            DataEnd = (long)Number(values, "data.end"),
            Timestamps = values.ContainsKey("timestamp.newest")
                ? new(Number(values, "timestamp.oldest"), Number(values, "timestamp.second"), Number(values, "timestamp.newest"))
                : TimestampBounds.All,
            FilterPageCount = (int)Number(values, "filter.pages"),
            FilterProbes = (int)Number(values, "filter.probes"),
            SmallestSequence = Number(values, "sequence.smallest"),
            LargestSequence = Number(values, "sequence.largest"),
            Filter = Handle(values, "filter"),
            Tombstones = Handle(values, "tombstones"),
        };
    }

    private void WriteOfFormat3(BlockBuilder block, string name, ulong number)
    {
        if (IndexLevels > 1)
            WriteNumber(block, name, number);
    }

    private static void WriteNumber(BlockBuilder block, string name, ulong number)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, number);
        block.Add(Encoding.UTF8.GetBytes(name), EntryTrailer.Of(0, EntryKind.Put), bytes);
    }

    private static void WriteHandle(BlockBuilder block, string name, BlockHandle handle)
    {
        if (handle.IsNone)
            return;
        Span<byte> bytes = stackalloc byte[BlockHandle.EncodedBytesMax];
        block.Add(Encoding.UTF8.GetBytes(name), EntryTrailer.Of(0, EntryKind.Put), bytes[..handle.Write(bytes)]);
    }

    private static ulong Number(Dictionary<string, byte[]> values, string name) =>
        values.TryGetValue(name, out byte[]? bytes) && bytes.Length == sizeof(ulong) ? BinaryPrimitives.ReadUInt64LittleEndian(bytes) : 0;

    private static BlockHandle Handle(Dictionary<string, byte[]> values, string name)
    {
        if (!values.TryGetValue(name, out byte[]? bytes))
            return default;
        if (!BlockHandle.TryRead(bytes, out BlockHandle handle))
            BlockView.ThrowMalformed();
        return handle;
    }
}
