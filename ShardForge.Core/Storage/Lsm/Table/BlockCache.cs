using System.Runtime.CompilerServices;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The block cache: uncompressed SSTable blocks of all engines of a node, in native memory under one byte budget.</summary>
/// <remarks>
/// <code>
/// cell (8 bytes per block of an open table):  0 nothing │ pointer to a CachedBlock │ 2 × stamp + 1: evicted (stamp: eviction count)
/// </code>
/// There is no hash table: each open SSTable has one cell per block, so a hit is a single load and takes no latch. Eviction is S3-FIFO
/// (Yang et al., "FIFO queues are all you need for cache eviction", SOSP 2023). A new block enters the small queue, a tenth of the budget,
/// and is evicted from there unless it was used again. A block that returns soon after its eviction enters the main queue. A scan therefore
/// passes through the small queue without disturbing hot blocks.
/// <para>Built from <see cref="BlockCacheShard"/> (queues and latch), <see cref="CachedBlock"/> and <see cref="BlockMemory"/>. Pinned
/// blocks are never freed, so they can push the cache over its budget. Index partitions and filter pages are cached like data blocks.
/// What an open SSTable keeps in memory counts against the budget too: the top of its index, or in format 2 all of it.</para>
/// </remarks>
internal sealed unsafe class BlockCache : IRetired, IDisposable
{
    private const long ShardBytesMin = 512 * 1024;

    /// <summary>1/N of the budget is reserved for evicted blocks that readers may still see, and for fragmentation in slabs.</summary>
    private const int SlackShare = 16;

    /// <summary>Bloom filters that nobody probes may take 1/N of the budget.</summary>
    private const int IdleFilterShare = 32;
    private readonly BlockMemory _memory;
    private readonly BlockCacheShard[] _shards;
    private readonly int _shift;
    private readonly long _budgetBytes;
    private long _fixedBytes;

    public BlockCache(long budgetBytes)
    {
        _budgetBytes = budgetBytes;
        _memory = new BlockMemory(budgetBytes);
        Filters = new FilterCache(budgetBytes / IdleFilterShare, AddFixed);
        int bits = 0;
        while (bits < 4 && (ShardBytesMin << (bits + 1)) <= budgetBytes)
            bits++;
        _shift = 64 - bits;
        _shards = new BlockCacheShard[1 << bits];
        for (int index = 0; index < _shards.Length; index++)
            _shards[index] = new BlockCacheShard(_memory, PerShard(budgetBytes));
    }

    ~BlockCache()
    {
        try
        {
            Close(clearsCells: false);
        }
        catch (Exception)
        {
            // The constructor may have failed halfway, or the heap is full. A leak is better than the end of the process.
        }
    }

    public FilterCache Filters { get; }

    /// <summary>Bytes of blocks held now.</summary>
    public long UsedBytes => _shards.Sum(static shard => shard.UsedBytes);

    /// <summary>The memory that the cache holds from the OS, including fragmentation.</summary>
    public long HeldBytes => _memory.HeldBytes;

    /// <summary>
    /// Returns the block in a cell, or null on a miss. The block is valid until the caller leaves its epoch, unless the caller pins it.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static CachedBlock* Find(nint* cell)
    {
        nint value = Volatile.Read(ref *cell);
        if (value == 0 || (value & 1) != 0)
            return null;
        CachedBlock* block = (CachedBlock*)value;
        block->Touch();
        return block;
    }

    /// <summary>
    /// Allocates memory for a block that is about to be read. The caller fills in the content and the rest of the header.
    /// </summary>
    public CachedBlock* Allocate(int contentBytes, int tagRoom, bool isPartition = false)
    {
        CachedBlock* block = _memory.Allocate(CachedBlock.BytesFor(contentBytes, tagRoom), staysLong: isPartition);
        block->ContentBytes = contentBytes;
        block->TagRoom = (ushort)tagRoom;
        return block;
    }

