namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The <c>@@</c> operator. It reads the stored bytes, and does not allocate.</summary>
internal readonly ref struct TsMatch(TsVector vector) : IOperandSource
{
    private readonly TsVector _vector = vector;

    public static bool Matches(TsVector vector, TsQuery query) =>
        query.Root is { } root && new QueryEvaluator<TsMatch>(new TsMatch(vector), WorkStack.OfThread()).Matches(root);

    public bool Has(TsOperand operand, int ordinal)
    {
        for ((int index, int end) = _vector.Find(operand); index < end; index++)
        {
            // A stripped lexeme matches every weight.
            if (operand.Weights == 0 || _vector.PositionsAt(index).IsEmpty)
                return true;
            foreach (TsPosition each in _vector.PositionsAt(index))
            {
                if (TsWeights.Allow(operand.Weights, each.Weight))
                    return true;
            }
        }

        return false;
    }

    public bool TryPushPositions(TsOperand operand, int ordinal, WorkStack positions)
    {
        int start = positions.Count;
        (int first, int end) = _vector.Find(operand);
        for (int index = first; index < end; index++)
        {
            PositionReader found = _vector.PositionsAt(index);
            if (found.IsEmpty)
                return false;
            foreach (TsPosition each in found)
            {
                if (TsWeights.Allow(operand.Weights, each.Weight))
                    positions.Push(each.Position);
            }
        }

        if (end - first > 1)
            positions.SortDistinct(start);
        return true;
    }
}
