namespace ShardForge.Storage.Memory;

/// <summary>
/// An immutable version of all entries of the in-memory engine. Readers, snapshots, iterators and images keep the version that they started
/// with.
/// </summary>
/// <param name="Map">The entries; no value is null.</param>
/// <param name="Sequence">The sequence number of the last write included.</param>
internal sealed record MemoryState(SortedMap Map, long Sequence)
{
    public static MemoryState Empty { get; } = new(SortedMap.Empty, 0);

    /// <summary>Applies an encoded batch to the editor that builds the next state.</summary>
    public static void Apply(SortedMapEditor editor, ReadOnlySpan<byte> encodedBatch)
    {
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            switch (reader.Kind)
            {
                case StorageOperationKind.Put:
                    editor.Put(reader.Key.ToArray(), reader.Value.ToArray());
                    break;
                case StorageOperationKind.Delete:
                    editor.Remove(reader.Key);
                    break;
                default:
                    editor.RemoveRange(reader.Key, reader.Value.ToArray());
                    break;
            }
        }
    }
}
