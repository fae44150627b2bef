using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>A slab allocator for cached blocks. Each slab is one huge page of native memory and holds blocks of one size class.</summary>
/// <remarks>
/// <code>
/// slab | header 64 | block | block | ... |        aligned to its size, so that a block's address leads to its slab
/// </code>
/// A page fault costs more than reading a block from the OS page cache. A huge page shares one fault among hundreds of blocks, and freed
/// slots are reused. Large blocks, the first blocks of a size class and all blocks of a small cache are allocated individually. A slab is
/// freed with its last block, except for one slab per size class.
/// <para><b>Fragmentation.</b> When block sizes shift, slabs are left mostly empty. Once the slabs exceed the limit, the emptiest are
/// closed one at a time (<see cref="TryCloseEmptiest"/>): a closed slab gets no new blocks, the cache evicts those it has, and it is freed
/// with the last one.</para>
/// Thread-safe.
/// </remarks>
internal sealed unsafe class BlockMemory
{
    /// <summary>Below this budget there would be too few slabs to serve several size classes.</summary>
    public const long SlabsFromBytes = 32 * 1024 * 1024;

    /// <summary>Sizes are rounded up to a multiple of this, so that blocks of similar size share slabs.</summary>
    private const int SizeStep = 256;
    private const int SizesMax = 72;
    private const int SlabBytes = HugePages.Bytes;

    /// <summary>
    /// The number of blocks per size class that are allocated individually, so that rare sizes (an SSTable's last block) need no slab.
    /// </summary>
    private const int SinglesMax = 64;

    /// <summary>
    /// No slab is added while this much is closed. A closed slab lasts until its evicted blocks are safe to free, which takes many more
    /// evictions. Blocks of many sizes would otherwise each open a slab and close another.
    /// </summary>
    private const int ClosingBytesMax = 2 * SlabBytes;

    private readonly Lock _gate = new();
    private readonly bool _usesSlabs;
    private readonly nint[] _withRoom = new nint[SizesMax];    // first slab of each size that has room
    private readonly int[] _singles = new int[SizesMax];       // for each size, the blocks allocated outside slabs
    private Slab* _newest;
    private long _heldBytes, _closingBytes, _limitBytes;      // _closingBytes counts closed slabs that are not freed yet
    private bool _isCrowded, _closed;

    public BlockMemory(long budgetBytes)
    {
        _usesSlabs = budgetBytes >= SlabsFromBytes;
        _limitBytes = budgetBytes;
    }

    /// <summary>The memory held from the OS, including fragmentation.</summary>
    public long HeldBytes => Volatile.Read(ref _heldBytes);

    /// <summary>The amount of held memory above which slabs are closed.</summary>
    public long LimitBytes
    {
        set => Volatile.Write(ref _limitBytes, value);
    }

    /// <summary>Whether the allocator is over its limit, so that the emptiest slab should be closed.</summary>
    public bool IsCrowded => Volatile.Read(ref _isCrowded);

    /// <summary>Allocates at least the given number of bytes. The block's header records the actual size.</summary>
    /// <param name="bytes">The size with the header.</param>
    /// <param name="staysLong">Whether the block may be pinned for long. It would keep a slab from being freed, so it gets none.</param>
    public CachedBlock* Allocate(int bytes, bool staysLong = false)
    {
        int rounded = checked(bytes + SizeStep - 1) / SizeStep * SizeStep, size = rounded / SizeStep;
        lock (_gate)
        {
            if (_usesSlabs && !staysLong && size < SizesMax && _singles[size] >= SinglesMax
                && (_withRoom[size] != 0 || _closingBytes < ClosingBytesMax))
            {
                return TakeLocked(size);
            }

            CountSingleLocked(rounded, 1);
        }

        CachedBlock* block = (CachedBlock*)NativeHeap.AllocateAligned(rounded, CachedBlock.Bytes);
        *block = new CachedBlock { AllocatedBytes = rounded, IsSingle = true };
        return block;
    }

    public void Free(CachedBlock* block)
    {
        if (!block->IsSingle)
        {
            Invariant.Poison(new Span<byte>((byte*)block + CachedBlock.Bytes, block->AllocatedBytes - CachedBlock.Bytes));
            lock (_gate)
                GiveLocked(block);
            return;
        }

        lock (_gate)
            CountSingleLocked(block->AllocatedBytes, -1);
        NativeHeap.FreeAligned(block);
    }

