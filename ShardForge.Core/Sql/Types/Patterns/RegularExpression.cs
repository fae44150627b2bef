namespace ShardForge.Sql.Types.Patterns;

/// <summary>
/// A compiled regular expression with PostgreSQL's semantics: the leftmost match wins, and among those the longest (or, if the expression
/// is non-greedy, the shortest).
/// </summary>
/// <remarks><code>
/// PatternParser → PatternNode → PatternNfa → Automaton (where matches begin and end) → Dissection (groups) → PatternMatch
/// </code>
/// .NET's backtracking engine cannot be used, because it takes the first alternative that matches and so finds different matches.
/// Thread-safe.
/// </remarks>
internal sealed class RegularExpression
{
    private const int KeptCount = 16;

    /// <summary>A per-thread cache of compiled expressions, because a statement uses the same patterns for every row.</summary>
    [ThreadStatic]
    private static List<RegularExpression>? s_threadKept;

    private readonly Automata _automata = new();
    private readonly string _pattern, _flags;
    private readonly PatternNode _root;
    private readonly Automaton _anywhere;
    private readonly int _groupCount;

    private RegularExpression(string pattern, string flags)
    {
        (_pattern, _flags) = (pattern, flags);
        (_root, _groupCount) = PatternParser.Parse(pattern, flags);
        _anywhere = _automata.Of(_root, ScanKind.ForwardAnywhere);
    }

    private bool HasBackReference => _root.Traits.HasFlag(PatternTraits.HasBackReference);

    public static RegularExpression Compile(string pattern, string flags)
    {
        List<RegularExpression> kept = s_threadKept ??= [];
        foreach (RegularExpression each in kept)
        {
            if (each._pattern == pattern && each._flags == flags)
                return each;
        }

        kept.Insert(0, new RegularExpression(pattern, flags));
        if (kept.Count > KeptCount)
            kept.RemoveAt(KeptCount);
        return kept[0];
    }

    public bool IsMatch(string text, CancellationToken cancellationToken) =>
        _anywhere.Scan(new PatternSearch(text, cancellationToken), 0, text.Length, wantsNearest: true) >= 0
        && (!HasBackReference || Matches(text, start: 0, cancellationToken).Any());

    /// <summary>Returns the non-overlapping matches that start at or after the given position, from left to right.</summary>
    public IEnumerable<PatternMatch> Matches(string text, int start, CancellationToken cancellationToken)
    {
        PatternSearch search = new(text, cancellationToken);
        List<int> starts = [];
        if (start <= text.Length)
            _automata.Of(_root, ScanKind.BackwardAnywhere).Scan(search, text.Length, start, ends: starts);
        for (int i = starts.Count - 1; i >= 0; i--)
        {
            if (starts[i] < start || MatchAt(search, starts[i]) is not { } match)
                continue;
            start = match.End;
            yield return match;
        }
    }

    private PatternMatch? MatchAt(PatternSearch search, int start)
    {
        CaptureResolver parts = new(_automata, search, _groupCount);
        ReadOnlySpan<int> ends = HasBackReference ? [.. parts.FindEnds(_root, start, search.Text.Length)]
            : [_automata.Of(_root, ScanKind.Forward).Scan(search, start, search.Text.Length, _root.PrefersShortest)];
        foreach (int end in ends)
        {
            if (!parts.Divide(_root, start, end))
                continue;
            parts.Groups[0] = (start, end);
            return new PatternMatch(search.Text, parts.Groups);
        }

        return null;
    }
}
