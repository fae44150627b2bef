using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// Decodes the LZ4 block format, which <see cref="Lz4Encoder"/> describes. Like the encoder, it replaces the library's code because that is
/// slow until the JIT optimizes it, and a new process reads the most blocks from disk.
/// </summary>
/// <remarks>
/// Copies use whole vectors where both buffers have room, and the next sequence overwrites the excess. No input can cause an access outside
/// the two spans.
/// </remarks>
internal static unsafe class Lz4Decoder
{
    private const int MatchMin = 4, NibbleMax = 15, Step = 16;

    /// <returns>False if the input is malformed or does not decode to exactly the target's length.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static bool TryDecode(ReadOnlySpan<byte> encoded, Span<byte> target)
    {
        fixed (byte* source = encoded, start = target)
        {
            byte* from = source, fromEnd = source + encoded.Length, to = start, toEnd = start + target.Length;
            while (from < fromEnd)
            {
                int token = *from++;
                long count = token >> 4;

                // Most sequences have few literals and a short match. Away from the ends they are copied without a loop.
                if (count < NibbleMax && (token & NibbleMax) < NibbleMax && fromEnd - from > Step && toEnd - to >= 3 * Step)
                {
                    int back = from[count] | (from[count + 1] << 8);
                    if (back >= Step && back <= to + count - start)
                    {
                        Vector128.Load(from).Store(to);
                        to += count;
                        from += count + sizeof(ushort);
                        Vector128.Load(to - back).Store(to);
                        Vector128.Load(to - back + Step).Store(to + Step);
                        to += MatchMin + (token & NibbleMax);
                        continue;
                    }
                }

                if (count == NibbleMax)
                    count += ReadMore(ref from, fromEnd);
                long room = Math.Min(fromEnd - from, toEnd - to);
                if (count > room)
                    return false;
                if (count + Step <= room)
                    CopyVectors(from, to, count);
                else
                    Buffer.MemoryCopy(from, to, count, count);
                from += count;
                to += count;
                if (fromEnd - from < sizeof(ushort))
                    return from == fromEnd && to == toEnd;

                int distance = from[0] | (from[1] << 8);
                from += sizeof(ushort);
                count = MatchMin + (token & NibbleMax);
                if (count == MatchMin + NibbleMax)
                    count += ReadMore(ref from, fromEnd);
                if (distance == 0 || distance > to - start || count > toEnd - to)
                    return false;
                if (distance >= Step && count + Step <= toEnd - to)
                    CopyVectors(to - distance, to, count);
                else if (distance == 1 && count <= 2 * Step && toEnd - to >= 2 * Step)
                    Vector256.Create(to[-1]).Store(to);
                else
                    Repeat(to - distance, to, count);
                to += count;
            }

            return false;
        }
    }

    // If the input ends inside the number, return a length that is too large for any target.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static long ReadMore(ref byte* from, byte* end)
    {
        for (long more = 0; from < end;)
        {
            more += *from;
            if (*from++ != byte.MaxValue)
                return more;
        }

        return uint.MaxValue;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void CopyVectors(byte* from, byte* to, long count)
    {
        long at = 0;
        do
            Vector128.Load(from + at).Store(to + at);
        while ((at += Step) < count);
    }

    // A match may overlap its own output: distance 2 and length 4 turn "ab" into "ababab". Each copy repeats the pattern, so the next
    // copy can be twice as long.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void Repeat(byte* from, byte* to, long count)
    {
        for (long at = 0, piece; at < count; at += piece)
        {
            piece = Math.Min(count - at, to + at - from);
            Buffer.MemoryCopy(from, to + at, piece, piece);
        }
    }
}
