namespace ShardForge.Sql.Types;

/// <summary>What a function can know about a value that is stored apart from its row, and has not been read whole.</summary>
internal interface ILargeValue
{
    int StoredBytes { get; }

    /// <summary>The size of the parts that have been read.</summary>
    int LoadedBytes { get; }

    /// <summary>Returns stored bytes that have been read for a <see cref="Functions.PartialRead"/>.</summary>
    ReadOnlySpan<byte> Slice(int first, int end);
}
