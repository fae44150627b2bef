using System.Numerics;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>Sorts many numbers, each with an item, in one pass for every eleven bits in which they differ.</summary>
internal static class RadixSort
{
    private const int DigitBits = 11, DigitCount = 1 << DigitBits;

    /// <remarks>Needs as much memory again. It is called a few times for millions of numbers, so it does not wait to be found hot.</remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static void Sort(Span<ulong> numbers, Span<long> items)
    {
        if (numbers.Length < DigitCount)
        {
            numbers.Sort(items);
            return;
        }

        // Columns often rise or fall with the key of their rows.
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
        Span<ulong> from = numbers, to = GC.AllocateUninitializedArray<ulong>(numbers.Length);
        Span<long> fromItems = items, toItems = GC.AllocateUninitializedArray<long>(numbers.Length);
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
    }

    // Equal digits keep their order.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void Distribute(ReadOnlySpan<ulong> from, ReadOnlySpan<long> fromItems, Span<ulong> to, Span<long> toItems, int shift)
    {
        int[] next = new int[DigitCount];
        foreach (ulong number in from)
            next[(number >> shift) % DigitCount]++;
        for (int digit = 0, start = 0; digit < DigitCount; digit++)
            (next[digit], start) = (start, start + next[digit]);
        for (int i = 0; i < from.Length; i++)
        {
            int place = next[(from[i] >> shift) % DigitCount]++;
            (to[place], toItems[place]) = (from[i], fromItems[i]);
        }
    }
}
