using System.Numerics;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Executor;

/// <summary>The hash function of joins and groupings.</summary>
internal static class KeyHash
{
    private const ulong Factor = 0x9E37_79B9_7F4A_7C15;
    private const int LocalBits = 6;

    /// <summary>Hashes the first values of <paramref name="key"/>, one for each format.</summary>
    /// <remarks>
    /// The lowest bits of the last value are not scattered. Rows often come in the order of an id, and consecutive ids then use
    /// neighbouring buckets, which saves a large table most of its CPU cache misses.
    /// </remarks>
    public static int Of(TypeFormat[] formats, ReadOnlySpan<SqlValue> key)
    {
        ulong hash = 0;
        uint part = 0;
        for (int i = 0; i < formats.Length; i++)
        {
            hash = (BitOperations.RotateLeft(hash, 29) ^ part) * Factor;
            part = key[i].IsNull ? 1 : (uint)formats[i].Hash(key[i]);
        }

        hash = (BitOperations.RotateLeft(hash, 29) ^ (part >> LocalBits)) * Factor;
        return (int)(hash >> 32) + (int)(part & ((1 << LocalBits) - 1));
    }

    /// <summary>Compares the values that <see cref="Of"/> hashes. NULLs are equal to each other.</summary>
    public static bool AreEqual(TypeFormat[] formats, ReadOnlySpan<SqlValue> other, ReadOnlySpan<SqlValue> key)
    {
        for (int i = 0; i < formats.Length; i++)
        {
            SqlValue left = other[i], right = key[i];
            if (!left.IsIdentical(right) && (left.IsNull || right.IsNull || formats[i].Compare(left, right) != 0))
                return false;
        }

        return true;
    }
}
