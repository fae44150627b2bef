namespace ShardForge.Storage.Lsm.Table;

/// <summary>A pin that keeps a cached block alive beyond a read epoch. Its holder must release it exactly once.</summary>
internal readonly unsafe struct BlockPin(BlockCache cache, CachedBlock* block)
{
    public CachedBlock* Block => block;

    public void Release()
    {
        if (block != null)
            cache.Unpin(block);
    }
}
