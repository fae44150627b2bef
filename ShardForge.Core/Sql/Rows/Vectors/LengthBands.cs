using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>Divides the points of an index into bands of similar length, each of which has a tree of its own.</summary>
/// <remarks>
/// A search judges a list by its centre, which says nothing about a member that is three times as long as the others. Such members have
/// the largest inner products, and short ones can have the least distances from all points. So they get lists of their own (norm ranging;
/// Yan et al., NeurIPS 2018). Band b has the lengths around <c>2^(b / bands per doubling)</c>, so embeddings of length 1 are all in one.
/// Stored trees depend on that, so it must never change.
/// </remarks>
internal static class LengthBands
{
    // The ids of other lists are counted from 1, and never come near this one.
    private const long RootOfBandZero = 1L << 40;
    private const int BandMax = 1_000;

    public static bool IsRoot(long id) => id is VectorList.RootId or >= RootOfBandZero - BandMax;

    /// <summary>Returns the id of the root of a point's tree.</summary>
    public static long RootOf(VectorMetric metric, float[] point) => PerDoubling(metric) == 0 ? VectorList.RootId
        : RootOfBandZero + (long)Math.Round(Math.Max(PerDoubling(metric) * Math.Log2(VectorMath.Norm(point)), -BandMax));

    /// <summary>Returns a score that no point of a tree can be below, for a search from a point of some length.</summary>
    public static double BestScoreOf(VectorMetric metric, long root, double length)
    {
        if (root == VectorList.RootId)
            return double.NegativeInfinity;

        // The margin is for another CPU's rounding.
        double middle = Math.Pow(2, (root - RootOfBandZero) / PerDoubling(metric)), spread = Math.Pow(2, 0.501 / PerDoubling(metric));
        return metric == VectorMetric.InnerProduct ? -length * middle * spread
            : Math.Pow(Math.Max(Math.Max(length - (middle * spread), (middle / spread) - length), 0), 2);
    }

    private static double PerDoubling(VectorMetric metric) =>
        metric switch { VectorMetric.InnerProduct => 3, VectorMetric.Euclidean => 1, _ => 0 };
}
