using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Ranges;

/// <summary>The set operations on multiranges. A value is an array of ranges in order, none of which is empty or touches another.</summary>
/// <remarks><paramref name="range"/> is the type of the members.</remarks>
internal sealed class Multirange(SqlType range)
{
    public SqlType Element { get; } = range.RangeElement!;

    /// <summary>Returns the members of a multirange, or those of the multirange that equals a range.</summary>
    public static SqlRange[] Of(SqlValue value) => value.Reference is SqlRange one ? one.IsEmpty ? [] : [one]
        : Array.ConvertAll(value.Array.Elements, static member => member.Range);

    /// <summary>Returns the smallest range that contains all members.</summary>
    public static SqlRange HullOf(SqlValue value) => value.Reference as SqlRange
        ?? (value.Array.Elements is [var first, ..] all ? new SqlRange(first.Range.Lower, all[^1].Range.Upper) : SqlRange.Empty);

    /// <summary>Returns the union of any ranges as a value.</summary>
    public SqlValue Create(IEnumerable<SqlRange> ranges)
    {
        List<SqlValue> members = [];
        foreach (SqlRange next in ranges.Where(static each => !each.IsEmpty)
            .Order(Comparer<SqlRange>.Create((left, right) => left.CompareTo(right, Element))))
        {
            Interrupts.Check();
            if (members is [.., { Range: var last }] && (last.Overlaps(next, Element) || last.IsAdjacent(next, Element)))
                members[^1] = SqlValue.From(last.Merge(next, Element));
            else
                members.Add(SqlValue.From(next));
        }

        SizeLimits.CheckArray(members.Count);
        return Cell.Array(range, members);
    }

    public IEnumerable<SqlRange> Intersect(SqlRange[] left, SqlRange[] right)
    {
        for (int i = 0, j = 0; i < left.Length && j < right.Length;)
        {
            if (left[i].Overlaps(right[j], Element))
                yield return left[i].Intersect(right[j], Element);
            if (left[i].Upper.CompareTo(right[j].Upper, Element) < 0)
                i++;
            else
                j++;
        }
    }

    public IEnumerable<SqlRange> Subtract(SqlRange[] left, SqlRange[] right) => Intersect(left, [.. GapsOf(right)]);

    private static IEnumerable<SqlRange> GapsOf(SqlRange[] members)
    {
        RangeBound lower = new(SqlValue.Null, IsInclusive: false, IsLower: true);
        foreach (SqlRange member in members)
        {
            if (!member.Lower.Value.IsNull)
                yield return new SqlRange(lower, member.Lower.Flip());
            if (member.Upper.Value.IsNull)
                yield break;
            lower = member.Upper.Flip();
        }

        yield return new SqlRange(lower, new RangeBound(SqlValue.Null, IsInclusive: false, IsLower: false));
    }
}
