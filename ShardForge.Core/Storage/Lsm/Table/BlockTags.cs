using System.IO.Hashing;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// An in-memory search index for a cached block, with a hash tag, an offset and an abbreviated key (word) for each entry.
/// </summary>
/// <remarks>
/// <code>
/// tag     bits 16..31 of the hash of the entry's key group (the hash that filters use): a point read goes to its entry at once
/// offset  of the entry in the content
/// word    four bytes of the key, big-endian, zero-filled, after the prefix common to the block's keys: a seek finds its entry among them
/// </code>
/// The index is built on a block's second use, so a block that is read once does not pay for it. Nothing is stored on disk, because hashes
/// do not compress. Tags are compared with SIMD, and each match is verified against the entry's key. A block gets no index if it exceeds 64
/// KiB, has more entries than the reserved room, or has a very long key.
/// <para>The per-block methods skip tiered compilation: vector code is slow until optimized, and the cache is cold just when the code
/// is.</para>
/// <para>States: not built → being built by one thread (others search without it) → built, or permanently absent.</para>
/// </remarks>
internal static unsafe class BlockTags
{
    /// <summary>The size of the index per entry.</summary>
    public const int EntryBytes = 8;

    private const byte NotBuilt = 0, BeingBuilt = 1, Built = 2, Absent = 3;
    private const int EntriesMax = 4096, KeyBytesMax = 512;

    /// <summary>SSTables with shorter entries on average get no index, which would take too much of the cache.</summary>
    private const int BytesPerEntryMin = 24;

    /// <summary>
    /// Returns the number of index entries to reserve for each block of an SSTable: a quarter more than its average block has, rounded up
    /// to the SIMD width.
    /// </summary>
    public static int RoomFor(long entries, long blocks, long bytes)
    {
        if (blocks == 0 || entries == 0 || bytes / entries < BytesPerEntryMin)
            return 0;
        long usual = entries / blocks;
        return RoomAbove(usual + (usual / 4));
    }

    /// <summary>
    /// Returns the room needed by a block with unusually many entries, such as a block of short SQL index entries among rows.
    /// </summary>
    /// <returns>The larger room, or 0 if the block should keep its current room.</returns>
    public static int LargerRoomFor(CachedBlock* block) =>
        block->TagRoom > 0 && block->EntryCount > block->TagRoom && block->EntryCount <= EntriesMax
        && block->ContentBytes / block->EntryCount >= 2 * EntryBytes ? RoomAbove(block->EntryCount - 1) : 0;

    private static int RoomAbove(long entries) =>
        (int)Math.Min(EntriesMax, (entries + Vector256<ushort>.Count) / Vector256<ushort>.Count * Vector256<ushort>.Count);

    public static bool IsBuilt(CachedBlock* block) => Volatile.Read(ref block->TagState) == Built;

    public static void BuildOnce(CachedBlock* block, in BlockView view, int suffixBytes)
    {
        if (block->TagState != NotBuilt || Interlocked.CompareExchange(ref block->TagState, BeingBuilt, NotBuilt) != NotBuilt)
            return;
        Volatile.Write(ref block->TagState, TryFill(block, view, suffixBytes) ? Built : Absent);
    }

