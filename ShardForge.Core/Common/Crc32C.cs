using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>CRC-32C (Castagnoli) using the CPU instruction. Check value: "123456789" gives e3069283.</summary>
/// <remarks>
/// A checksum can be continued: <c>Append(Append(seed, a), b)</c> covers a followed by b. The seed is a previous checksum, or 0.
/// </remarks>
internal static class Crc32C
{
    // The instruction takes three cycles, but the CPU starts one in each. So three adjacent lanes of 256 bytes are summed in parallel.
    private const int LaneWords = 32;

    // A CRC is linear. For each byte of a state, this has what that byte becomes after a lane of zeros.
    private static readonly uint[] s_afterLane = ComputeAfterLane();

    public static uint Compute(ReadOnlySpan<byte> bytes) => Append(0, bytes);

    // Skip tiered compilation: unoptimized, this loop takes a seventh of a new process's CPU time for several seconds.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Append(uint crc, ReadOnlySpan<byte> bytes)
    {
        crc = ~crc;
        ReadOnlySpan<ulong> words = MemoryMarshal.Cast<byte, ulong>(bytes);
        for (; words.Length >= 3 * LaneWords; words = words[(3 * LaneWords)..])
        {
            ReadOnlySpan<ulong> a = words[..LaneWords], b = words.Slice(LaneWords, LaneWords), c = words.Slice(2 * LaneWords, LaneWords);
            uint second = 0, third = 0;
            for (int i = 0; i < LaneWords; i++)
                (crc, second, third) = (Step(crc, a[i]), Step(second, b[i]), Step(third, c[i]));
            crc = AfterLane(AfterLane(crc) ^ second) ^ third;
        }

        foreach (ulong word in words)
            crc = Step(crc, word);
        foreach (byte rest in bytes[(bytes.Length & -sizeof(ulong))..])
            crc = BitOperations.Crc32C(crc, rest);
        return ~crc;
    }

    /// <summary>Continues with a number, as its little-endian bytes.</summary>
    public static uint Append(uint crc, ulong number) => ~BitOperations.Crc32C(~crc, number);

    /// <summary>Continues with a number, as its little-endian bytes.</summary>
    public static uint Append(uint crc, uint number) => ~BitOperations.Crc32C(~crc, number);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static uint Step(uint state, ulong word) =>
        BitOperations.Crc32C(state, BitConverter.IsLittleEndian ? word : System.Buffers.Binary.BinaryPrimitives.ReverseEndianness(word));

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static uint AfterLane(uint state)
    {
        uint[] table = s_afterLane;
        return table[(byte)state] ^ table[0x100 + (byte)(state >> 8)] ^ table[0x200 + (byte)(state >> 16)] ^ table[0x300 + (state >> 24)];
    }

    private static uint[] ComputeAfterLane()
    {
        uint[] table = new uint[0x400];
        for (int i = 0; i < table.Length; i++)
        {
            table[i] = (uint)(byte)i << (8 * (i >> 8));
            for (int word = 0; word < LaneWords; word++)
                table[i] = Step(table[i], word: 0);
        }

        return table;
    }
}
