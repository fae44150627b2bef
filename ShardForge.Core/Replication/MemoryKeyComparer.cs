namespace ShardForge.Replication;

/// <summary>Compares <c>ReadOnlyMemory</c> keys by content, so that a dictionary can use them without a copy.</summary>
internal sealed class MemoryKeyComparer : IEqualityComparer<ReadOnlyMemory<byte>>
{
    public static MemoryKeyComparer Instance { get; } = new();

    public bool Equals(ReadOnlyMemory<byte> x, ReadOnlyMemory<byte> y) => x.Span.SequenceEqual(y.Span);

    public int GetHashCode(ReadOnlyMemory<byte> obj) => (int)KeyComparer.Hash(obj.Span);
}
