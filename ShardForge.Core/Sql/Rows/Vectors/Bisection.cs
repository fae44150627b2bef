using System.Numerics.Tensors;
using ShardForge.Sql.Types.Embeddings;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>A member of a list, with its point.</summary>
internal readonly record struct PlacedMember(byte[] Member, float[] Point);

/// <summary>Divides points into two clusters with k-means. Each gets at least a third, whatever the points are.</summary>
internal static class Bisection
{
    private const int Rounds = 6;

    /// <summary>Reorders the members, and returns the position at which the second cluster starts.</summary>
    public static int Divide(Span<PlacedMember> members)
    {
        float[] positions = new float[members.Length], direction = new float[members[0].Point.Length];
        int cut = members.Length / 2;
        for (int round = 0; round < Rounds; round++)
        {
            (float[] first, float[] second) = (MeanOf(members[..cut]), MeanOf(members[cut..]));
            TensorPrimitives.Subtract(second, first, direction);
            for (int i = 0; i < members.Length; i++)
                positions[i] = VectorMath.Dot(members[i].Point, direction);
            positions.AsSpan().Sort(members);
            int found = Array.BinarySearch(positions, (VectorMath.Dot(first, direction) + VectorMath.Dot(second, direction)) / 2);
            cut = Math.Clamp(found < 0 ? ~found : found, members.Length / 3, members.Length - (members.Length / 3));
        }

        return cut;
    }

    /// <summary>Returns the mean. If all points are about equally long, as embeddings usually are, it gets that length too.</summary>
    /// <remarks>On a sphere, the mean of a wide cluster is near the origin, and would attract the points of all others.</remarks>
    public static float[] CentreOf(PlacedMember[] members, bool areAlikeInLength)
    {
        float[] mean = MeanOf(members), squares = Array.ConvertAll(members, static each => VectorMath.Dot(each.Point, each.Point));
        float own = VectorMath.Dot(mean, mean);
        if ((areAlikeInLength || squares.Min() > 0.98f * squares.Max()) && own > 1e-6f * squares[0])
            TensorPrimitives.Multiply(mean, MathF.Sqrt(squares.Average() / own), mean);
        return mean;
    }

    private static float[] MeanOf(ReadOnlySpan<PlacedMember> members)
    {
        float[] mean = new float[members[0].Point.Length];
        foreach (PlacedMember each in members)
            TensorPrimitives.Add(mean, each.Point, mean);
        TensorPrimitives.Divide(mean, members.Length, mean);
        return mean;
    }
}
