using System.Buffers.Binary;
using System.Numerics;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements <c>hashtext</c>, which applications use to derive advisory lock keys. This is Bob Jenkins' lookup3, initialized and finalized
/// as PostgreSQL does on a little-endian machine.
/// </summary>
internal static class TextHash
{
    private const int BlockBytes = 12;
    private const uint Start = 0x9E3779B9 + 3_923_095;

    /// <summary>Returns the 64-bit hash. Its low half is the 32-bit hash.</summary>
    public static long Of(ReadOnlySpan<byte> bytes, long seed)
    {
        Span<uint> state = stackalloc uint[3];
        state.Fill(Start + (uint)bytes.Length);
        if (seed != 0)
        {
            state[0] += (uint)(seed >> 32);
            state[1] += (uint)seed;
            Mix(state);
        }

        for (; bytes.Length >= BlockBytes; bytes = bytes[BlockBytes..])
        {
            Add(state, bytes, lastShift: 0);
            Mix(state);
        }

        Span<byte> rest = stackalloc byte[BlockBytes];
        rest.Clear();
        bytes.CopyTo(rest);
        Add(state, rest, lastShift: 8);
        Finish(state);
        return ((long)state[1] << 32) | state[2];
    }

    private static void Add(Span<uint> state, ReadOnlySpan<byte> block, int lastShift)
    {
        for (int i = 0; i < state.Length; i++)
            state[i] += BinaryPrimitives.ReadUInt32LittleEndian(block[(i * 4)..]) << (i == 2 ? lastShift : 0);
    }

    private static void Mix(Span<uint> state)
    {
        ReadOnlySpan<int> rotations = [4, 6, 8, 16, 19, 4];
        for (int round = 0; round < rotations.Length; round++)
        {
            ref uint word = ref state[round % 3], before = ref state[(round + 2) % 3];
            word = (word - before) ^ BitOperations.RotateLeft(before, rotations[round]);
            before += state[(round + 1) % 3];
        }
    }

    private static void Finish(Span<uint> state)
    {
        ReadOnlySpan<int> rotations = [14, 11, 25, 16, 4, 14, 24];
        for (int round = 0; round < rotations.Length; round++)
        {
            ref uint word = ref state[(round + 2) % 3], before = ref state[(round + 1) % 3];
            word = (word ^ before) - BitOperations.RotateLeft(before, rotations[round]);
        }
    }
}
