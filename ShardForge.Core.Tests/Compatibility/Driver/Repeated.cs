namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Retries idempotent work after transient errors and unknown outcomes. Any other error is rethrown, because a client must not see one
/// during a rolling upgrade.
/// </summary>
internal static class Repeated
{
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1);

    public static async Task<T> UntilDoneAsync<T>(Func<Task<T>> work)
    {
        using CancellationTokenSource limit = new(s_patience);
        while (true)
        {
            try
            {
                return await work();
            }
            catch (ShardForgeException error) when (error is { IsTransient: true } or OutcomeUnknownException && !limit.IsCancellationRequested)
            {
                await Task.Yield();
            }
        }
    }

    public static Task UntilDoneAsync(Func<ValueTask> work) => UntilDoneAsync(async () =>
    {
        await work();
        return true;
    });
}
