namespace ShardForge.Common;

/// <summary>Sync-over-async support for the calls that block by contract, such as <c>Open</c> and <c>Dispose</c>.</summary>
internal static class Blocking
{
    /// <summary>
    /// Runs asynchronous work and blocks until it completes. The caller's synchronization context is hidden from the work, so it cannot
    /// deadlock.
    /// </summary>
    public static T Run<T>(Func<Task<T>> work)
    {
        SynchronizationContext? context = SynchronizationContext.Current;
        SynchronizationContext.SetSynchronizationContext(null);
        try
        {
            return work().GetAwaiter().GetResult();
        }
        finally
        {
            SynchronizationContext.SetSynchronizationContext(context);
        }
    }
}