    /// <summary>Frees a block that was never inserted.</summary>
    public void Free(CachedBlock* block) => _memory.Free(block);

    /// <summary>Inserts a block into its cell. The caller is in a read epoch.</summary>
    /// <param name="cell">The block's cell in its SSTable.</param>
    /// <param name="block">The block, which the cache takes over.</param>
    /// <param name="isLoose">True if the block was not cached and still belongs to the caller: it exceeds the budget, or too many evicted
    /// blocks wait for a reader.</param>
    /// <param name="isMetadata">Whether it is an index partition or a filter page, which serves the keys of many data blocks, and so
    /// enters the main queue at once.</param>
    /// <returns>The block to use. If another thread filled the cell first, this is that thread's block and the given one has been
    /// freed.</returns>
    public CachedBlock* Insert(nint* cell, CachedBlock* block, out bool isLoose, bool isMetadata = false)
    {
        CachedBlock* inserted = Shard(cell).Insert(cell, block, out isLoose, isMetadata);
        if (_memory.IsCrowded)
            EvictEmptiestSlab();
        return inserted;
    }

    /// <summary>Releases a pin. Allowed after disposal.</summary>
    public void Unpin(CachedBlock* block)
    {
        if (block->Unpin())
            _memory.Free(block);
    }

    /// <summary>Removes all cached blocks of an SSTable that is being closed.</summary>
    public void RemoveAll(nint* cells, int count)
    {
        for (int index = 0; index < count; index++)
        {
            if ((cells[index] & 1) == 0 && cells[index] != 0)
                Shard(cells + index).Remove(cells + index);
        }
    }

    /// <summary>Removes the index partitions of an SSTable that is being closed, with their data blocks.</summary>
    public void RemovePartitions(nint* cells, int count)
    {
        for (int index = 0; index < count; index++)
        {
            CachedBlock* partition = cells[index] == 0 ? null : Shard(cells + index).TryPin(cells + index);
            if (partition == null)
                continue;
            RemoveAll(IndexPartition.Cells(partition), partition->EntryCount);
            Unpin(partition);
        }

        RemoveAll(cells, count);
    }

    /// <summary>Charges the budget for memory that an open SSTable holds. Closing the SSTable passes the negative amount.</summary>
    public void AddFixed(long bytes)
    {
        long total = Interlocked.Add(ref _fixedBytes, bytes);
        long forBlocks = Math.Max(_budgetBytes / 8, _budgetBytes - total);
        _memory.LimitBytes = forBlocks;
        foreach (BlockCacheShard shard in _shards)
            shard.SetBudget(PerShard(forBlocks));
    }

    /// <summary>Frees the unpinned blocks once no reader can see them. A pinned block is freed with its last pin.</summary>
    public void Dispose()
    {
        ReadEpoch.Retire(this);
        GC.SuppressFinalize(this);
    }

    void IRetired.OnUnreachable() => Close(clearsCells: true);

    private void Close(bool clearsCells)
    {
        foreach (BlockCacheShard shard in _shards)
            shard.Close(clearsCells);
        _memory.Close();
    }

    /// <summary>Reduces fragmentation by evicting all blocks of the emptiest slab, so that its page can be freed.</summary>
    private void EvictEmptiestSlab()
    {
        if (!_memory.TryCloseEmptiest(out BlockSlab slab))
            return;
        for (int at = 0; at < slab.Count; at++)
        {
            // This read is unsynchronized. The shard checks again under its latch, because the cell may by now be empty or hold another
            // block.
            nint* cell = CachedBlock.VolatileCell(slab[at]);
            if (cell != null)
                Shard(cell).Evict(cell, slab[at]);
        }

        _memory.Leave(slab);
    }

    private long PerShard(long bytes) => (bytes - (bytes / SlackShare)) / _shards.Length;

    private BlockCacheShard Shard(nint* cell) => _shards.Length == 1 ? _shards[0] : _shards[((ulong)cell * 0x9E3779B97F4A7C15) >> _shift];
}
