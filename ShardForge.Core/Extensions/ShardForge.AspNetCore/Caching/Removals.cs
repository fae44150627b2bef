using System.Collections.Concurrent;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Tells whether a value in this copy's memory has outlived one of its tags. Thread-safe.</summary>
/// <remarks>
/// A counter rises with each removal, and the tag keeps its new value. A cached value has the counter from before its load, and is valid
/// while none of its tags is above that. To bound the memory, only the recent tags are kept exactly. The older ones share buckets, so a
/// value that has outlived tens of thousands of removals may be evicted by one of another tag.
/// </remarks>
internal sealed class Removals
{
    private const int Buckets = 1 << 16, GenerationSize = 1 << 15;

    private readonly long[] _removedAt = new long[Buckets];
    private readonly Lock _gate = new();
    private volatile Generations _recent = new(new(), new());
    private long _counter;

    public long Now => Volatile.Read(ref _counter);

    public void Add(Guid tag) => Replace(tag, counter: 0, []);

    /// <summary>Removes a tag for a new value, whose write began at <paramref name="counter"/>.</summary>
    /// <returns>The counter for the new value, or null if one of its tags has been removed since.</returns>
    public long? Replace(Guid tag, long counter, ReadOnlySpan<Guid> tags)
    {
        lock (_gate)
        {
            bool isOvertaken = HasAnySince(counter, tags);
            _recent.Newer[tag] = _counter + 1;
            Volatile.Write(ref _counter, _counter + 1);
            if (_counter % GenerationSize == 0)
                BeginGeneration();
            return isOvertaken ? null : _counter;
        }
    }

    public bool HasAnySince(long counter, ReadOnlySpan<Guid> tags)
    {
        if (counter == Now)
            return false;
        (ConcurrentDictionary<Guid, long> newer, ConcurrentDictionary<Guid, long> older) = _recent;
        foreach (Guid tag in tags)
        {
            long removedAt = newer.TryGetValue(tag, out long exact) || older.TryGetValue(tag, out exact)
                ? exact : Volatile.Read(ref _removedAt[BucketOf(tag)]);
            if (removedAt > counter)
                return true;
        }

        return false;
    }

    private static int BucketOf(Guid tag) => tag.GetHashCode() & (Buckets - 1);

    // The buckets are raised first, so a reader that no longer sees the older generation finds its tags there.
    private void BeginGeneration()
    {
        foreach ((Guid tag, long removedAt) in _recent.Older)
            Volatile.Write(ref _removedAt[BucketOf(tag)], Math.Max(removedAt, _removedAt[BucketOf(tag)]));
        _recent = new(new(), _recent.Newer);
    }

    private sealed record Generations(ConcurrentDictionary<Guid, long> Newer, ConcurrentDictionary<Guid, long> Older);
}
