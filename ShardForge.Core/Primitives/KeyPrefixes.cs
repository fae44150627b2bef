namespace ShardForge;

/// <summary>A way to cut the keys of a range into a prefix and a rest: for an index, behind its first columns.</summary>
/// <remarks>Equal ones cut alike. A key that begins with the prefix of another has the same prefix.</remarks>
internal abstract record KeyPrefixes
{
    /// <summary>What all keys of the range begin with.</summary>
    public abstract ReadOnlyMemory<byte> Head { get; }

    /// <summary>Of a key of the range, whatever its bytes are. Does not throw.</summary>
    public abstract ReadOnlySpan<byte> PrefixOf(ReadOnlySpan<byte> key);
}
