using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Replication.Protocol;

/// <summary>Sorts the places of a <see cref="WriteRun"/> by key, and those of one key by place. Stateless.</summary>
/// <remarks>It is a radix sort on the eight bytes after the common prefix, which is repeated for each group of ties.</remarks>
internal static class RunSort
{
    // This many keys are cheaper to compare with each other than to abbreviate.
    private const int Few = 8;

    /// <returns>False if it is certain that no key comes twice.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static bool Sort(byte[][] blocks, Span<long> places)
    {
        if (places.Length <= Few)
            return SortFew(blocks, places);

        // Timestamps and serial numbers are often already in order. For other keys these checks fail within a few entries.
        if (IsInOrder(blocks, places, sign: -1))
            places.Reverse();
        if (IsInOrder(blocks, places, sign: 1))
            return false;

        bool isPooled = places.Length <= RadixSort.PooledCountMax, mayRepeat = false;
        ulong[] words = isPooled ? ArrayPool<ulong>.Shared.Rent(places.Length) : GC.AllocateUninitializedArray<ulong>(places.Length);
        Stack<(int First, int Count, int Depth)> groups = new([(0, places.Length, 0)]);
        while (groups.TryPop(out (int First, int Count, int Depth) group))
        {
            Span<long> some = places.Slice(group.First, group.Count);
            Span<ulong> heads = words.AsSpan(group.First, group.Count);
            int depth = Abbreviate(blocks, some, group.Depth, heads);
            RadixSort.Sort(heads, some);
            for (int end = heads.Length, start = end - 1; end > 0; end = start--)
            {
                while (start > 0 && heads[start - 1] == heads[start])
                    start--;
                if (end - start == heads.Length)
                    mayRepeat |= SortTied(blocks, some);
                else if (end - start > Few)
                    groups.Push((group.First + start, end - start, depth));
                else if (end - start > 1)
                    mayRepeat |= SortFew(blocks, some[start..end]);
            }
        }

        if (isPooled)
            ArrayPool<ulong>.Shared.Return(words);
        return mayRepeat;
    }

    // The keys are known to have `depth` bytes in common. Returns how many those have in common that get the same word.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int Abbreviate(byte[][] blocks, ReadOnlySpan<long> places, int depth, Span<ulong> words)
    {
        ReadOnlySpan<byte> common = WriteRun.KeyOf(blocks, places[0]);
        for (int i = 1; i < places.Length && common.Length > depth; i++)
            common = common[..common.CommonPrefixLength(WriteRun.KeyOf(blocks, places[i]))];
        int shortest = sizeof(ulong);
        for (int i = 0; i < places.Length; i++)
        {
            ReadOnlySpan<byte> rest = WriteRun.KeyOf(blocks, places[i])[common.Length..];
            (words[i], shortest) = (AbbreviatedKey.Of(rest), Math.Min(shortest, rest.Length));
        }

        return common.Length + shortest;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static bool IsInOrder(byte[][] blocks, ReadOnlySpan<long> places, int sign)
    {
        for (int i = 1; i < places.Length; i++)
        {
            if (sign * Compare(blocks, places[i - 1], places[i]) >= 0)
                return false;
        }

        return true;
    }

    private static bool SortFew(byte[][] blocks, Span<long> places)
    {
        bool repeats = false;
        for (int next = 1; next < places.Length; next++)
        {
            for (int at = next; at > 0 && Compare(blocks, places[at - 1], places[at]) is >= 0 and int order; at--)
            {
                repeats |= order == 0;
                if (order == 0 && places[at - 1] < places[at])
                    break;
                (places[at - 1], places[at]) = (places[at], places[at - 1]);
            }
        }

        return repeats;
    }

    // All words are the same only if the keys are, or if one ends where the others go on with zeros.
    private static bool SortTied(byte[][] blocks, Span<long> places)
    {
        places.Sort((left, right) => Compare(blocks, left, right) is not 0 and int order ? order : left.CompareTo(right));
        return true;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int Compare(byte[][] blocks, long left, long right) =>
        WriteRun.KeyOf(blocks, left).SequenceCompareTo(WriteRun.KeyOf(blocks, right));
}
