using System.Buffers;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>An LSD radix sort of 64-bit keys with attached items. Makes one pass for every eleven bits in which the keys differ.</summary>
internal static class RadixSort
{
    /// <summary>The scratch memory for so many keys comes from the pool, which would hold on to larger arrays for long.</summary>
    public const int PooledCountMax = 64 * 1024;

    private const int DigitBits = 11, DigitCount = 1 << DigitBits;

    /// <remarks>
    /// Needs scratch memory as large as the input. Skips tiered compilation, because it is called only a few times, on millions of keys.
    /// </remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static void Sort(Span<ulong> numbers, Span<long> items)
    {
        if (numbers.Length < DigitCount)
        {
            numbers.Sort(items);
            return;
        }

        // Check for sorted or reversed input first, because columns often correlate with the primary key.
        ulong differing = 0;
        bool rises = false, falls = false;
        for (int i = 1; i < numbers.Length; i++)
        {
            differing |= numbers[i] ^ numbers[0];
            rises |= numbers[i] >= numbers[i - 1];
            falls |= numbers[i] < numbers[i - 1];
        }

        if (!rises)
        {
            numbers.Reverse();
            items.Reverse();
        }

        if (!rises || !falls)
            return;
        bool isPooled = numbers.Length <= PooledCountMax;
        long[] scratch = isPooled ? ArrayPool<long>.Shared.Rent(2 * items.Length) : GC.AllocateUninitializedArray<long>(2 * items.Length);
        Span<ulong> from = numbers, to = MemoryMarshal.Cast<long, ulong>(scratch.AsSpan(items.Length, items.Length));
        Span<long> fromItems = items, toItems = scratch.AsSpan(0, items.Length);
        while (differing != 0)
        {
            int shift = BitOperations.TrailingZeroCount(differing);
            differing &= ~((DigitCount - 1UL) << shift);
            Distribute(from, fromItems, to, toItems, shift);
            Span<ulong> free = from;
            Span<long> freeItems = fromItems;
            from = to;
            fromItems = toItems;
            to = free;
            toItems = freeItems;
        }

        from.CopyTo(numbers);
        fromItems.CopyTo(items);
        if (isPooled)
            ArrayPool<long>.Shared.Return(scratch);
    }

    // One stable counting-sort pass.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void Distribute(ReadOnlySpan<ulong> from, ReadOnlySpan<long> fromItems, Span<ulong> to, Span<long> toItems, int shift)
    {
        Span<int> next = stackalloc int[DigitCount];
        next.Clear();
        foreach (ulong number in from)
            next[(int)((number >> shift) % DigitCount)]++;
        for (int digit = 0, start = 0; digit < DigitCount; digit++)
            (next[digit], start) = (start, start + next[digit]);
        for (int i = 0; i < from.Length; i++)
        {
            int place = next[(int)((from[i] >> shift) % DigitCount)]++;
            (to[place], toItems[place]) = (from[i], fromItems[i]);
        }
    }
}
