using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Sql.Types.Embeddings;

/// <summary>The distances between vectors of equal length. As in pgvector, they are summed in single precision.</summary>
/// <remarks>These loops skip tiered compilation, which would leave them many times slower in a new process.</remarks>
internal static class VectorMath
{
    private enum Term
    {
        Product,
        SquaredDifference,
        AbsoluteDifference,
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static float Dot(ReadOnlySpan<float> left, ReadOnlySpan<float> right) => Sum(left, right, Term.Product);

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static float SquaredDistance(ReadOnlySpan<float> left, ReadOnlySpan<float> right) => Sum(left, right, Term.SquaredDifference);

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static float TaxicabDistance(ReadOnlySpan<float> left, ReadOnlySpan<float> right) => Sum(left, right, Term.AbsoluteDifference);

    /// <summary>Returns a number from 0 to 2, or NaN if a vector is zero.</summary>
    public static double CosineDistance(ReadOnlySpan<float> left, ReadOnlySpan<float> right) =>
        1 - Math.Clamp(Dot(left, right) / Math.Sqrt((double)Dot(left, left) * Dot(right, right)), -1, 1);

    /// <summary>Returns the length. It is summed in double precision and in one order, so it is the same on every CPU.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static double Norm(ReadOnlySpan<float> vector)
    {
        double sum = 0;
        foreach (float each in vector)
            sum += (double)each * each;
        return Math.Sqrt(sum);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static float Sum(ReadOnlySpan<float> left, ReadOnlySpan<float> right, Term term)
    {
        ReadOnlySpan<Vector<float>> lefts = MemoryMarshal.Cast<float, Vector<float>>(left);
        ReadOnlySpan<Vector<float>> rights = MemoryMarshal.Cast<float, Vector<float>>(right)[..lefts.Length];

        // Two sums halve the wait for each addition's result.
        (Vector<float> even, Vector<float> odd) = (Vector<float>.Zero, Vector<float>.Zero);
        int at = 0;
        for (; at + 1 < lefts.Length; at += 2)
        {
            even += TermsOf(lefts[at], rights[at], term);
            odd += TermsOf(lefts[at + 1], rights[at + 1], term);
        }

        float sum = Vector.Sum(even + odd);
        for (at *= Vector<float>.Count; at < left.Length; at++)
        {
            float difference = left[at] - right[at];
            sum += term == Term.Product ? left[at] * right[at]
                : term == Term.SquaredDifference ? difference * difference : Math.Abs(difference);
        }

        return sum;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<float> TermsOf(Vector<float> left, Vector<float> right, Term term) =>
        term == Term.Product ? left * right : term == Term.SquaredDifference ? (left - right) * (left - right) : Vector.Abs(left - right);
}
