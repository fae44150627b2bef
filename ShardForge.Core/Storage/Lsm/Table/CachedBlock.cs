using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The header of a block in native memory. Room for the search index (tags) and then the content follow it.</summary>
/// <remarks>
/// <code>
/// header 64 | tags 2 × n | offsets 2 × n | words 4 × n | content |        on cache lines; n = tag room
/// </code>
/// The header holds the block's decoded tail, so that a search starts from one cache line. <see cref="BlockTags"/> describes tags, offsets
/// and words. An <see cref="IndexPartition"/> uses their room in its own way, and one of the <see cref="FilterPages"/> has none.
/// <para><b>Lifetime.</b> A block is read, inserted into its SSTable's cell (<see cref="BlockCache.Insert"/>), later unlinked, and freed
/// after a grace period (<see cref="ReadEpoch"/>) or, if pinned, by the last unpin. A reader must be in an epoch or hold a pin. The shard's
/// latch guards the links, queue and cell. The pin count is atomic. <see cref="Uses"/> is a hint that readers update without
/// synchronization.</para>
/// </remarks>
[StructLayout(LayoutKind.Explicit, Size = Bytes)]
internal unsafe struct CachedBlock
{
    public const int Bytes = 64;
    public const byte UsesMax = 3;
    private const int Orphan = 1 << 30;

    [FieldOffset(0)]
    public CachedBlock* Previous;

    [FieldOffset(8)]
    public CachedBlock* Next;

    /// <summary>The SSTable's cell that points to this block, or null if the block is not in the cache.</summary>
    [FieldOffset(16)]
    public nint* Cell;

    [FieldOffset(24)]
    private int _pins;

    [FieldOffset(28)]
    public int AllocatedBytes;

    [FieldOffset(32)]
    public ulong TrailerBase;

    [FieldOffset(40)]
    public int EntryCount;

    /// <summary>The offset in the content at which the entries end and the trailers begin.</summary>
    [FieldOffset(44)]
    public int TrailersAt;

    [FieldOffset(48)]
    public int ContentBytes;

    [FieldOffset(52)]
    public ushort TagRoom;

    [FieldOffset(54)]
    public byte RestartInterval;

    [FieldOffset(55)]
    public byte TrailerWidth;

    [FieldOffset(56)]
    public bool WideOffsets;

    [FieldOffset(57)]
    public BlockQueue Queue;

    /// <summary>The number of hits since eviction last examined the block, up to <see cref="UsesMax"/>.</summary>
    [FieldOffset(58)]
    public byte Uses;

    /// <summary>Whether the block was allocated individually rather than from a slab.</summary>
    [FieldOffset(59)]
    public bool IsSingle;

    [FieldOffset(60)]
    public byte TagState;

    /// <summary>One more than the place of the block's cell in its index partition, or 0 if the cell is in no partition.</summary>
    [FieldOffset(61)]
    public byte Slot;

    /// <summary>The length of the prefix common to all keys. Valid once the tags are built.</summary>
    [FieldOffset(62)]
    public ushort CommonBytes;

    public bool IsPinned => Volatile.Read(ref _pins) > 0;

    /// <summary>Reads the block's cell without holding the shard's latch.</summary>
    public static nint* VolatileCell(CachedBlock* block) => (nint*)Volatile.Read(ref *(nint*)&block->Cell);

    public static byte* Tags(CachedBlock* block) => (byte*)block + Bytes;

    public static byte* Content(CachedBlock* block) => (byte*)block + Bytes + (BlockTags.EntryBytes * block->TagRoom);

    /// <summary>Returns the total size of a block: header, tags and content.</summary>
    public static int BytesFor(int contentBytes, int tagRoom) => checked(Bytes + (BlockTags.EntryBytes * tagRoom) + contentBytes);

    /// <summary>Pins the block. The caller must be in an epoch in which the block was reachable, or be its only owner.</summary>
    public void Pin() => Interlocked.Increment(ref _pins);

    /// <returns>True if this was the last pin of an abandoned block, which the caller must now free.</returns>
    public bool Unpin()
    {
        int left = Interlocked.Decrement(ref _pins);
        Invariant.Require((left & ~Orphan) >= 0);
        return left == Orphan;
    }

    /// <summary>Gives up the cache's ownership, after the block was unlinked and no reader can reach it.</summary>
    /// <returns>True if the caller must free the block; false if the last unpin will.</returns>
    public bool Abandon() => Interlocked.Add(ref _pins, Orphan) == Orphan;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Touch()
    {
        // Skip the store once the count is saturated, so that a hot block's cache line is only read.
        if (Uses < UsesMax)
            Uses++;
    }
}

/// <summary>The S3-FIFO queue that a cached block is in.</summary>
internal enum BlockQueue : byte
{
    None,

    /// <summary>The probationary queue of new blocks, which are evicted soon unless they are used again.</summary>
    Small,

    /// <summary>The queue of blocks that were used again.</summary>
    Main,
}
