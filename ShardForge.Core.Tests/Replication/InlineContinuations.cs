using System.Runtime.ExceptionServices;

namespace ShardForge.Tests.Replication;

/// <summary>
/// Runs a scripted test on its own thread, so that the continuation of an await runs inline on the thread that completes it. The test
/// framework's context, or a nearly full stack, would send it to the thread pool.
/// </summary>
internal static class InlineContinuations
{
    private const int StackBytes = 16 * 1024 * 1024;

    public static T Run<T>(Func<Task<T>> test)
    {
        T result = default!;
        ExceptionDispatchInfo? error = null;
        Thread thread = new(() =>
        {
            try
            {
                result = test().GetAwaiter().GetResult();
            }
            catch (Exception thrown)
            {
                error = ExceptionDispatchInfo.Capture(thrown);
            }
        }, StackBytes)
        { Name = "scripted test", IsBackground = true };
        thread.Start();
        thread.Join();
        error?.Throw();
        return result;
    }
}
