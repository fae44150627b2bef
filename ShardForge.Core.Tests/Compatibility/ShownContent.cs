using ShardForge.Storage;

namespace ShardForge.Tests.Compatibility;

/// <summary>Builds the complete content of a store for comparison, with values formatted by <see cref="SampleValue.Show"/>.</summary>
internal static class ShownContent
{
    public static SortedDictionary<string, string> Show(IReadOnlyDictionary<string, string> written)
    {
        SortedDictionary<string, string> shown = new(StringComparer.Ordinal);
        foreach ((string key, string value) in written)
            shown.Add(key, SampleValue.Show(SampleValue.Bytes(value)));
        return shown;
    }

    /// <summary>Scans all keys. Throws if a key is returned twice.</summary>
    public static async Task<SortedDictionary<string, string>> ReadAsync(IKeyValueStore store, ScanOptions? options = null)
    {
        SortedDictionary<string, string> found = new(StringComparer.Ordinal);
        await foreach (KeyValuePair<byte[], byte[]> entry in store.ScanAsync(KeyRange.All, options))
            found.Add(SampleValue.Text(entry.Key), SampleValue.Show(entry.Value));
        return found;
    }

    public static SortedDictionary<string, string> Read(IStorageEngine engine)
    {
        SortedDictionary<string, string> found = new(StringComparer.Ordinal);
        using IStorageIterator iterator = engine.Scan(KeyRange.All);
        while (iterator.MoveNext())
            found.Add(SampleValue.Text(iterator.Key), SampleValue.Show(iterator.Value));
        return found;
    }
}
