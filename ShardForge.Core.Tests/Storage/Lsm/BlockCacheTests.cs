using System.Runtime.InteropServices;
using NUnit.Framework;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests the block cache with cells that the test allocates.</summary>
/// <remarks>Read epochs are process-wide. A reader in another test would keep evicted blocks alive, and inserts would be refused.</remarks>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
[NonParallelizable]
internal sealed unsafe class BlockCacheTests
{
    private const int Blocks = 4000, ContentBytes = 1000;

    // The cells are never freed. A disposed cache clears them once no reader is left in the process, which may be after the test.
    private readonly nint* _cells = (nint*)NativeMemory.AllocZeroed(Blocks, (nuint)sizeof(nint));

    [Test]
    public void The_cache_stays_within_its_budget_and_evicts_the_oldest_blocks()
    {
        using BlockCache cache = new(400_000);
        for (int number = 0; number < Blocks; number++)
            Insert(cache, number);
        Assert.That(cache.UsedBytes, Is.LessThanOrEqualTo(400_000));
        Assert.That(cache.UsedBytes, Is.GreaterThan(300_000));
        Assert.That(IsHere(Blocks - 1));
        Assert.That(IsHere(0), Is.False);
        cache.RemoveAll(_cells, Blocks);
        Assert.That(cache.UsedBytes, Is.Zero);
    }

    [Test]
    public void A_scan_does_not_evict_reused_blocks()
    {
        using BlockCache cache = new(400_000);
        for (int number = 0; number < 100; number++)
        {
            Insert(cache, number);
            BlockCache.Find(_cells + number);
        }

        for (int number = 100; number < Blocks; number++)
        {
            Insert(cache, number);
            BlockCache.Find(_cells + (number % 100));
        }

        int left = 0;
        for (int number = 0; number < 100; number++)
            left += IsHere(number) ? 1 : 0;
        Assert.That(left, Is.GreaterThan(95));
        cache.RemoveAll(_cells, Blocks);
    }

    [Test]
    public void A_block_reloaded_soon_after_its_eviction_stays_longer()
    {
        using BlockCache cache = new(400_000);
        int next = 0;
        while (next < Blocks && (next < 10 || IsHere(0)))
            Insert(cache, next++);
        Assert.That(IsHere(0), Is.False);
        Insert(cache, 0);
        using (ReadEpoch.Enter())
            Assert.That(((CachedBlock*)_cells[0])->Queue, Is.EqualTo(BlockQueue.Main));
        cache.RemoveAll(_cells, Blocks);
    }

    [Test]
    public void A_pinned_block_keeps_its_bytes_past_eviction_removal_and_dispose()
    {
        BlockCache cache = new(100_000);
        CachedBlock* first = Insert(cache, 0), second = Insert(cache, 1);
        first->Pin();
        second->Pin();
        cache.RemoveAll(_cells, 1);
        Assert.That(IsHere(0), Is.False);
        for (int number = 2; number < Blocks; number++)
            Insert(cache, number);
        AssertBytes(first, 0);
        AssertBytes(second, 1);
        cache.Dispose();
        AssertBytes(first, 0);
        AssertBytes(second, 1);
        cache.Unpin(first);
        cache.Unpin(second);
    }

    [Test]
    public void A_block_that_does_not_fit_stays_owned_by_the_caller()
    {
        using BlockCache cache = new(0);
        CachedBlock* block = Allocate(cache, 0);
        using ReadEpoch epoch = ReadEpoch.Enter();
        Assert.That((nint)cache.Insert(_cells, block, out bool isLoose), Is.EqualTo((nint)block));
        Assert.That(isLoose);
        Assert.That(IsHere(0), Is.False);
        cache.Free(block);
    }

    [Test]
    public void Blocks_of_different_sizes_share_one_budget()
    {
        const int Budget = (int)BlockMemory.SlabsFromBytes, OneSize = 8_000, OtherSize = 9_000;
        int count = 2 * Budget / OneSize;
        nint* cells = (nint*)NativeMemory.AllocZeroed((nuint)count, (nuint)sizeof(nint));
        using BlockCache cache = new(Budget);
        long most = 0;
        for (int round = 0; round < 4; round++)
        {
            // Every second block is reused, so the evicted blocks lie between those that stay.
            int bytes = round % 2 == 0 ? OneSize : OtherSize;
            for (int number = 0; number < count; number++)
            {
                using ReadEpoch epoch = ReadEpoch.Enter();
                bool isLoose = false;
                CachedBlock* block = BlockCache.Find(cells + number);
                if (block == null)
                    block = cache.Insert(cells + number, cache.Allocate(bytes, tagRoom: 16), out isLoose);
                if (number % 2 == 0)
                    block->Touch();
                most = Math.Max(most, cache.HeldBytes);
                if (isLoose)
                    cache.Free(block);
            }
        }

        Assert.That(most, Is.LessThan(Budget * 5 / 4), "two slabs, and what waits for readers to leave");
        Assert.That(cache.UsedBytes, Is.GreaterThan(Budget * 3 / 4));
        cache.RemoveAll(cells, count);
        Assert.That(cache.UsedBytes, Is.Zero);
    }

