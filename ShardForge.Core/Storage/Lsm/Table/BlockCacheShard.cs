namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// One shard of the block cache: its two S3-FIFO queues, and the limbo list of evicted blocks that readers may still see.
/// </summary>
/// <remarks>
/// The latch guards all state, including the cells of the shard's blocks, and is never held during I/O. The lists are linked through the
/// block headers.
/// <code>
/// cell ◀─▶ small or main queue ──evicted──▶ limbo (open batch → closed batches with a stamp) ──safe──▶ BlockMemory
/// </code>
/// </remarks>
internal sealed unsafe class BlockCacheShard
{
    /// <summary>
    /// Evicted blocks are freed in batches of this size, to amortize the process-wide barrier. Two or three batches usually wait at a time,
    /// outside the shard's budget.
    /// </summary>
    private const int BatchBytesMax = 128 * 1024, BatchShare = 32;

    /// <summary>The most batches that may wait. While a slow reader holds them back, newly read blocks are not cached.</summary>
    private const int BatchesMax = 4;

    private const int SmallShare = 10;

    /// <summary>Index partitions and filter pages have this much room even in a cache that is too small for data blocks.</summary>
    private const long MetadataBytesMin = 128 * 1024;

    private readonly Lock _gate = new();
    private readonly BlockMemory _memory;
    private readonly Queue<(long Stamp, long Bytes, nint First)> _limbo = new();
    private List _small, _main;
    private CachedBlock* _batch;
    private long _batchBytes, _limboBytes;      // the sizes of the open batch, and of all closed batches in limbo
    private long _budgetBytes, _usedBytes, _evicted;
    private bool _closed;

    public BlockCacheShard(BlockMemory memory, long budgetBytes)
    {
        _memory = memory;
        _budgetBytes = budgetBytes;
    }

    public long UsedBytes => Volatile.Read(ref _usedBytes);

    private long BatchBytesLocked => Math.Min(BatchBytesMax, Math.Max(_budgetBytes, MetadataBytesMin) / BatchShare);

    public CachedBlock* Insert(nint* cell, CachedBlock* block, out bool isLoose, bool isMetadata)
    {
        lock (_gate)
        {
            isLoose = false;
            nint value = *cell;
            if (value != 0 && (value & 1) == 0)
            {
                _memory.Free(block);
                return (CachedBlock*)value;
            }

            long budgetBytes = isMetadata ? Math.Max(_budgetBytes, MetadataBytesMin) : _budgetBytes;
            isLoose = _closed || block->AllocatedBytes > budgetBytes || IsLimboFullLocked();
            if (isLoose)
                return block;
            bool wasHere = value != 0 && _evicted - (long)((nuint)value >> 1) < _main.Count + _small.Count;
            block->Cell = cell;
            if (block->Slot != 0)
                IndexPartition.Of(block)->Pin();
            LinkLocked(block, wasHere || isMetadata ? BlockQueue.Main : BlockQueue.Small);
            _usedBytes += block->AllocatedBytes;
            Volatile.Write(ref *cell, (nint)block);
            EvictLocked(budgetBytes);
            return block;
        }
    }

    /// <summary>Pins the block in a cell, outside a read epoch. Returns null if there is none.</summary>
    public CachedBlock* TryPin(nint* cell)
    {
        lock (_gate)
        {
            nint value = *cell;
            if (_closed || value == 0 || (value & 1) != 0)
                return null;
            ((CachedBlock*)value)->Pin();
            return (CachedBlock*)value;
        }
    }

    /// <summary>Removes a block because its SSTable is being closed.</summary>
    public void Remove(nint* cell)
    {
        lock (_gate)
        {
            nint value = *cell;
            if (!_closed && value != 0 && (value & 1) == 0)
                UnlinkLocked((CachedBlock*)value, mark: 0);
        }
    }

    /// <summary>Evicts a block if it is still in the given cell.</summary>
    public void Evict(nint* cell, CachedBlock* block)
    {
        lock (_gate)
        {
            if (!_closed && block->Cell == cell)
                EvictLocked(block);
        }
    }

    public void SetBudget(long bytes)
    {
        lock (_gate)
        {
            _budgetBytes = bytes;
            EvictLocked(_budgetBytes > 0 ? _budgetBytes : MetadataBytesMin);
        }
    }

    /// <summary>Frees all unpinned blocks; a pinned block is freed with its last pin. No reader may be active.</summary>
    /// <param name="clearsCells">False when called from a finalizer, where the SSTables' cells may already be freed.</param>
    public void Close(bool clearsCells)
    {
        lock (_gate)
        {
            _closed = true;
            CloseBatchLocked();
            foreach (nint head in (ReadOnlySpan<nint>)[(nint)_small.Head, (nint)_main.Head])
            {
                for (CachedBlock* block = (CachedBlock*)head; block != null; block = block->Next)
                {
                    if (clearsCells || block->Slot != 0)
                        LeaveCellLocked(block, mark: 0);
                }

                AbandonLocked((CachedBlock*)head);
            }

            while (_limbo.TryDequeue(out (long Stamp, long Bytes, nint First) batch))
                AbandonLocked((CachedBlock*)batch.First);
            _small = _main = default;
            _usedBytes = 0;
        }
    }

