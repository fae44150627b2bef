using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>Implements <c>ts_rewrite</c>, which replaces parts of a query by other queries.</summary>
/// <remarks>Nested ANDs and ORs are flattened and sorted first, so that <c>c &amp; a</c> is found in <c>a &amp; b &amp; c</c>. The result
/// shows that order, which is therefore PostgreSQL's.</remarks>
internal static class TsRewrite
{
    /// <summary>A node with any number of children, from right to left. <paramref name="Source"/> gives its operator or lexeme.</summary>
    private sealed record Term(TsNode Source, List<Term> Children)
    {
        public byte Code => TsQueryFormat.CodeOf(Source);

        public bool IsCommutative => Source is TsBinary { Operator: not TsOperator.Phrase };

        /// <summary>Whether the current rule has put this term in, so that it must not be searched.</summary>
        public bool IsSubstitute { get; init; }
    }

    public static TsNode? Apply(TsNode? query, IEnumerable<(TsNode? Target, TsNode? Substitute)> rules, bool sortsResult)
    {
        Term? term = query is null ? null : Flatten(ToTerm(query));
        foreach ((TsNode? target, TsNode? substitute) in rules)
        {
            if (term is null || target is null)
                continue;

            // Each match gets a copy of the substitute, so the size is checked before the copy is made.
            long size = SizeOf(term);
            term = Replace(term, Flatten(ToTerm(target)), () =>
            {
                TsNode.CheckSize(size += (substitute?.Size ?? 0) - target.Size);
                return substitute is null ? null : ToTerm(substitute) with { IsSubstitute = true };
            });
            term = term is not null && sortsResult ? Flatten(term) : term;
        }

        return term is null ? null : ToNode(term);
    }

    private static long SizeOf(Term term) => Math.Max(1, term.Children.Count - 1) + StackGuard.Descend(term).Children.Sum(SizeOf);

    private static Term ToTerm(TsNode node) => new(node, StackGuard.Descend(node) switch
    {
        TsBinary binary => [ToTerm(binary.Right), ToTerm(binary.Left)],
        TsNot not => [ToTerm(not.Operand)],
        _ => [],
    });

    private static Term Flatten(Term term) => Sort(new Term(StackGuard.Descend(term).Source,
        [.. term.Children.Select(Flatten).SelectMany(child => term.IsCommutative && child.Code == term.Code ? child.Children : [child])]));

    private static Term Sort(Term term)
    {
        List<Term> children = [];
        foreach (Term child in StackGuard.Descend(term).Children)
            children.Insert(term.IsCommutative ? PlaceOf(child, children) : children.Count, child);
        return term with { Children = children };
    }

    // The framework's sorts would wrap a cancellation or a full stack inside the comparison in another exception.
    private static int PlaceOf(Term term, List<Term> sorted)
    {
        int low = 0;
        for (int high = sorted.Count; low < high;)
            (low, high) = Compare(sorted[(low + high) / 2], term) <= 0 ? (((low + high) / 2) + 1, high) : (low, (low + high) / 2);
        return low;
    }

    private static Term? Replace(Term term, Term target, Func<Term?> substitute)
    {
        if (StackGuard.Descend(term).IsSubstitute)
            return term;
        if (Compare(term, target) == 0)
            return substitute();
        if (term.IsCommutative && term.Code == target.Code && Without(term.Children, target.Children) is { Count: > 0 } rest)
            term = Sort(term with { Children = substitute() is { } added ? [.. rest, SortDeeply(added)] : rest });
        List<Term> kept = [.. term.Children.Select(child => Replace(child, target, substitute)).OfType<Term>()];
        return term.Source is TsOperand ? term : kept.Count == 0 ? null
            : kept.Count == 1 && term.Source is TsBinary ? kept[0] : term with { Children = kept };
    }

    private static Term SortDeeply(Term term) => Sort(term with { Children = StackGuard.Descend(term).Children.ConvertAll(SortDeeply) });

    /// <summary>Removes one sorted list from another, or returns null if it is not contained in it.</summary>
    private static List<Term>? Without(List<Term> all, List<Term> part)
    {
        List<Term> rest = [];
        int found = 0;
        foreach (Term each in all)
        {
            if (found < part.Count && Compare(each, part[found]) == 0)
                found++;
            else
                rest.Add(each);
        }

        return found == part.Count ? rest : null;
    }

    private static int Compare(Term left, Term right)
    {
        StackGuard.Check();
        int order = (right.Code, right.Children.Count).CompareTo((left.Code, left.Children.Count));
        for (int i = 0; order == 0 && i < left.Children.Count; i++)
            order = Compare(left.Children[i], right.Children[i]);
        return order != 0 ? order : (left.Source, right.Source) switch
        {
            (TsBinary one, TsBinary other) => other.Distance.CompareTo(one.Distance),
            (TsOperand one, TsOperand other) => TsQueryFormat.ChecksumOf(other.Lexeme).CompareTo(TsQueryFormat.ChecksumOf(one.Lexeme))
                is not 0 and int sums ? sums : one.Lexeme.AsSpan().SequenceCompareTo(other.Lexeme),
            _ => 0,
        };
    }

    // The first two children are joined, and then the others from the last one backwards.
    private static TsNode ToNode(Term term)
    {
        List<TsNode> children = StackGuard.Descend(term).Children.ConvertAll(ToNode);
        return term.Source is not TsBinary binary ? term.Source is TsNot ? new TsNot(children[0]) : term.Source
            : children.Skip(2).Reverse().Prepend(children[1])
                .Aggregate(children[0], (right, left) => new TsBinary(binary.Operator, left, right, binary.Distance));
    }
}
