using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace ShardForge.Common;

/// <summary>
/// Inlined comparison and copying of short keys for scan loops, where calling the runtime's routines costs more than the work.
/// </summary>
/// <remarks>
/// The methods process 16 bytes at a time. The last vector overlaps the previous one, so nothing outside a span is touched.
/// </remarks>
internal static class ShortBytes
{
    private const int Step = 16;

    /// <summary>Compares like <c>SequenceCompareTo</c>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int Compare(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right)
    {
        int last = Math.Min(left.Length, right.Length) - Step;
        if (last < 0)
            return left.SequenceCompareTo(right);
        for (int at = 0; ; at = Math.Min(at + Step, last))
        {
            uint differing = Vector128.Equals(Load(left, at), Load(right, at)).ExtractMostSignificantBits() ^ 0xFFFF;
            if (differing != 0)
            {
                at += BitOperations.TrailingZeroCount(differing);
                return left[at] - right[at];
            }

            if (at == last)
                return left.Length - right.Length;
        }
    }

    /// <summary>Tests for equality, checking the last bytes first because adjacent keys differ there.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool AreEqual(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right) => left.Length == right.Length
        && (left.Length < Step || Load(left, left.Length - Step) == Load(right, left.Length - Step)) && left.SequenceEqual(right);

    /// <summary>Copies bytes between spans that do not overlap.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Copy(ReadOnlySpan<byte> source, Span<byte> target)
    {
        if (source.Length is < Step or > 2 * Step || source.Length > target.Length)
        {
            source.CopyTo(target);
            return;
        }

        int last = source.Length - Step;
        Load(source, 0).StoreUnsafe(ref MemoryMarshal.GetReference(target));
        Load(source, last).StoreUnsafe(ref MemoryMarshal.GetReference(target), (nuint)last);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector128<byte> Load(ReadOnlySpan<byte> bytes, int at) =>
        Vector128.LoadUnsafe(ref MemoryMarshal.GetReference(bytes), (nuint)at);
}