    private bool IsLimboFullLocked()
    {
        if (_limboBytes <= BatchesMax * BatchBytesLocked)
            return false;
        DrainLocked();
        return _limboBytes > BatchesMax * BatchBytesLocked;
    }

    private void EvictLocked(long budgetBytes)
    {
        // Each step uses up a hit, promotes a block or skips a pinned one. After this many steps only pinned blocks are left, and the shard
        // stays over budget.
        long steps = (long)(CachedBlock.UsesMax + 2) * (_small.Count + _main.Count);
        for (bool isMainHeld = false; _usedBytes > budgetBytes && steps > 0; steps--)
        {
            bool fromSmall = _small.Bytes > (isMainHeld ? 0 : _budgetBytes / SmallShare) || _main.Tail == null;
            CachedBlock* block = fromSmall ? _small.Tail : _main.Tail;
            if (block == null)
                return;

            // An idle index partition is pinned by its data blocks, which may all be in the small queues. So those give way next.
            isMainHeld = !fromSmall && block->Uses == 0 && block->IsPinned;
            if (block->Uses > 0 || block->IsPinned)
            {
                MoveLocked(block, fromSmall && block->Uses == 0 ? BlockQueue.Small : BlockQueue.Main);
                block->Uses = (byte)(fromSmall || block->Uses == 0 ? 0 : block->Uses - 1);
                continue;
            }

            if (fromSmall)
            {
                EvictLocked(block);
                continue;
            }

            _evicted++;
            UnlinkLocked(block, mark: 0);
        }
    }

    /// <summary>Evicts a block and leaves a ghost entry in its cell, so that it enters the main queue if it returns soon.</summary>
    private void EvictLocked(CachedBlock* block)
    {
        _evicted++;
        UnlinkLocked(block, mark: (nint)((_evicted << 1) | 1));
    }

    private void LeaveCellLocked(CachedBlock* block, nint mark)
    {
        CachedBlock* partition = block->Slot == 0 ? null : IndexPartition.Of(block);
        Volatile.Write(ref *block->Cell, mark);
        block->Cell = null;
        if (partition != null && partition->Unpin())
            _memory.Free(partition);
    }

    private void UnlinkLocked(CachedBlock* block, nint mark)
    {
        LeaveCellLocked(block, mark);
        Of(block->Queue).Remove(block);
        block->Queue = BlockQueue.None;
        _usedBytes -= block->AllocatedBytes;
        block->Next = _batch;
        _batch = block;
        _batchBytes += block->AllocatedBytes;
        if (_batchBytes >= BatchBytesLocked)
        {
            CloseBatchLocked();
            DrainLocked();
        }
    }

    private void CloseBatchLocked()
    {
        if (_batch == null)
            return;
        _limbo.Enqueue((ReadEpoch.Stamp(), _batchBytes, (nint)_batch));
        _limboBytes += _batchBytes;
        _batch = null;
        _batchBytes = 0;
    }

    private void DrainLocked()
    {
        // Wait for a second batch: by the time it has filled, the first is usually safe to free.
        if (_limbo.Count < 2)
            return;
        long safe = ReadEpoch.SafeStamp();
        while (_limbo.TryPeek(out (long Stamp, long Bytes, nint First) batch) && batch.Stamp <= safe)
        {
            _limbo.Dequeue();
            _limboBytes -= batch.Bytes;
            AbandonLocked((CachedBlock*)batch.First);
        }
    }

    /// <summary>Frees the unpinned blocks of a chain that no reader can reach.</summary>
    private void AbandonLocked(CachedBlock* block)
    {
        while (block != null)
        {
            CachedBlock* next = block->Next;
            if (block->Abandon())
                _memory.Free(block);
            block = next;
        }
    }

    private void LinkLocked(CachedBlock* block, BlockQueue queue)
    {
        block->Queue = queue;
        Of(queue).AddFirst(block);
    }

    private void MoveLocked(CachedBlock* block, BlockQueue queue)
    {
        Of(block->Queue).Remove(block);
        LinkLocked(block, queue);
    }

    private ref List Of(BlockQueue queue) => ref queue == BlockQueue.Small ? ref _small : ref _main;

    /// <summary>An intrusive FIFO queue: blocks enter at the head and leave at the tail.</summary>
    private struct List
    {
        public CachedBlock* Head, Tail;
        public long Bytes, Count;

        public void AddFirst(CachedBlock* block)
        {
            block->Previous = null;
            block->Next = Head;
            if (Head != null)
                Head->Previous = block;
            else
                Tail = block;
            Head = block;
            Bytes += block->AllocatedBytes;
            Count++;
        }

        public void Remove(CachedBlock* block)
        {
            if (block->Previous != null)
                block->Previous->Next = block->Next;
            else
                Head = block->Next;
            if (block->Next != null)
                block->Next->Previous = block->Previous;
            else
                Tail = block->Previous;
            Bytes -= block->AllocatedBytes;
            Count--;
        }
    }
}
