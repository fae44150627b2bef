namespace ShardForge.Common;

/// <summary>Searches and builds sorted spans.</summary>
internal static class SortedSpan
{
    /// <summary>Counts the items that are before a key, by binary search. They must precede all others.</summary>
    public static int CountBefore<T, TKey>(ReadOnlySpan<T> items, TKey key, Func<T, TKey, bool> isBefore) where TKey : allows ref struct
    {
        int low = 0, high = items.Length;
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            (low, high) = isBefore(items[middle], key) ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    /// <summary>Sorts the items in place, and returns the distinct ones, which are then at the start.</summary>
    public static Span<T> SortDistinct<T>(Span<T> items) where T : IEquatable<T>
    {
        items.Sort();
        int kept = 0;
        foreach (T item in items)
        {
            if (kept == 0 || !items[kept - 1].Equals(item))
                items[kept++] = item;
        }

        return items[..kept];
    }
}
