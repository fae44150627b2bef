using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.CompilerServices;
using K4os.Compression.LZ4;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Compresses an SSTable block into the standard LZ4 block format, which <see cref="LZ4Codec"/> can read.</summary>
/// <remarks><code>
/// sequence | literal count 4 bits, match length - 4 in 4 bits | more of the count | literals | distance 2 | more of the length |
///   more   after a 15: bytes that are added to it, up to the first one below 255
/// </code>
/// The last sequence has only literals, five at least, and no match begins in the last twelve bytes.
/// <para>The search is greedy, with one candidate for each hash. The library's own encoder is made of many small methods, and is several
/// times slower until the runtime has optimised them: under a bulk load that takes the first ten seconds of a process.</para>
/// </remarks>
internal static unsafe class Lz4Encoder
{
    private const int MatchMin = 4, LastLiteralsMin = 5, MatchlessTailBytes = 12, NibbleMax = 15, HashBits = 12;

    // The search step grows by one byte after every 2^4 positions without a match.
    private const int MissesPerStepBits = 4;

    /// <param name="block">The block, which must not be empty.</param>
    /// <param name="target">A buffer of at least <see cref="LZ4Codec.MaximumOutputSize"/> bytes.</param>
    /// <returns>Bytes written.</returns>
    public static int Encode(ReadOnlySpan<byte> block, Span<byte> target)
    {
        // The hash table holds 16-bit positions. A longer block (usually one large value) goes to the library's encoder.
        int bytes = block.Length > ushort.MaxValue ? LZ4Codec.Encode(block, target) : EncodeShort(block, target);
        Invariant.Check(DecodesTo(target[..bytes], block));
        return bytes;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int EncodeShort(ReadOnlySpan<byte> block, Span<byte> target)
    {
        Span<ushort> places = stackalloc ushort[1 << HashBits];     // zeros: every candidate is before the current position
        int written = 0, literalsAt = 0, searchEnd = block.Length - MatchlessTailBytes;
        fixed (byte* source = block)
        {
            for (int at = 1, misses = 0; at < searchEnd;)
            {
                ulong word = Word(source + at);
                ref ushort place = ref places[Hash(word)];
                int match = place;
                place = (ushort)at;
                if ((uint)Word(source + match) != (uint)word)
                {
                    at += 1 + (misses++ >> MissesPerStepBits);
                    continue;
                }

                int distance = at - match, end = EndOfMatch(source, at + MatchMin, distance, block.Length - LastLiteralsMin);
                while (at > literalsAt && at > distance && source[at - 1] == source[at - 1 - distance])
                    at--;
                written = WriteLiterals(target, written, block[literalsAt..at], end - at - MatchMin);
                BinaryPrimitives.WriteUInt16LittleEndian(target[written..], (ushort)distance);
                written = WriteMore(target, written + sizeof(ushort), end - at - MatchMin);
                (at, literalsAt, misses) = (end, end, 0);
                if (end < searchEnd)
                    places[Hash(Word(source + end - 2))] = (ushort)(end - 2);
            }
        }

        return WriteLiterals(target, written, block[literalsAt..], matchCode: 0);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static ulong Word(byte* at) => BinaryPrimitives.ReadUInt64LittleEndian(new ReadOnlySpan<byte>(at, sizeof(ulong)));

    // Hashes the first four bytes.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int Hash(ulong word) => (int)(((uint)word * 0x9E3779B1) >> (32 - HashBits));

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int EndOfMatch(byte* source, int at, int distance, int end)
    {
        for (; at + sizeof(ulong) <= end; at += sizeof(ulong))
        {
            ulong different = Word(source + at) ^ Word(source + at - distance);
            if (different != 0)
                return at + (BitOperations.TrailingZeroCount(different) >> 3);
        }

        while (at < end && source[at] == source[at - distance])
            at++;
        return at;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int WriteLiterals(Span<byte> target, int at, ReadOnlySpan<byte> literals, int matchCode)
    {
        target[at] = (byte)((Math.Min(literals.Length, NibbleMax) << 4) | Math.Min(matchCode, NibbleMax));
        at = WriteMore(target, at + 1, literals.Length);
        literals.CopyTo(target[at..]);
        return at + literals.Length;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int WriteMore(Span<byte> target, int at, int number)
    {
        for (number -= NibbleMax; number >= 0; number -= byte.MaxValue)
            target[at++] = (byte)Math.Min(number, byte.MaxValue);
        return at;
    }

    private static bool DecodesTo(ReadOnlySpan<byte> encoded, ReadOnlySpan<byte> block)
    {
        byte[] decoded = System.Buffers.ArrayPool<byte>.Shared.Rent(block.Length);
        bool isSame = LZ4Codec.Decode(encoded, decoded.AsSpan(0, block.Length)) == block.Length && decoded.AsSpan().StartsWith(block);
        System.Buffers.ArrayPool<byte>.Shared.Return(decoded);
        return isSame;
    }
}
