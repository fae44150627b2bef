namespace ShardForge.Metadata.Members;

/// <summary>The instance id (R38) of a data directory in memory: a UUID of version 8 with a fixed first half and a random second.</summary>
/// <remarks>
/// A directory on a disk has version 4. The id is part of every registration, in all releases, so the planner learns that a node has no
/// disk at the moment at which it learns of the node, and at any feature level (R137).
/// </remarks>
internal static class InMemoryInstance
{
    private static ReadOnlySpan<byte> Prefix => [0x6D, 0x65, 0x6D, 0x6F, 0x72, 0x79, 0x80, 0x00];

    public static Guid From(Guid random) => new([.. Prefix, .. random.ToByteArray(bigEndian: true).AsSpan(Prefix.Length)], bigEndian: true);

    public static bool Is(Guid instance)
    {
        Span<byte> bytes = stackalloc byte[16];
        return instance.TryWriteBytes(bytes, bigEndian: true, out _) && bytes.StartsWith(Prefix);
    }
}
