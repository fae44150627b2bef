using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// An abbreviated key: the first eight bytes of a key as a big-endian number, which decides most comparisons. Shorter keys are padded with
/// zeros, so equal words need a full comparison.
/// </summary>
internal static unsafe class AbbreviatedKey
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static ulong Of(ReadOnlySpan<byte> key) =>
        key.Length >= sizeof(ulong) ? BinaryPrimitives.ReadUInt64BigEndian(key) : OfShort(key);

    /// <summary>
    /// A branchless binary search. Returns the index of the first word at or above <paramref name="wanted"/> in [from, end), or
    /// <paramref name="end"/> if there is none.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static int LowerBound(ulong* words, int from, int end, ulong wanted)
    {
        ulong* at = words + from;
        int count = end - from;
        while (count > 1)
        {
            int half = count >> 1;
            at += half & -Below(at[half - 1], wanted);
            count -= half;
        }

        return (int)(at - words) + (count == 1 ? Below(*at, wanted) : 0);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int Below(ulong word, ulong wanted)
    {
        bool below = word < wanted;
        return Unsafe.As<bool, byte>(ref below);
    }

    private static ulong OfShort(ReadOnlySpan<byte> key)
    {
        // The two halves overlap, and agree where they do.
        if (key.Length >= sizeof(uint))
        {
            return ((ulong)BinaryPrimitives.ReadUInt32BigEndian(key) << 32)
                | ((ulong)BinaryPrimitives.ReadUInt32BigEndian(key[^sizeof(uint)..]) << (64 - (8 * key.Length)));
        }

        ulong word = 0;
        for (int at = 0; at < key.Length; at++)
            word |= (ulong)key[at] << (56 - (8 * at));
        return word;
    }
}
