using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Sql.Types.Embeddings;

/// <summary>The distances between vectors of equal length. As in pgvector, they are summed in single precision.</summary>
internal static class VectorMath
{
    public static float Dot(ReadOnlySpan<float> left, ReadOnlySpan<float> right) => TensorPrimitives.Dot(left, right);

    // TensorPrimitives.Distance would round the square root to single precision, and it has no taxicab distance.
    public static float SquaredDistance(ReadOnlySpan<float> left, ReadOnlySpan<float> right) => SumDifferences(left, right, squares: true);

    public static float TaxicabDistance(ReadOnlySpan<float> left, ReadOnlySpan<float> right) => SumDifferences(left, right, squares: false);

    /// <summary>Returns a number from 0 to 2, or NaN if a vector is zero.</summary>
    public static double CosineDistance(ReadOnlySpan<float> left, ReadOnlySpan<float> right) =>
        1 - Math.Clamp(Dot(left, right) / Math.Sqrt((double)Dot(left, left) * Dot(right, right)), -1, 1);

    /// <summary>Returns the length. It is summed in double precision and in one order, so it is the same on every CPU.</summary>
    public static double Norm(ReadOnlySpan<float> vector)
    {
        double sum = 0;
        foreach (float each in vector)
            sum += (double)each * each;
        return Math.Sqrt(sum);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static float SumDifferences(ReadOnlySpan<float> left, ReadOnlySpan<float> right, bool squares)
    {
        ReadOnlySpan<Vector<float>> lefts = MemoryMarshal.Cast<float, Vector<float>>(left);
        ReadOnlySpan<Vector<float>> rights = MemoryMarshal.Cast<float, Vector<float>>(right)[..lefts.Length];

        // Two sums halve the wait for each addition's result.
        (Vector<float> even, Vector<float> odd) = (Vector<float>.Zero, Vector<float>.Zero);
        int at = 0;
        for (; at + 1 < lefts.Length; at += 2)
        {
            (Vector<float> first, Vector<float> second) = (lefts[at] - rights[at], lefts[at + 1] - rights[at + 1]);
            even += squares ? first * first : Vector.Abs(first);
            odd += squares ? second * second : Vector.Abs(second);
        }

        float sum = Vector.Sum(even + odd);
        for (at *= Vector<float>.Count; at < left.Length; at++)
        {
            float difference = left[at] - right[at];
            sum += squares ? difference * difference : Math.Abs(difference);
        }

        return sum;
    }
}
