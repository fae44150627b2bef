namespace ShardForge.Backup;

/// <summary>What a range of a backup means below the public surface.</summary>
internal static class BackupRanges
{
    /// <summary>The ranges to read, in the order in which tables have them. All keys: the rows of tables as well.</summary>
    public static IEnumerable<KeyRange> Of(KeyRange asked)
    {
        yield return asked;
        if (asked == KeyRange.All)
            yield return NamespaceKey.Prefix(KeyNamespace.Tables, []);
    }

    /// <summary>Whether a backup of one range has everything that a backup of another one has.</summary>
    public static bool Covers(KeyRange wide, KeyRange narrow) => wide == KeyRange.All
        || (narrow != KeyRange.All && wide.Start.Span.SequenceCompareTo(narrow.Start.Span) <= 0
            && (!wide.HasEnd || (narrow.HasEnd && narrow.End.Span.SequenceCompareTo(wide.End.Span) <= 0)));

    /// <summary>The order of keys in a table of a backup: the user's first, whatever their bytes, then those of name spaces.</summary>
    public static int Compare(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right) =>
        NamespaceKey.IsReserved(left).CompareTo(NamespaceKey.IsReserved(right)) is not 0 and int order
            ? order
            : left.SequenceCompareTo(right);

    /// <summary>Whether a table may have a key of a range.</summary>
    /// <param name="range">Of the user's keys, or within one name space.</param>
    /// <param name="first">The table's first key.</param>
    /// <param name="last">Its last one.</param>
    public static bool MayHave(KeyRange range, ReadOnlySpan<byte> first, ReadOnlySpan<byte> last) =>
        Compare(last, range.Start.Span) >= 0 && (range.HasEnd ? Compare(first, range.End.Span) < 0 : !NamespaceKey.IsReserved(first));
}
