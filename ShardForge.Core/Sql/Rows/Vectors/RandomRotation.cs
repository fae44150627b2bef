using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>A fixed, pseudo-random rotation. It keeps all distances, and spreads any vector evenly over the dimensions.</summary>
/// <remarks>
/// Each round shuffles the numbers, flips some signs, and mixes them in groups of 16 with a Hadamard transform. Stored codes depend on
/// the result, so nothing here may ever change. Safe for concurrent use.
/// </remarks>
internal sealed class RandomRotation
{
    /// <summary>The length of a rotated vector is a multiple of this.</summary>
    public const int Block = 128;

    private const int Rounds = 4, Group = 16;

    private static readonly ConcurrentDictionary<int, RandomRotation> s_byLength = new();

    private readonly (int Source, float Factor)[][] _rounds = new (int, float)[Rounds][];

    private RandomRotation(int length)
    {
        ulong state = 1;
        foreach (ref (int Source, float Factor)[] round in _rounds.AsSpan())
        {
            round = new (int, float)[length];
            for (int i = 0; i < length; i++)
            {
                // The constants are those of Knuth's MMIX. The factor makes up for the transform, which multiplies lengths by four.
                state = unchecked((state * 6_364_136_223_846_793_005) + 1_442_695_040_888_963_407);
                int other = (int)((state >> 33) % (ulong)(i + 1));
                round[i] = round[other];
                round[other] = (i, (state >> 32) % 2 == 0 ? 0.25f : -0.25f);
            }
        }
    }

    public int Length => _rounds[0].Length;

    public static RandomRotation For(int dimensions) =>
        s_byLength.GetOrAdd((dimensions + Block - 1) / Block * Block, static length => new RandomRotation(length));

    /// <summary>Pads a vector with zeros, and rotates it.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    [SkipLocalsInit]
    public float[] Apply(ReadOnlySpan<float> vector)
    {
        float[] result = new float[Length];
        vector.CopyTo(result);
        Span<float> before = stackalloc float[Length];
        Span<Vector256<float>> parts = MemoryMarshal.Cast<float, Vector256<float>>(result.AsSpan());
        foreach ((int Source, float Factor)[] round in _rounds)
        {
            result.CopyTo(before);
            for (int i = 0; i < round.Length; i++)
                result[i] = before[round[i].Source] * round[i].Factor;
            for (int step = 1; step < Group; step *= 2)
            {
                for (int i = 0; i < parts.Length; i = (i + step + 1) & ~step)
                    (parts[i], parts[i + step]) = (parts[i] + parts[i + step], parts[i] - parts[i + step]);
            }
        }

        return result;
    }
}