    /// <summary>Finds the first entry of the key's group at or after (key, trailer). Returns false if the block has none.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static bool Find(
        CachedBlock* block, in BlockView view, ReadOnlySpan<byte> key, ulong hash, ulong trailer, int suffixBytes, ref BlockSearch search)
    {
        ushort* tags = (ushort*)CachedBlock.Tags(block);
        ushort* offsets = Offsets(block);
        Vector256<ushort> wanted = Vector256.Create(Tag(hash));
        int count = block->EntryCount;
        for (int from = 0; from < count; from += Vector256<ushort>.Count)
        {
            uint matches = Vector256.Equals(Vector256.Load(tags + from), wanted).ExtractMostSignificantBits();
            for (; matches != 0; matches &= matches - 1)
            {
                int entry = from + BitOperations.TrailingZeroCount(matches);
                if (entry >= count)
                    return false;
                int restart = entry - (entry % view.RestartInterval);
                PrefetchAround(block, entry, restart);
                if (search.TryStand(view, entry, view.Start + offsets[entry], view.Start + offsets[restart], key, suffixBytes))
                    return search.ToAtOrAfter(view, key, trailer, suffixBytes);
            }
        }

        return false;
    }

    /// <summary>
    /// Prefetches what <see cref="Find"/> will read for its first candidate: the entry, its restart point and its trailer.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static void PrefetchEntry(CachedBlock* block, ulong hash)
    {
        int entry = new ReadOnlySpan<ushort>(CachedBlock.Tags(block), block->EntryCount).IndexOf(Tag(hash));
        if (entry >= 0)
            PrefetchAround(block, entry, entry - (entry % block->RestartInterval));
    }

    /// <summary>
    /// Returns the index of the first entry at or after (key, trailer), or the entry count if there is none. The tags must be built.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static int FindAtOrAfter(CachedBlock* block, in BlockView view, ReadOnlySpan<byte> key, ulong trailer)
    {
        int count = block->EntryCount, common = block->CommonBytes;
        Prefetch.Lines(Offsets(block), (2 * block->TagRoom) + (4 * count));
        if (common > 0)
        {
            // Read the first entry directly, to avoid a cache miss on the restart array at the end of the block.
            byte* first = view.Start;
            view.DecodeEntry(ref first, out _, out int firstBytes, out _);
            ReadOnlySpan<byte> prefix = new ReadOnlySpan<byte>(first, firstBytes)[..common];
            if (!key.StartsWith(prefix))
                return key.SequenceCompareTo(prefix) < 0 ? 0 : count;
        }

        uint* words = Words(block);
        uint word = Word(key[common..]);
        int low = 0, high;
        Vector256<uint> wanted = Vector256.Create(word);
        for (int from = 0; from < count; from += Vector256<uint>.Count)
        {
            int below = BitOperations.PopCount(Vector256.LessThan(Vector256.Load(words + from), wanted).ExtractMostSignificantBits());
            low += below;
            if (below < Vector256<uint>.Count)
                break;
        }

        // The slots after the last entry are padded with the maximum word, so keep the result within the entries.
        low = Math.Min(low, count);
        if (low < count)
            PrefetchAround(block, low, low - (low % view.RestartInterval));
        for (high = low; high < count && words[high] == word;)
            high++;
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            if (Compare(block, view, middle, key, trailer) < 0)
                low = middle + 1;
            else
                high = middle;
        }

        return low;
    }

    /// <summary>Returns the address of an entry.</summary>
    public static byte* Entry(CachedBlock* block, in BlockView view, int entry) => view.Start + Offsets(block)[entry];

    // The entry, its restart point and its trailer are in different cache lines, so prefetch them together.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void PrefetchAround(CachedBlock* block, int entry, int restart)
    {
        byte* content = CachedBlock.Content(block);
        Prefetch.Lines(content + Offsets(block)[entry], 192);
        Prefetch.Line(content + Offsets(block)[restart]);
        Prefetch.Line(content + block->TrailersAt + (entry * block->TrailerWidth));
    }

    private static ushort* Offsets(CachedBlock* block) => (ushort*)CachedBlock.Tags(block) + block->TagRoom;

    private static uint* Words(CachedBlock* block) => (uint*)(CachedBlock.Tags(block) + (4 * block->TagRoom));

    private static ushort Tag(ulong hash) => (ushort)(hash >> 16);

    private static uint Word(ReadOnlySpan<byte> key) => (uint)(AbbreviatedKey.Of(key) >> 32);

    private static int Compare(CachedBlock* block, in BlockView view, int entry, ReadOnlySpan<byte> key, ulong trailer)
    {
        byte* at = Entry(block, view, entry), restart = Entry(block, view, entry - (entry % view.RestartInterval));
        view.DecodeEntry(ref restart, out _, out int restartBytes, out _);
        view.DecodeEntry(ref at, out int shared, out int own, out _);
        if (shared > restartBytes)
            BlockView.ThrowMalformed();
        int order = new ReadOnlySpan<byte>(restart, shared).SequenceCompareTo(key[..Math.Min(shared, key.Length)]);
        if (order == 0)
            order = new ReadOnlySpan<byte>(at, own).SequenceCompareTo(key[shared..]);
        return order != 0 ? order : trailer.CompareTo(view.Trailer(entry));
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static bool TryFill(CachedBlock* block, in BlockView view, int suffixBytes)
    {
        if (view.EntryCount > block->TagRoom || block->TrailersAt > ushort.MaxValue)
            return false;
        ushort* tags = (ushort*)CachedBlock.Tags(block);
        ushort* offsets = Offsets(block);
        uint* words = Words(block);
        Span<byte> key = stackalloc byte[KeyBytesMax];
        if (view.EntryCount > 0 && !TryFindCommon(block, view, key))
            return false;
        byte* at = view.Start;
        for (int entry = 0; entry < view.EntryCount; entry++)
        {
            offsets[entry] = (ushort)(at - view.Start);
            view.DecodeEntry(ref at, out int shared, out int own, out int valueBytes);
            if (shared + own > KeyBytesMax)
                return false;
            new ReadOnlySpan<byte>(at, own).CopyTo(key[shared..]);
            tags[entry] = Tag(XxHash3.HashToUInt64(KeyGroup.Of(key[..(shared + own)], suffixBytes)));
            words[entry] = Word(key[Math.Min(block->CommonBytes, shared + own)..(shared + own)]);
            at += own + valueBytes;
        }

        // Pad the unused slots, which the vector comparisons also read.
        for (int entry = view.EntryCount; entry < block->TagRoom; entry++)
        {
            tags[entry] = 0;
            words[entry] = uint.MaxValue;
        }

        return true;
    }

    /// <summary>Computes the prefix common to all keys of the block, which is that of its first and last key.</summary>
    private static bool TryFindCommon(CachedBlock* block, in BlockView view, Span<byte> key)
    {
        int restart = view.RestartCount - 1;
        byte* at = view.Restart(restart);
        int keyBytes = 0;
        for (int entry = restart * view.RestartInterval; entry < view.EntryCount; entry++)
        {
            view.DecodeEntry(ref at, out int shared, out int own, out int valueBytes);
            keyBytes = shared + own;
            if (keyBytes > KeyBytesMax)
                return false;
            new ReadOnlySpan<byte>(at, own).CopyTo(key[shared..]);
            at += own + valueBytes;
        }

        block->CommonBytes = (ushort)view.RestartKey(0).CommonPrefixLength(key[..keyBytes]);
        return true;
    }
}
