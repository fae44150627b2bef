namespace ShardForge;

/// <summary>An element of the change feed: all changes of the watched range that were committed at one timestamp, over all shards. An
/// element without changes only reports progress.</summary>
/// <remarks>A transaction or batch is never divided between elements. Transactions that wrote different keys may share a timestamp, and are
/// then in the same element.</remarks>
public sealed class ChangeSet
{
    internal ChangeSet(FeedPosition position, IReadOnlyList<KeyChange> changes)
    {
        Position = position;
        Changes = changes;
    }

    /// <summary>
    /// The position up to which all changes have been delivered. Store it together with the effect of the changes, to resume from it after
    /// a restart.
    /// </summary>
    public FeedPosition Position { get; }

    /// <summary>The commit time, by the cluster's clock.</summary>
    public DateTimeOffset CommittedAt => DateTimeOffset.FromUnixTimeMilliseconds(Position.Timestamp.Milliseconds);

    /// <summary>The changes in key order, each key once. The list is empty in a progress element.</summary>
    public IReadOnlyList<KeyChange> Changes { get; }

    /// <summary>
    /// Whether this element only reports progress: nothing changed between the previous element and <see cref="Position"/>.
    /// </summary>
    public bool IsProgress => Changes.Count == 0;

    /// <summary>Whether the feed has already fetched the next element, and so delivers it without a wait.</summary>
    internal bool HasMore { get; init; }
}

/// <summary>A change of one key in the change feed.</summary>
/// <param name="Key">The key. The array belongs to the consumer.</param>
/// <param name="Value">The new value, or null if the key was deleted. The array belongs to the consumer.</param>
public readonly record struct KeyChange(byte[] Key, byte[]? Value)
{
    /// <summary>
    /// When the value expires (<see cref="WriteOptions.TimeToLive"/>) by the cluster's clock, or null if it never does. At that time the
    /// feed delivers a delete, unless the key was overwritten first.
    /// </summary>
    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>Whether the key was deleted. The key need not have existed before.</summary>
    public bool IsDelete => Value is null;

    /// <summary>Whether the key is known to have had a value just before. False tells nothing.</summary>
    internal bool Replaces { get; init; }
}
