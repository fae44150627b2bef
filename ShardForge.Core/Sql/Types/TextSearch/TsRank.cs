using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The bits of the <c>normalization</c> argument of the ranking functions. Each names what the rank is divided by.</summary>
[Flags]
internal enum RankNormalization
{
    None = 0,
    LogOfLength = 1,
    Length = 2,
    CoverDistance = 4,
    Lexemes = 8,
    LogOfLexemes = 16,
    RankPlusOne = 32,
}

/// <summary>Computes <c>ts_rank</c> from the stored bytes, without allocating.</summary>
/// <remarks>Each step has the precision that it has in PostgreSQL, single or double, so that the ranks agree in every bit.</remarks>
internal static class TsRank
{
    // The limit of the sum of 1 / n², which is π² / 6.
    private const double SumLimit = 1.64493406685;

    private static readonly float[] s_closeness =
        [.. Enumerable.Range(0, 101).Select(static distance => (float)(1 / (1.005 + (0.05 * Math.Exp((distance / 1.5) - 2)))))];

    /// <summary>The weights of D, C, B and A.</summary>
    public static ReadOnlySpan<float> DefaultWeights => [0.1f, 0.2f, 0.4f, 1f];

    // A stripped lexeme counts as one occurrence of weight D at the last position.
    private static ReadOnlySpan<byte> LastPosition => [0xFC, 0xFF, 0x03];

    public static float Rank(TsVector vector, TsQuery query, ReadOnlySpan<float> weights, RankNormalization normalization)
    {
        if (vector.Count == 0 || query.Root is null)
            return 0;
        float rank = query.Root is TsBinary { Operator: not TsOperator.Or } && query.DistinctOperands.Length > 1
            ? ByProximity(vector, query.DistinctOperands, weights) : ByFrequency(vector, query.DistinctOperands, weights);
        if ((normalization & RankNormalization.LogOfLength) != RankNormalization.None)
            rank = (float)(rank / (Math.Log(vector.CountWords() + 1) / Math.Log(2)));
        if ((normalization & RankNormalization.Length) != RankNormalization.None)
            rank /= vector.CountWords();
        if ((normalization & RankNormalization.Lexemes) != RankNormalization.None)
            rank /= vector.Count;
        if ((normalization & RankNormalization.LogOfLexemes) != RankNormalization.None)
            rank = (float)(rank / (Math.Log(vector.Count + 1) / Math.Log(2)));
        return (normalization & RankNormalization.RankPlusOne) != RankNormalization.None ? rank / (rank + 1) : rank;
    }

    /// <summary>The nth occurrence of a lexeme adds its weight / n², except that the heaviest one counts in full.</summary>
    private static float ByFrequency(TsVector vector, TsOperand[] operands, ReadOnlySpan<float> weights)
    {
        float rank = 0;
        foreach (TsOperand operand in operands)
        {
            for ((int index, int end) = vector.Find(operand); index < end; index++)
            {
                (float sum, float heaviest, int heaviestAt, int count) = (0, -1, 0, 0);
                foreach (TsPosition each in PositionsOf(vector.PositionBytesAt(index)))
                {
                    count++;
                    sum += weights[each.Weight] / (count * count);
                    if (weights[each.Weight] > heaviest)
                        (heaviest, heaviestAt) = (weights[each.Weight], count);
                }

                Interrupts.Spend(count);
                rank = (float)(rank + ((heaviest + sum - (heaviest / (heaviestAt * heaviestAt))) / SumLimit));
            }
        }

        return rank / operands.Length;
    }

    /// <summary>
    /// Each pair of occurrences of two operands is evidence, the more so the closer they are. They add up like probabilities.
    /// </summary>
    private static float ByProximity(TsVector vector, TsOperand[] operands, ReadOnlySpan<float> weights)
    {
        float rank = -1;
        WorkStack earlier = WorkStack.OfThread();
        foreach (TsOperand operand in operands)
        {
            (int first, int end) = vector.Find(operand);
            for (int index = first; index < end; index++)
            {
                foreach (long other in earlier.From(0))
                    rank = AddPairs(rank, vector.PositionBytesAt(index), vector.PositionBytesAt((int)other), weights);
            }

            // Of the lexemes that a prefix matches, only the last one pairs with later operands.
            if (end > first)
                earlier.Push(end - 1);
        }

        return rank < 0 ? 1e-20f : rank;
    }

    private static float AddPairs(float rank, ReadOnlySpan<byte> some, ReadOnlySpan<byte> others, ReadOnlySpan<float> weights)
    {
        Interrupts.Spend((some.Length + 1L) * (others.Length + 1));
        foreach (TsPosition one in PositionsOf(some))
        {
            foreach (TsPosition other in PositionsOf(others))
            {
                int distance = Math.Abs(one.Position - other.Position);
                if (distance == 0 && !some.IsEmpty && !others.IsEmpty)
                    continue;
                float closeness = distance > 0 && distance < s_closeness.Length ? s_closeness[distance] : 1e-30f;
                float evidence = MathF.Sqrt(weights[one.Weight] * weights[other.Weight] * closeness);
                rank = rank < 0 ? evidence : (float)(1.0 - ((1.0 - rank) * (1.0 - evidence)));
            }
        }

        return rank;
    }

    private static PositionReader PositionsOf(ReadOnlySpan<byte> encoded) => new(encoded.IsEmpty ? LastPosition : encoded);
}
