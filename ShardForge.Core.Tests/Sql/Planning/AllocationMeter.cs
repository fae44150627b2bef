namespace ShardForge.Tests.Sql.Planning;

/// <summary>Counts what one asynchronous flow allocates, on whichever threads it runs, and nothing that other tests allocate.</summary>
internal sealed class AllocationMeter
{
    private static readonly AsyncLocal<AllocationMeter?> s_current = new(OnSwitch);

    [ThreadStatic]
    private static long s_before;

    private long _bytes;

    public long Bytes => Interlocked.Read(ref _bytes);

    public async Task<string> RunAsync(Func<Task<string>> work)
    {
        s_current.Value = this;
        string result = await work().ConfigureAwait(false);
        s_current.Value = null;
        return result;
    }

    private static void OnSwitch(AsyncLocalValueChangedArgs<AllocationMeter?> change)
    {
        long now = GC.GetAllocatedBytesForCurrentThread();
        if (change.PreviousValue is { } meter)
            Interlocked.Add(ref meter._bytes, now - s_before);
        s_before = now;
    }
}
