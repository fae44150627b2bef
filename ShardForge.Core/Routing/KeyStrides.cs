using System.Buffers.Binary;

namespace ShardForge.Routing;

/// <summary>Guesses where the next pages of a scan begin, from the keys that its last page has covered.</summary>
/// <remarks>
/// Keys are read as numbers. If a page has gone from id 1,000 to 9,000, the next ones are guessed to begin at 16,000, 23,000 and so on:
/// an eighth less than a page apart, so that a slightly denser range still needs only one. This needs no statistics, and so works with
/// every engine and from every node. A wrong guess costs an empty page, or leaves a range that is divided again.
/// </remarks>
internal static class KeyStrides
{
    // The number has one byte of the common prefix for a carry, and enough behind it for two keys that differ by a carry only.
    private const int NumberBytes = 16;

    /// <summary>Divides the rest of a range into at most <paramref name="count"/> consecutive ranges, the last of any length.</summary>
    /// <param name="pageStart">Where the page began that has ended at the start of <paramref name="rest"/>.</param>
    /// <param name="rest">The range to divide.</param>
    /// <param name="count">The most ranges to return.</param>
    public static List<KeyRange> Divide(ReadOnlySpan<byte> pageStart, KeyRange rest, int count)
    {
        ReadOnlySpan<byte> pageEnd = rest.Start.Span;
        int head = Math.Max(0, pageStart.CommonPrefixLength(pageEnd) - 1);
        UInt128 at = Read(pageEnd[head..]), stride = (at - Read(pageStart[head..])) / 8 * 7;
        List<KeyRange> ranges = [];
        while (ranges.Count < count - 1 && unchecked(at + stride) > at)
        {
            byte[] bound = [.. pageEnd[..head], .. new byte[NumberBytes]];
            BinaryPrimitives.WriteUInt128BigEndian(bound.AsSpan(head), at += stride);
            if (!rest.ContainsOfNamespace(bound))
                break;
            ranges.Add(KeyRange.Between(rest.Start, bound));
            rest = rest.BeginningAt(bound);
        }

        ranges.Add(rest);
        return ranges;
    }

    private static UInt128 Read(ReadOnlySpan<byte> key)
    {
        Span<byte> number = stackalloc byte[NumberBytes];
        number.Clear();
        key[..Math.Min(key.Length, NumberBytes)].CopyTo(number);
        return BinaryPrimitives.ReadUInt128BigEndian(number);
    }
}
