namespace ShardForge.Tests;

/// <summary>Counts what synchronous work allocates on its thread.</summary>
internal static class Allocations
{
    /// <summary>Returns the bytes of the cheapest of five rounds.</summary>
    /// <remarks>
    /// What the work itself allocates shows in every round. The first round also fills pools. And in any round, a read may have to wake the
    /// thread pool, to free what the engine of another test has retired.
    /// </remarks>
    public static long LeastOf(Action round)
    {
        long least = long.MaxValue;
        for (int i = 0; i < 5; i++)
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            round();
            least = Math.Min(least, GC.GetAllocatedBytesForCurrentThread() - before);
        }

        return least;
    }
}
