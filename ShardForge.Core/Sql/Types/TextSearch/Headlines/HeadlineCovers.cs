using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch.Headlines;

/// <summary>An occurrence of the query's operand with an ordinal, at a position and at an index among the words of a headline.</summary>
internal readonly record struct HeadlineHit(int Word, int Position, int Ordinal);

/// <summary>Finds the covers of a query in a document: the shortest runs of words that satisfy it. Weights are ignored.</summary>
internal sealed class HeadlineCovers(List<HeadlineHit> hits) : IOperandSource
{
    private readonly WorkStack _stack = new();

    // The hits that the query is being evaluated on.
    private (int Start, int End) _window = (0, hits.Count);

    /// <summary>The positions at which the matches of a part of the query end, and how many positions earlier they begin.</summary>
    private sealed record Places(long[] Ends, int Width);

    public bool Has(TsOperand operand, int ordinal)
    {
        Interrupts.Spend(_window.End - _window.Start);
        return hits.FindIndex(_window.Start, _window.End - _window.Start, hit => hit.Ordinal == ordinal) >= 0;
    }

    public bool TryPushPositions(TsOperand operand, int ordinal, WorkStack positions)
    {
        Interrupts.Spend(_window.End - _window.Start);
        for (int i = _window.Start, previous = -1; i < _window.End; i++)
        {
            if (hits[i].Ordinal == ordinal && hits[i].Position > previous)
                positions.Push(previous = hits[i].Position);
        }

        return true;
    }

    /// <summary>Returns the first and the last word of each cover, in the order of the text.</summary>
    public IEnumerable<(int First, int Last)> Find(TsNode? query)
    {
        if (query is null || Locate(query, first: 0) is not { Count: > 0 } required)
            yield break;
        for (long from = 0; required.TrueForAll(each => each.Ends[^1] >= from); from++)
        {
            // The shortest run that has the next match of each required part is only a candidate, because of the negations.
            Interrupts.Spend(16L * required.Count);
            long last = required.Max(each => each.Ends[CountBelow(each.Ends, from)]);
            from = Math.Max(from, required.Min(each => each.Ends[CountBelow(each.Ends, last + each.Width + 1) - 1] - each.Width));
            _window = (CountHitsBelow(from), CountHitsBelow(last + 1));
            if (_window.End > _window.Start && new QueryEvaluator<HeadlineCovers>(this, _stack).Matches(query))
                yield return (hits[_window.Start].Word, hits[_window.End - 1].Word);
        }
    }

    /// <summary>Returns lists of places, of each of which a match needs one. Returns null if the document does not match.</summary>
    private List<Places>? Locate(TsNode node, int first)
    {
        StackGuard.Check();
        if (node is TsNot not)
            return Locate(not.Operand, first) is null ? [] : null;
        if (node is not TsBinary { Operator: not TsOperator.Phrase } binary)
        {
            _stack.Count = 0;
            PhraseMatch match = new QueryEvaluator<HeadlineCovers>(this, _stack).Locate(node, first);
            return match.IsNowhere ? null : match.IsNegated ? [] : [new Places(_stack.From(0).ToArray(), match.Width)];
        }

        (List<Places>? left, List<Places>? right) = (Locate(binary.Left, first + binary.Right.OperandCount), Locate(binary.Right, first));
        if (binary.Operator == TsOperator.And)
            return left is null || right is null ? null : [.. left, .. right];
        if (left is not { Count: > 0 } || right is not { Count: > 0 })
            return left is { Count: > 0 } ? left : right ?? left;

        // (a & b) | c needs one of a | c, and one of b | c.
        Texts.CheckSize(4L * left.Count * right.Count * (hits.Count + 16L));
        return [.. left.SelectMany(_ => right, static (one, other) =>
            new Places([.. StackGuard.Descend(one).Ends.Union(other.Ends).Order()], Math.Max(one.Width, other.Width)))];
    }

    private static int CountBelow(long[] sorted, long limit) => Array.BinarySearch(sorted, limit) is var at && at < 0 ? ~at : at;

    private int CountHitsBelow(long position)
    {
        int low = 0;
        for (int high = hits.Count; low < high;)
            (low, high) = hits[(low + high) / 2].Position < position ? (((low + high) / 2) + 1, high) : (low, (low + high) / 2);
        return low;
    }
}
