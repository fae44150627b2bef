using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>A partition of an SSTable's index as a cached block, laid out so that finding a data block touches few cache lines.</summary>
/// <remarks>
/// <code>
/// header 64 | summary 8 × 8 | prefix 64 | cells 8 × n | words 8 × n | content |        n data blocks
///   prefix   what all separators start with, as far as it fits
///   words    the eight bytes of each separator after the prefix
///   summary  the last word of each group of sixteen
/// </code>
/// The partition holds the <see cref="BlockCache"/> cells of its data blocks, so an SSTable needs no memory for a block that is not
/// cached. In return, each cached data block pins its partition (<see cref="CachedBlock.Slot"/>). The caller of every method has pinned
/// the partition, or is in a read epoch in which it was cached.
/// </remarks>
internal static unsafe class IndexPartition
{
    /// <summary>The most data blocks that a partition may list.</summary>
    public const int BlocksMax = Groups * GroupWords;

    private const int Groups = 8, GroupWords = 16, PrefixRoom = 64;
    private const int PrefixAt = CachedBlock.Bytes + (Groups * sizeof(ulong)), CellsAt = PrefixAt + PrefixRoom;

    /// <summary>Returns the <see cref="CachedBlock.TagRoom"/> that makes room for everything before the content.</summary>
    public static int RoomFor(int blocks) => ((CellsAt - CachedBlock.Bytes) / BlockTags.EntryBytes) + (2 * blocks);

    public static nint* Cells(CachedBlock* partition) => (nint*)((byte*)partition + CellsAt);

    /// <summary>Returns the partition that has a cached data block's cell.</summary>
    public static CachedBlock* Of(CachedBlock* block) => (CachedBlock*)((byte*)(block->Cell - (block->Slot - 1)) - CellsAt);

    /// <summary>Fills in everything before the content of a partition that was just decoded.</summary>
    public static void Build(CachedBlock* partition, int blocks)
    {
        BlockView view = BlockView.Of(partition);
        if (view.EntryCount != blocks || view.RestartInterval != 1)
            BlockView.ThrowMalformed();
        ReadOnlySpan<byte> first = view.RestartKey(0);
        first = first[..Math.Min(PrefixRoom, first.CommonPrefixLength(view.RestartKey(blocks - 1)))];
        first.CopyTo(new Span<byte>((byte*)partition + PrefixAt, PrefixRoom));
        partition->CommonBytes = (ushort)first.Length;
        new Span<nint>(Cells(partition), blocks).Clear();
        ulong* words = Words(partition);
        for (int at = 0; at < blocks; at++)
        {
            ReadOnlySpan<byte> separator = view.RestartKey(at);
            if (separator.Length < first.Length)
                BlockView.ThrowMalformed();
            words[at] = AbbreviatedKey.Of(separator[first.Length..]);
        }

        for (int group = 0; group < Groups; group++)
            Summary(partition)[group] = words[Math.Min(blocks, (group + 1) * GroupWords) - 1];
    }

    /// <summary>Returns the first entry whose separator is at or after (key, trailer), or the number of entries if there is none.</summary>
    public static int Find(CachedBlock* partition, ReadOnlySpan<byte> key, ulong trailer)
    {
        Prefetch.Lines(partition, CellsAt);
        int count = partition->EntryCount;
        ReadOnlySpan<byte> prefix = new((byte*)partition + PrefixAt, partition->CommonBytes);
        if (!key.StartsWith(prefix))
            return key.SequenceCompareTo(prefix) < 0 ? 0 : count;
        ulong word = AbbreviatedKey.Of(key[prefix.Length..]);
        int from = GroupWords * AbbreviatedKey.LowerBound(Summary(partition), 0, Groups, word);
        if (from >= count)
            return count;
        ulong* words = Words(partition);
        Prefetch.Lines(words + from, GroupWords * sizeof(ulong));
        Prefetch.Lines(Cells(partition) + from, GroupWords * sizeof(ulong));
        int found = AbbreviatedKey.LowerBound(words, from, Math.Min(count, from + GroupWords), word);
        if (found == count || words[found] != word)
            return found;
        int end = word == ulong.MaxValue ? count : AbbreviatedKey.LowerBound(words, found, count, word + 1);
        return BlockView.Of(partition).FindSeparator(key, trailer, found, end);
    }

    private static ulong* Summary(CachedBlock* partition) => (ulong*)((byte*)partition + CachedBlock.Bytes);

    private static ulong* Words(CachedBlock* partition) => (ulong*)(Cells(partition) + partition->EntryCount);
}
