using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>
/// Splits a matched text among the subexpressions of the pattern, to find the capture groups and to verify back references.
/// </summary>
/// <remarks>
/// Earlier subexpressions choose first. Each takes the longest (or, if non-greedy, the shortest) text that still lets the rest match:
/// <c>(week|wee)(night|knights)</c> splits "weeknights" into "wee" and "knights". Only back references can force backtracking.
/// </remarks>
internal sealed class CaptureResolver(Automata automata, PatternSearch search, int groupCount)
{
    private const int CostOfPart = 32;

    public (int Start, int End)?[] Groups { get; } = new (int, int)?[groupCount + 1];

    /// <summary>
    /// Assigns the capture groups inside the pattern. The pattern's automaton must already have accepted the given range.
    /// </summary>
    /// <returns>False if a back reference does not match. All groups inside the pattern are then unset.</returns>
    public bool Divide(PatternNode pattern, int start, int end)
    {
        if (pattern.IsPlain)
            return true;
        StackGuard.Check();
        search.Spend(CostOfPart);
        if (pattern is GroupPattern group)
            return (Groups[group.Number] = Divide(group.Parts[0], start, end) ? (start, end) : null) is not null;
        return pattern switch
        {
            SequencePattern sequence => DivideSequence(sequence, start, end),
            ChoicePattern => pattern.Parts.Any(branch => Matches(branch, start, end) && Divide(branch, start, end)),
            BackReferencePattern reference => Repeats(reference, start, end, min: 1, max: 1),
            RepeatPattern { Parts: [BackReferencePattern reference] } repeat => Repeats(reference, start, end, repeat.Min, repeat.Max),
            RepeatPattern { Min: > 0 } repeat when !repeat.Traits.HasFlag(PatternTraits.HasBackReference) =>
                Divide(repeat.LastApart, start, end),
            _ => DivideRounds((RepeatPattern)pattern, start, end),
        };
    }

    /// <summary>
    /// Returns the possible ends of a match that starts at the given position, longest first unless the pattern is non-greedy.
    /// </summary>
    public List<int> FindEnds(PatternNode pattern, int start, int limit)
    {
        List<int> ends = [];
        automata.Of(pattern, ScanKind.Forward).Scan(search, start, limit, ends: ends);
        if (!pattern.PrefersShortest)
            ends.Reverse();
        return ends;
    }

    /// <summary>Returns the possible starts of a match that ends at the given position, in ascending order.</summary>
    private List<int> FindStarts(PatternNode pattern, int limit, int end)
    {
        List<int> starts = [];
        automata.Of(pattern, ScanKind.Backward).Scan(search, end, limit, ends: starts);
        starts.Reverse();
        return starts;
    }

    private bool Matches(PatternNode pattern, int start, int end) => automata.Of(pattern, ScanKind.Forward).Scan(search, start, end) == end;

    private bool DivideSequence(SequencePattern sequence, int start, int end)
    {
        List<int> middles = FindEnds(sequence.Parts[0], start, end);
        List<int> restStarts = middles.Count == 1 ? middles : FindStarts(sequence.Rest, start, end);
        foreach (int middle in middles)
        {
            if (restStarts.BinarySearch(middle) < 0 || !Divide(sequence.Parts[0], start, middle))
                continue;
            if (Divide(sequence.Rest, middle, end))
                return true;
            Forget(sequence.Parts[0]);
        }

        return false;
    }

    /// <summary>
    /// Splits the range into the iterations of a quantifier. Groups capture the last iteration. An iteration may be empty only if the text
    /// is too short for the minimum count.
    /// </summary>
    private bool DivideRounds(RepeatPattern repeat, int start, int end)
    {
        PatternNode round = repeat.Parts[0];
        bool mayBeLeftOut = repeat.Min == 0 && start == end;
        if (mayBeLeftOut && round.PrefersShortest)
            return true;
        int min = Math.Max(repeat.Min, 1);
        List<int> restStarts = FindStarts(repeat.Open, start, end);
        Stack<(int Start, Queue<int> Ends)> rounds = new([(start, new Queue<int>(FindEnds(round, start, end)))]);
        while (rounds.TryPeek(out (int Start, Queue<int> Ends) last))
        {
            search.Spend(CostOfPart);
            if (!last.Ends.TryDequeue(out int next))
            {
                rounds.Pop();
                continue;
            }

            bool isNeedlesslyEmpty = next == last.Start && next < end && min - rounds.Count < end - next;
            if (isNeedlesslyEmpty || restStarts.BinarySearch(next) < 0 || (next < end ? rounds.Count == repeat.Max : rounds.Count < min))
                continue;
            Forget(round);
            if (!Divide(round, last.Start, next))
                continue;
            if (next == end)
                return true;
            rounds.Push((next, new Queue<int>(FindEnds(round, next, end))));
        }

        Forget(round);
        return mayBeLeftOut;
    }

    private bool Repeats(BackReferencePattern reference, int start, int end, int min, int max)
    {
        if (Groups[reference.Group.Number] is not var (first, last))
            return false;
        if (first == last || start == end)
            return start == end && (first == last || min == 0);
        (int count, int rest) = Math.DivRem(end - start, last - first);
        return rest == 0 && count >= min && count <= max && Enumerable.Range(0, count).All(i => IsSame(start + (i * (last - first))));

        bool IsSame(int at) => search.Text.AsSpan(first..last).SequenceEqual(search.Text.AsSpan(at, last - first))
            || (reference.IgnoresCase
                && Characters.ToLower(search.Text[first..last]) == Characters.ToLower(search.Text.Substring(at, last - first)));
    }

    private void Forget(PatternNode pattern)
    {
        StackGuard.Check();
        if (pattern is GroupPattern group)
            Groups[group.Number] = null;
        foreach (PatternNode part in pattern.Parts.Where(static part => !part.IsPlain))
            Forget(part);
    }
}
