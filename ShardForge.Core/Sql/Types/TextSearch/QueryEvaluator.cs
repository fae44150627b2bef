using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>
/// A document, or a part of one, in which operands are looked up. An ordinal is an index of <see cref="TsQuery.Operands"/>.
/// </summary>
internal interface IOperandSource
{
    bool Has(TsOperand operand, int ordinal);

    /// <summary>Pushes the operand's positions, ascending and distinct. Returns false if it occurs without positions.</summary>
    bool TryPushPositions(TsOperand operand, int ordinal, WorkStack positions);
}

/// <summary>
/// Where a part of a phrase matches: at <paramref name="Count"/> positions on top of the stack, or everywhere else if it is negated. A
/// position is that of the last word of the match, and the first word is <paramref name="Width"/> before it.
/// </summary>
internal readonly record struct PhraseMatch(int Count, bool IsNegated = false, int Width = 0, bool LacksPositions = false)
{
    public bool IsNowhere => Count == 0 && !IsNegated && !LacksPositions;

    public bool IsSomewhere => (Count > 0 || IsNegated) && !LacksPositions;

    public PhraseMatch Negate() => this with { IsNegated = !IsNegated };
}

/// <summary>Evaluates a query. Outside a phrase, operators combine truth values. Inside one, they combine sets of positions.</summary>
/// <remarks>In "fat cat ate fat rat", <c>fat &lt;-&gt; !cat</c> shifts the positions {1, 4} of <c>fat</c> to {2, 5}, and intersects them
/// with "all but {2}". It matches at {5}.</remarks>
internal readonly ref struct QueryEvaluator<TSource>(TSource source, WorkStack stack)
    where TSource : IOperandSource, allows ref struct
{
    private readonly TSource _source = source;

    /// <summary>Whether a tree matches. <paramref name="first"/> is the ordinal of its rightmost operand.</summary>
    public bool Matches(TsNode node, int first = 0)
    {
        if (node is TsOperand operand)
            return _source.Has(operand, first);
        node.CheckStack();
        if (node is not TsBinary binary)
            return !Matches(((TsNot)node).Operand, first);
        if (binary.Operator != TsOperator.Phrase)
        {
            bool left = Matches(binary.Left, first + binary.Right.OperandCount);
            return left == (binary.Operator == TsOperator.Or) ? left : Matches(binary.Right, first);
        }

        int start = stack.Count;
        bool isFound = Locate(node, first).IsSomewhere;
        stack.Count = start;
        return isFound;
    }

    /// <summary>Pushes the positions of a tree, and leaves nothing else on the stack.</summary>
    public PhraseMatch Locate(TsNode node, int first)
    {
        int start = stack.Count;
        node.CheckStack();
        if (node is TsNot not)
            return Locate(not.Operand, first).Negate();
        PhraseMatch match = node is TsBinary binary ? Locate(binary, first)
            : _source.TryPushPositions((TsOperand)node, first, stack) ? new PhraseMatch(stack.Count - start)
            : new PhraseMatch(0, LacksPositions: true);
        Interrupts.Spend(stack.Count - start);
        stack.From(stack.Count - match.Count).CopyTo(stack.From(start));
        stack.Count = start + match.Count;
        return match;
    }

    private PhraseMatch Locate(TsBinary binary, int first)
    {
        bool isOr = binary.Operator == TsOperator.Or;
        PhraseMatch left = Locate(binary.Left, first + binary.Right.OperandCount);
        if (left.IsNowhere && !isOr)
            return default;
        PhraseMatch right = Locate(binary.Right, first);
        if (right.IsNowhere && (!isOr || left.IsNowhere))
            return default;
        if (left.LacksPositions || right.LacksPositions)
            return new PhraseMatch(0, LacksPositions: true);

        // The two sides of a phrase are aligned by their distance, and those of the other operators by their first words.
        (int leftWidth, int rightWidth) = (left.IsNowhere ? 0 : left.Width, right.IsNowhere ? 0 : right.Width);
        bool isPhrase = binary.Operator == TsOperator.Phrase;
        int width = isPhrase ? leftWidth + binary.Distance + rightWidth : Math.Max(leftWidth, rightWidth);
        return Merge(left, width - leftWidth, right, isPhrase ? 0 : width - rightWidth, isOr) with { Width = width };
    }

    private PhraseMatch Merge(PhraseMatch left, int leftShift, PhraseMatch right, int rightShift, bool isOr)
    {
        int rightEnd = stack.Count, leftEnd = rightEnd - right.Count;
        bool isNegated = isOr ? left.IsNegated || right.IsNegated : left.IsNegated && right.IsNegated;
        for (int i = leftEnd - left.Count, j = leftEnd; i < leftEnd || j < rightEnd;)
        {
            long one = i < leftEnd ? stack[i] + leftShift : long.MaxValue, other = j < rightEnd ? stack[j] + rightShift : long.MaxValue;
            bool isLeft = (one <= other) != left.IsNegated, isRight = (other <= one) != right.IsNegated;
            if ((isOr ? isLeft || isRight : isLeft && isRight) != isNegated)
                stack.Push(Math.Min(one, other));
            (i, j) = (i + (one <= other ? 1 : 0), j + (other <= one ? 1 : 0));
        }

        return new PhraseMatch(stack.Count - rightEnd, isNegated);
    }
}
