using ShardForge.Mvcc;

namespace ShardForge.Backup;

/// <summary>Maps the key range of a backup to the internal key ranges that it covers.</summary>
internal static class BackupRanges
{
    /// <summary>Returns the ranges to read, in backup order. A backup of all keys also includes the namespace of SQL rows.</summary>
    public static IEnumerable<KeyRange> Of(KeyRange asked)
    {
        yield return asked;
        if (asked == KeyRange.All)
            yield return NamespaceKey.Prefix(KeyNamespace.Tables, []);
    }

    /// <summary>Whether a key is of a cache, or of a transaction's journal (R175), which only slots read. No backup has slots.</summary>
    public static bool IsLeftOut(ReadOnlySpan<byte> key) => JournalKey.IsUserKey(key) || CachedKeys.Contains(key);

    /// <summary>Whether a backup of the wide range contains everything that a backup of the narrow one does.</summary>
    public static bool Covers(KeyRange wide, KeyRange narrow) => wide == KeyRange.All
        || (narrow != KeyRange.All && wide.Start.Span.SequenceCompareTo(narrow.Start.Span) <= 0
            && (!wide.HasEnd || (narrow.HasEnd && narrow.End.Span.SequenceCompareTo(wide.End.Span) <= 0)));

    /// <summary>Compares keys in backup order: all user keys come first, followed by the keys of internal namespaces.</summary>
    public static int Compare(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right) =>
        NamespaceKey.IsReserved(left).CompareTo(NamespaceKey.IsReserved(right)) is not 0 and int order
            ? order
            : left.SequenceCompareTo(right);

    /// <summary>
    /// Whether an SSTable with the keys from <paramref name="first"/> to <paramref name="last"/> may overlap a range. The range must lie
    /// within the user keys or within one namespace.
    /// </summary>
    public static bool MayHave(KeyRange range, ReadOnlySpan<byte> first, ReadOnlySpan<byte> last) =>
        Compare(last, range.Start.Span) >= 0 && (range.HasEnd ? Compare(first, range.End.Span) < 0 : !NamespaceKey.IsReserved(first));
}
