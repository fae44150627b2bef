using System.Buffers.Binary;
using System.Numerics;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The password hash bcrypt (Provos and Mazières, "A Future-Adaptable Password Scheme", 1999), which .NET lacks.</summary>
/// <remarks>The state of the cipher Blowfish is one array: 18 subkeys, followed by four substitution boxes of 256 words.</remarks>
internal static class Bcrypt
{
    public const int SaltBytes = 16;

    private const int Subkeys = 18, Box = 256, StateWords = Subkeys + (4 * Box), HashBytes = 23, Encryptions = 64;

    private static readonly Lazy<uint[]> s_initial = new(FractionOfPi);

    /// <summary>Hashes the first 72 bytes of a password with 2 to the power of <paramref name="cost"/> rounds.</summary>
    public static byte[] Hash(ReadOnlySpan<byte> password, ReadOnlySpan<byte> salt, int cost)
    {
        uint[] state = [.. s_initial.Value], key = Repeat([.. password, 0], Subkeys), salts = Repeat(salt, Subkeys), none = new uint[4];
        Expand(state, key, salts);
        for (long round = 0; round < 1L << cost; round++)
        {
            Interrupts.Spend(16 * StateWords);
            Expand(state, key, none);
            Expand(state, salts, none);
        }

        uint[] text = Repeat("OrpheanBeholderScryDoubt"u8, 6);
        for (int i = 0; i < Encryptions * text.Length; i += 2)
            Encrypt(state, ref text[i % text.Length], ref text[(i + 1) % text.Length]);
        byte[] hash = new byte[text.Length * sizeof(uint)];
        for (int i = 0; i < text.Length; i++)
            BinaryPrimitives.WriteUInt32BigEndian(hash.AsSpan(i * sizeof(uint)), text[i]);
        return hash[..HashBytes];
    }

    /// <summary>Fills big-endian words with the bytes, over and over.</summary>
    private static uint[] Repeat(ReadOnlySpan<byte> bytes, int count)
    {
        uint[] words = new uint[count];
        for (int i = 0; i < count * sizeof(uint); i++)
            words[i / sizeof(uint)] = (words[i / sizeof(uint)] << 8) | bytes[i % bytes.Length];
        return words;
    }

    private static void Expand(uint[] state, uint[] key, uint[] salt)
    {
        for (int i = 0; i < Subkeys; i++)
            state[i] ^= key[i];
        uint left = 0, right = 0;
        for (int i = 0; i < StateWords; i += 2)
        {
            (left, right) = (left ^ salt[i & 2], right ^ salt[(i & 2) + 1]);
            Encrypt(state, ref left, ref right);
            (state[i], state[i + 1]) = (left, right);
        }
    }

    private static void Encrypt(uint[] state, ref uint first, ref uint second)
    {
        (uint left, uint right) = (first ^ state[0], second);
        for (int i = 1; i < Subkeys - 1; i++)
        {
            uint mixed = unchecked(((state[Subkeys + (left >> 24)] + state[Subkeys + Box + ((left >> 16) & 0xFF)])
                ^ state[Subkeys + (2 * Box) + ((left >> 8) & 0xFF)]) + state[Subkeys + (3 * Box) + (left & 0xFF)]);
            (left, right) = (right ^ mixed ^ state[i], left);
        }

        (first, second) = (right ^ state[Subkeys - 1], left);
    }

    /// <summary>Computes the initial state, which is the binary fraction of pi, as 16 atan(1/5) - 4 atan(1/239).</summary>
    private static uint[] FractionOfPi()
    {
        const int GuardBits = 64;
        BigInteger one = BigInteger.One << ((32 * StateWords) + GuardBits);
        byte[] pi = (((16 * ArcTangentOfInverse(5)) - (4 * ArcTangentOfInverse(239))) >> GuardBits)
            .ToByteArray(isUnsigned: true, isBigEndian: true);
        return Repeat(pi.AsSpan(1), StateWords);

        BigInteger ArcTangentOfInverse(int number)
        {
            BigInteger sum = 0, power = one / number;
            for (int odd = 1; !power.IsZero; odd += 2, power /= -number * number)
                sum += power / odd;
            return sum;
        }
    }
}