    /// <summary>Closes the emptiest slab to new allocations. The caller evicts its blocks and then calls <see cref="Leave"/>.</summary>
    /// <param name="slab">Every slot of the slab that was ever allocated. A slot with a cell is, or recently was, in the cache.</param>
    /// <returns>False if no slab has enough free space to be worth closing.</returns>
    public bool TryCloseEmptiest(out BlockSlab slab)
    {
        slab = default;
        lock (_gate)
        {
            Slab* emptiest = null;
            foreach (nint first in _withRoom)
            {
                for (Slab* next = (Slab*)first; next != null; next = next->Next)
                {
                    if (next != _newest && (emptiest == null || (long)next->Used * next->Size < (long)emptiest->Used * emptiest->Size))
                        emptiest = next;
                }
            }

            if (emptiest == null || emptiest->Used > emptiest->Capacity / 8 * 7)
            {
                // No slab is worth closing. Do not check again until a new slab is allocated.
                _isCrowded = false;
                return false;
            }

            UnlinkLocked(emptiest);
            emptiest->IsClosed = true;
            _closingBytes += SlabBytes;
            _isCrowded = _heldBytes - _closingBytes > _limitBytes;

            // An extra use count keeps the slab alive while the caller visits its blocks.
            emptiest->Used++;
            slab = new BlockSlab((byte*)emptiest + Slab.HeaderBytes, emptiest->Size * SizeStep, emptiest->Carved);
            return true;
        }
    }

    /// <summary>Releases the slab returned by <see cref="TryCloseEmptiest"/>.</summary>
    public void Leave(in BlockSlab closed)
    {
        lock (_gate)
        {
            Slab* slab = SlabOf(closed[0]);
            if (--slab->Used == 0)
                FreeLocked(slab);
        }
    }

    /// <summary>Frees the empty slabs, and stops keeping spare ones.</summary>
    public void Close()
    {
        lock (_gate)
        {
            _closed = true;
            foreach (nint first in _withRoom)
            {
                for (Slab* slab = (Slab*)first; slab != null;)
                {
                    Slab* next = slab->Next;
                    if (slab->Used == 0)
                    {
                        UnlinkLocked(slab);
                        FreeLocked(slab);
                    }

                    slab = next;
                }
            }
        }
    }

    private static Slab* SlabOf(CachedBlock* block) => (Slab*)((nint)block & ~(nint)(SlabBytes - 1));

    private void CountSingleLocked(int bytes, int count)
    {
        if (bytes / SizeStep < SizesMax)
            _singles[bytes / SizeStep] += count;
        _heldBytes += (long)count * bytes;
    }

    private CachedBlock* TakeLocked(int size)
    {
        Slab* slab = (Slab*)_withRoom[size];
        if (slab == null)
        {
            slab = _newest = (Slab*)HugePages.Allocate();
            *slab = new Slab { Size = size, Capacity = (SlabBytes - Slab.HeaderBytes) / (size * SizeStep) };
            LinkLocked(slab);
            _heldBytes += SlabBytes;
            _isCrowded = _heldBytes - _closingBytes > _limitBytes;
        }

        CachedBlock* block = slab->Free;
        if (block != null)
            slab->Free = block->Next;
        else
            block = (CachedBlock*)((byte*)slab + Slab.HeaderBytes + ((long)slab->Carved++ * size * SizeStep));
        if (++slab->Used == slab->Capacity)
            UnlinkLocked(slab);
        *block = new CachedBlock { AllocatedBytes = size * SizeStep };
        return block;
    }

    private void GiveLocked(CachedBlock* block)
    {
        Slab* slab = SlabOf(block);
        if (slab->Used == slab->Capacity && !slab->IsClosed)
            LinkLocked(slab);
        block->Next = slab->Free;
        slab->Free = block;
        if (--slab->Used > 0)
            return;
        if (slab->IsClosed)
        {
            FreeLocked(slab);
        }
        else if (_closed || slab->Next != null || slab->Previous != null)
        {
            UnlinkLocked(slab);
            FreeLocked(slab);
        }
    }

    private void LinkLocked(Slab* slab)
    {
        slab->Previous = null;
        slab->Next = (Slab*)_withRoom[slab->Size];
        if (slab->Next != null)
            slab->Next->Previous = slab;
        _withRoom[slab->Size] = (nint)slab;
    }

    private void UnlinkLocked(Slab* slab)
    {
        if (slab->Previous != null)
            slab->Previous->Next = slab->Next;
        else
            _withRoom[slab->Size] = (nint)slab->Next;
        if (slab->Next != null)
            slab->Next->Previous = slab->Previous;
    }

    private void FreeLocked(Slab* slab)
    {
        if (_newest == slab)
            _newest = null;
        _heldBytes -= SlabBytes;
        if (slab->IsClosed)
            _closingBytes -= SlabBytes;
        HugePages.Free((byte*)slab);
    }

    /// <summary>A slab's header. <c>Carved</c> counts the slots allocated at least once; the memory after them is untouched.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private struct Slab
    {
        public const int HeaderBytes = 64;
        public Slab* Previous, Next;
        public CachedBlock* Free;
        public int Size, Capacity, Carved, Used;
        public bool IsClosed;
    }
}

/// <summary>The slots of a closed slab.</summary>
internal readonly unsafe struct BlockSlab(byte* first, int blockBytes, int count)
{
    public int Count => count;

    public CachedBlock* this[int at] => (CachedBlock*)(first + ((long)at * blockBytes));
}
