using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace ShardForge.Common;

/// <summary>Compares and copies keys in the steps of a scan, where the call of the runtime's routine costs more than its work.</summary>
/// <remarks>Sixteen bytes at a time; the last sixteen overlap those before, so nothing outside of a span is touched.</remarks>
internal static class ShortBytes
{
    private const int Step = 16;

    /// <summary>As <c>SequenceCompareTo</c>.</summary>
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

    /// <summary>From the end, where neighbouring keys differ.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool AreEqual(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right) => left.Length == right.Length
        && (left.Length < Step || Load(left, left.Length - Step) == Load(right, left.Length - Step)) && left.SequenceEqual(right);

    /// <summary>The two do not overlap.</summary>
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
