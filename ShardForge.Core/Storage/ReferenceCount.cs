namespace ShardForge.Storage;

internal static class ReferenceCount
{
    /// <summary>Adds a reference, unless the last one has been released.</summary>
    public static bool TryAdd(ref int count)
    {
        while (Volatile.Read(ref count) is > 0 and int seen)
        {
            if (Interlocked.CompareExchange(ref count, seen + 1, seen) == seen)
                return true;
        }

        return false;
    }
}
