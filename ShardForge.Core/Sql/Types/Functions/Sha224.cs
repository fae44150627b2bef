using System.Buffers.Binary;
using System.Numerics;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// SHA-224 (FIPS 180-4, section 6.3), which .NET lacks. It is SHA-256 with different initial values, truncated to 28 bytes.
/// </summary>
internal static class Sha224
{
    private const int BlockBytes = 64;
    private const int RoundCount = 64;

    private static readonly uint[] s_start =
        [0xC1059ED8, 0x367CD507, 0x3070DD17, 0xF70E5939, 0xFFC00B31, 0x68581511, 0x64F98FA7, 0xBEFA4FA4];

    /// <summary>The round constants: the first 32 fractional bits of the cube roots of the first 64 primes.</summary>
    private static readonly uint[] s_rounds = CreateRounds();

    private static uint[] CreateRounds()
    {
        uint[] rounds = new uint[RoundCount];
        int count = 0;
        for (int candidate = 2; count < RoundCount; candidate++)
        {
            bool isPrime = true;
            for (int divisor = 2; divisor * divisor <= candidate; divisor++)
                isPrime &= candidate % divisor != 0;
            if (isPrime)
                rounds[count++] = FractionOfCubeRoot(candidate);
        }

        return rounds;
    }

    /// <summary>Uses integers, because a double has too few bits. The cube root of n · 2^96 is the cube root of n times 2^32.</summary>
    private static uint FractionOfCubeRoot(int number)
    {
        BigInteger target = new BigInteger(number) << 96;
        BigInteger root = BigInteger.Zero;
        for (int bit = 40; bit >= 0; bit--)
        {
            BigInteger next = root + (BigInteger.One << bit);
            if (next * next * next <= target)
                root = next;
        }

        return (uint)(root & uint.MaxValue);
    }

    public static byte[] HashData(ReadOnlySpan<byte> data)
    {
        // The padding is a one bit, then zeros, and the message length in bits at the end of the last block.
        int paddedLength = ((data.Length + 8) / BlockBytes + 1) * BlockBytes;
        byte[] padded = new byte[paddedLength];
        data.CopyTo(padded);
        padded[data.Length] = 0x80;
        BinaryPrimitives.WriteInt64BigEndian(padded.AsSpan(paddedLength - 8), data.Length * 8L);
        uint[] state = [.. s_start];
        for (int at = 0; at < paddedLength; at += BlockBytes)
            AddBlock(state, padded.AsSpan(at, BlockBytes));
        byte[] hash = new byte[28];
        for (int i = 0; i < hash.Length / 4; i++)
            BinaryPrimitives.WriteUInt32BigEndian(hash.AsSpan(i * 4), state[i]);
        return hash;
    }

    private static void AddBlock(uint[] state, ReadOnlySpan<byte> block)
    {
        Interrupts.Check();
        Span<uint> words = stackalloc uint[RoundCount];
        for (int i = 0; i < 16; i++)
            words[i] = BinaryPrimitives.ReadUInt32BigEndian(block[(i * 4)..]);
        for (int i = 16; i < RoundCount; i++)
        {
            uint near = words[i - 15];
            uint far = words[i - 2];
            words[i] = words[i - 16] + words[i - 7]
                + (BitOperations.RotateRight(near, 7) ^ BitOperations.RotateRight(near, 18) ^ (near >> 3))
                + (BitOperations.RotateRight(far, 17) ^ BitOperations.RotateRight(far, 19) ^ (far >> 10));
        }

        (uint a, uint b, uint c, uint d) = (state[0], state[1], state[2], state[3]);
        (uint e, uint f, uint g, uint h) = (state[4], state[5], state[6], state[7]);
        for (int i = 0; i < RoundCount; i++)
        {
            uint first = h + (BitOperations.RotateRight(e, 6) ^ BitOperations.RotateRight(e, 11) ^ BitOperations.RotateRight(e, 25))
                + ((e & f) ^ (~e & g)) + s_rounds[i] + words[i];
            uint second = (BitOperations.RotateRight(a, 2) ^ BitOperations.RotateRight(a, 13) ^ BitOperations.RotateRight(a, 22))
                + ((a & b) ^ (a & c) ^ (b & c));
            (h, g, f, e, d, c, b, a) = (g, f, e, d + first, c, b, a, first + second);
        }

        uint[] sums = [a, b, c, d, e, f, g, h];
        for (int i = 0; i < sums.Length; i++)
            state[i] += sums[i];
    }
}
