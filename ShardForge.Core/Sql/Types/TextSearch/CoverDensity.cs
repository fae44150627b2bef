using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>Computes <c>ts_rank_cd</c>, the cover density ranking of Clarke, Cormack and Tudhope (1999), without allocating.</summary>
/// <remarks>
/// A hit is an occurrence of a lexeme of the query, and a cover is a shortest run of hits that satisfies the query. Each cover adds the
/// harmonic mean of its weights, divided by one more than the number of other words in it. This type is a window of hits on the stack:
/// <code>
/// | first and end index of the lexemes of each operand | hits of each operand in the window | hits, sorted | the evaluator's positions
/// hit   position | weight (2 bits) | index of the lexeme (32 bits)
/// </code></remarks>
internal readonly struct CoverDensity(WorkStack stack, int counts, int start, int end) : IOperandSource
{
    private const int LexemeBits = 32;

    public bool Has(TsOperand operand, int ordinal) => stack[counts + ordinal] > 0;

    public bool TryPushPositions(TsOperand operand, int ordinal, WorkStack positions)
    {
        for (int at = start, previous = -1, left = (int)stack[counts + ordinal]; at < end && left > 0; at++)
        {
            if (!IsHitOf(stack, stack[at], operand, ordinal))
                continue;
            left--;
            if (PositionOf(stack[at]) != previous)
                positions.Push(previous = PositionOf(stack[at]));
        }

        return true;
    }

    public static float Rank(TsVector vector, TsQuery query, ReadOnlySpan<float> weights, RankNormalization normalization)
    {
        WorkStack stack = WorkStack.OfThread();
        int firstHit = PushHits(stack, vector, query.Operands), endOfHits = stack.Count, covers = 0;
        if (firstHit == endOfHits)
            return 0;
        double rank = 0, closeness = 0, previousMiddle = 0;
        for (int from = firstHit, last; (last = Grow(stack, query, from, endOfHits, step: 1)) >= 0; from++, covers++)
        {
            from = Grow(stack, query, last, from - 1, step: -1);
            double inverses = 0;
            for (int at = from; at <= last; at++)
                inverses += 1.0 / weights[WeightOf(stack[at])];

            // Several lexemes can share a position, and then half of the hits count as other words.
            int others = PositionOf(stack[last]) - PositionOf(stack[from]) - (last - from);
            rank += (last - from + 1) / inverses / (1 + (others < 0 ? (last - from) / 2 : others));
            double middle = (PositionOf(stack[from]) + PositionOf(stack[last])) / 2.0;
            closeness += covers > 0 && middle > previousMiddle ? 1 / (middle - previousMiddle) : 0;
            previousMiddle = middle;
        }

        return (float)Normalize(rank, vector, closeness > 0 ? covers / closeness : 1, normalization);
    }

    private static double Normalize(double rank, TsVector vector, double coverDistance, RankNormalization normalization)
    {
        if ((normalization & RankNormalization.LogOfLength) != RankNormalization.None)
            rank /= Math.Log(vector.CountWords() + 1);
        if ((normalization & RankNormalization.Length) != RankNormalization.None)
            rank /= vector.CountWords();
        if ((normalization & RankNormalization.CoverDistance) != RankNormalization.None)
            rank /= coverDistance;
        if ((normalization & RankNormalization.Lexemes) != RankNormalization.None)
            rank /= vector.Count;
        if ((normalization & RankNormalization.LogOfLexemes) != RankNormalization.None)
            rank /= Math.Log(vector.Count + 1) / Math.Log(2);
        return (normalization & RankNormalization.RankPlusOne) != RankNormalization.None ? rank / (rank + 1) : rank;
    }

    /// <summary>Fills the stack, and returns the index of the first hit.</summary>
    private static int PushHits(WorkStack stack, TsVector vector, TsOperand[] operands)
    {
        foreach (TsOperand operand in operands)
        {
            (int first, int end) = vector.Find(operand);
            stack.Push(first);
            stack.Push(end);
        }

        for (int i = 0; i < operands.Length; i++)
            stack.Push(0);
        int firstHit = stack.Count;
        for (int i = 0; i < operands.Length; i++)
        {
            for (int index = (int)stack[2 * i]; index < stack[(2 * i) + 1]; index++)
            {
                Interrupts.Check();
                foreach ((int position, int weight) in vector.PositionsAt(index))
                {
                    if (TsWeights.Allow(operands[i].Weights, weight))
                        stack.Push(((((long)position << 2) + weight) << LexemeBits) + index);
                }
            }
        }

        stack.SortDistinct(firstHit);
        return firstHit;
    }

    /// <summary>Widens a window from one hit towards a limit, and returns the hit with which it matches, or -1.</summary>
    private static int Grow(WorkStack stack, TsQuery query, int from, int limit, int step)
    {
        TsOperand[] operands = query.Operands;
        int counts = 2 * operands.Length;
        stack.From(counts)[..operands.Length].Clear();
        for (int at = from; at != limit; at += step)
        {
            Interrupts.Spend(operands.Length);
            for (int i = 0; i < operands.Length; i++)
                stack[counts + i] += IsHitOf(stack, stack[at], operands[i], i) ? 1 : 0;
            CoverDensity window = new(stack, counts, Math.Min(from, at), Math.Max(from, at) + 1);
            if (new QueryEvaluator<CoverDensity>(window, stack).Matches(query.Root!))
                return at;
        }

        return -1;
    }

    private static bool IsHitOf(WorkStack stack, long hit, TsOperand operand, int ordinal) =>
        (int)hit >= stack[2 * ordinal] && (int)hit < stack[(2 * ordinal) + 1] && TsWeights.Allow(operand.Weights, WeightOf(hit));

    private static int PositionOf(long hit) => (int)(hit >> (LexemeBits + 2));

    private static int WeightOf(long hit) => (int)(hit >> LexemeBits) & 3;
}
