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

    /// <summary>The order of keys in a table of a backup: the user's first, whatever their bytes, then those of name spaces.</summary>
    public static int Compare(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right) =>
        NamespaceKey.IsReserved(left).CompareTo(NamespaceKey.IsReserved(right)) is not 0 and int order
            ? order
            : left.SequenceCompareTo(right);

    /// <summary>Whether a key of a backup is asked for.</summary>
    public static bool Contains(KeyRange asked, ReadOnlySpan<byte> key) =>
        asked == KeyRange.All || (NamespaceKey.NamespaceOf(key) == KeyNamespace.User && asked.Contains(key));

    /// <summary>Whether a table may have a key that is asked for.</summary>
    /// <param name="asked">The range.</param>
    /// <param name="first">The table's first key.</param>
    /// <param name="last">Its last one. A table has the user's keys first, and those of name spaces behind them.</param>
    public static bool MayHave(KeyRange asked, ReadOnlySpan<byte> first, ReadOnlySpan<byte> last)
    {
        if (asked == KeyRange.All)
            return true;
        bool beginsBefore = !NamespaceKey.IsReserved(first) && (!asked.HasEnd || first.SequenceCompareTo(asked.End.Span) < 0);
        return beginsBefore && (NamespaceKey.IsReserved(last) || last.SequenceCompareTo(asked.Start.Span) >= 0);
    }
}