    [Test]
    public void Blocks_of_many_sizes_do_not_each_hold_a_slab_in_a_full_cache()
    {
        const int Budget = (int)BlockMemory.SlabsFromBytes, Filling = Budget / 8_000, Count = Filling + 6_000;
        nint* cells = (nint*)NativeMemory.AllocZeroed(Count, (nuint)sizeof(nint));
        using BlockCache cache = new(Budget);
        long most = 0;
        for (int number = 0; number < Count; number++)
        {
            using ReadEpoch epoch = ReadEpoch.Enter();
            int bytes = number < Filling ? 8_000 : 1_000 + (256 * (number % 12));
            CachedBlock* block = cache.Insert(cells + number, cache.Allocate(bytes, tagRoom: 16), out bool isLoose);
            most = Math.Max(most, cache.HeldBytes);
            if (isLoose)
                cache.Free(block);
        }

        cache.RemoveAll(cells, Count);
        NativeMemory.Free(cells);
        Assert.That(most, Is.LessThan(Budget * 2));
    }

    // The reader stands for a thread that is preempted in the middle of a read.
    [Test]
    public void A_long_lived_reader_does_not_make_the_cache_grow()
    {
        const int Budget = 4_000_000, Size = 8_000, Count = 4 * Budget / Size;
        nint* cells = (nint*)NativeMemory.AllocZeroed(Count, (nuint)sizeof(nint));
        using BlockCache cache = new(Budget);
        using ManualResetEventSlim reads = new(), ends = new();
        Thread reader = new(() =>
        {
            using ReadEpoch epoch = ReadEpoch.Enter();
            reads.Set();
            ends.Wait();
        });
        reader.Start();
        reads.Wait();
        Pass();
        ends.Set();
        reader.Join();
        Pass();
        Assert.That(cache.UsedBytes, Is.GreaterThan(Budget * 3 / 4), "it takes blocks again");
        cache.RemoveAll(cells, Count);

        void Pass()
        {
            for (int number = 0; number < Count; number++)
            {
                using ReadEpoch epoch = ReadEpoch.Enter();
                if (BlockCache.Find(cells + number) != null)
                    continue;
                CachedBlock* block = cache.Insert(cells + number, cache.Allocate(Size, tagRoom: 16), out bool isLoose);
                Assert.That(cache.HeldBytes, Is.LessThan(Budget * 5 / 4));
                if (isLoose)
                    cache.Free(block);
            }
        }
    }

    [Test]
    public void Readers_never_see_the_bytes_of_another_block()
    {
        using BlockCache cache = new(200_000);
        Exception? failure = null;
        Thread[] threads = new Thread[4];
        for (int at = 0; at < threads.Length; at++)
        {
            int seed = at + 1;
            threads[at] = new Thread(() =>
            {
                try
                {
                    uint random = (uint)seed * 0x9E3779B9;
                    for (int step = 0; step < 30_000; step++)
                    {
                        random = (random * 1664525) + 1013904223;
                        int number = (int)((random >> 8) % Blocks);
                        using ReadEpoch epoch = ReadEpoch.Enter();
                        CachedBlock* block = BlockCache.Find(_cells + number);
                        if (block == null)
                            block = Insert(cache, number);
                        AssertBytes(block, number);
                    }
                }
                catch (Exception error)
                {
                    failure = error;
                }
            });
            threads[at].Start();
        }

        foreach (Thread thread in threads)
            thread.Join();
        Assert.That(failure, Is.Null);
        cache.RemoveAll(_cells, Blocks);
    }

    private static CachedBlock* Allocate(BlockCache cache, int number)
    {
        CachedBlock* block = cache.Allocate(ContentBytes, tagRoom: 16);
        new Span<byte>(CachedBlock.Content(block), ContentBytes).Fill((byte)number);
        return block;
    }

    private static void AssertBytes(CachedBlock* block, int number)
    {
        ReadOnlySpan<byte> bytes = new(CachedBlock.Content(block), ContentBytes);
        if (bytes.ContainsAnyExcept((byte)number))
            throw new InvalidOperationException($"Block {number} has other bytes: {bytes[0]}.");
    }

    private CachedBlock* Insert(BlockCache cache, int number)
    {
        using ReadEpoch epoch = ReadEpoch.Enter();
        return cache.Insert(_cells + number, Allocate(cache, number), out _);
    }

    private bool IsHere(int number) => _cells[number] != 0 && (_cells[number] & 1) == 0;
}
