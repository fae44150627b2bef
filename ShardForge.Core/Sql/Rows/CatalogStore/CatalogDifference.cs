using ShardForge.Sql.Catalog;
using ShardForge.Storage;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>Compares two versions of the catalog's rows, in time that depends on their differences.</summary>
internal static class CatalogDifference
{
    /// <summary>Returns the ids of the tables, views, sequences, types, routines and extensions that differ.</summary>
    public static IEnumerable<long> OfObjects(CatalogImage before, CatalogImage after) =>
        OfKeys(before.Contents.Rows, after.Contents.Rows).Select(CatalogRows.FindObjectId).OfType<long>().Distinct();

    /// <summary>Returns the keys that only one of the maps has, or that have different values.</summary>
    /// <remarks>Both trees are descended level by level, and a node that they share is skipped with everything below it.</remarks>
    public static List<byte[]> OfKeys(SortedMap before, SortedMap after)
    {
        HashSet<SortedMapNode> left = before.Root is null ? [] : [before.Root], right = after.Root is null ? [] : [after.Root];
        while (true)
        {
            left.RemoveWhere(right.Remove);
            if (!left.Concat(right).Any(static node => node is SortedMapInner))
                break;
            (left, right) = ([.. left.SelectMany(Below)], [.. right.SelectMany(Below)]);
        }

        Dictionary<byte[], byte[]?> old = left.SelectMany(EntriesOf)
            .ToDictionary(static entry => entry.Key, static entry => entry.Value, ByteOrder.Instance);
        List<byte[]> keys = [];
        foreach ((byte[] key, byte[]? value) in right.SelectMany(EntriesOf))
        {
            if (!old.Remove(key, out byte[]? known) || !AreEqual(known, value))
                keys.Add(key);
        }

        keys.AddRange(old.Keys);
        return keys;

        static IEnumerable<SortedMapNode> Below(SortedMapNode node) =>
            node is SortedMapInner inner ? inner.Children.Take(node.Count) : [node];

        static IEnumerable<SortedMapEntry> EntriesOf(SortedMapNode node) => ((SortedMapLeaf)node).Entries.Take(node.Count);
    }

    public static bool AreEqual(byte[]? left, byte[]? right) => (left is null) == (right is null) && left.AsSpan().SequenceEqual(right);
}
