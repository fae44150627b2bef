using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Counts what one asynchronous flow allocates, on whichever threads it runs, and nothing that other tests allocate.</summary>
/// <remarks>
/// A thread's bytes are added when it leaves the flow. A thread that has handed the flow on can be descheduled before it leaves, and the
/// flow then ends without it. So a measurement waits for all its threads, or it would be too low on a busy machine.
/// </remarks>
internal sealed class AllocationMeter
{
    private static readonly AsyncLocal<AllocationMeter?> s_current = new(OnSwitch);

    [ThreadStatic]
    private static long s_before;

    private readonly TaskCompletionSource _left = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _bytes;
    private int _threadCount;
    private volatile bool _hasEnded;

    public long Bytes => Interlocked.Read(ref _bytes);

    public async Task<string> RunAsync(Func<Task<string>> work)
    {
        s_current.Value = this;
        string result = await work().ConfigureAwait(false);
        _hasEnded = true;
        s_current.Value = null;
        await _left.Task.WaitAsync(SqlCalls.Limit).ConfigureAwait(false);
        return result;
    }

    private static void OnSwitch(AsyncLocalValueChangedArgs<AllocationMeter?> change)
    {
        long now = GC.GetAllocatedBytesForCurrentThread();
        if (change.PreviousValue is { } meter)
        {
            Interlocked.Add(ref meter._bytes, now - s_before);
            if (Interlocked.Decrement(ref meter._threadCount) == 0 && meter._hasEnded)
                meter._left.TrySetResult();
        }

        if (change.CurrentValue is { } entered)
            Interlocked.Increment(ref entered._threadCount);
        s_before = now;
    }
}
