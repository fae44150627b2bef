namespace ShardForge;

/// <summary>A size with a default. It remembers whether it was assigned, because a memory budget lowers only the other sizes.</summary>
/// <remarks>Equality compares the values alone, so that assigning the default leaves two settings records equal.</remarks>
internal readonly record struct SizeSetting(long Default, long? Assigned = null)
{
    public long Value => Assigned ?? Default;

    public bool IsChosen => Assigned is not null;

    public bool Equals(SizeSetting other) => Value == other.Value;

    public override int GetHashCode() => Value.GetHashCode();
}
