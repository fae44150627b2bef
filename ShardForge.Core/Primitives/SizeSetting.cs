namespace ShardForge;

/// <summary>A size with a default. It remembers whether it was assigned, because a memory budget lowers only the other sizes.</summary>
/// <remarks>Equality compares the values alone, so that assigning the default leaves two settings records equal.</remarks>
internal readonly record struct SizeSetting(long Default, long? Assigned = null)
{
    public long Value => Assigned ?? Default;

    /// <summary>Tells whether the user chose the value.</summary>
    /// <param name="isCopied">
    /// Whether a configuration binder or a serializer filled the record. They assign every property, so a default means nothing there.
    /// </param>
    public bool IsChosen(bool isCopied) => Assigned is { } assigned && (assigned != Default || !isCopied);

    public bool Equals(SizeSetting other) => Value == other.Value;

    public override int GetHashCode() => Value.GetHashCode();
}
