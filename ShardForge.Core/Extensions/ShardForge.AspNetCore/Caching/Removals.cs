namespace ShardForge.AspNetCore.Caching;

/// <summary>Tells whether a value in this copy's memory has outlived one of its tags. Thread-safe.</summary>
/// <remarks>
/// A counter rises with each removal, and the bucket of the tag keeps its new value. A cached value has the counter from before its load,
/// and is valid while none of its buckets is above that. The memory is fixed. Tags that share a bucket only cost a read from the cluster.
/// </remarks>
internal sealed class Removals
{
    private const int Buckets = 1 << 16;

    private readonly long[] _removedAt = new long[Buckets];
    private readonly Lock _gate = new();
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
            Volatile.Write(ref _removedAt[BucketOf(tag)], _counter + 1);
            Volatile.Write(ref _counter, _counter + 1);
            return isOvertaken ? null : _counter;
        }
    }

    public bool HasAnySince(long counter, ReadOnlySpan<Guid> tags)
    {
        foreach (Guid tag in tags)
        {
            if (Volatile.Read(ref _removedAt[BucketOf(tag)]) > counter)
                return true;
        }

        return false;
    }

    private static int BucketOf(Guid tag) => tag.GetHashCode() & (Buckets - 1);
}
