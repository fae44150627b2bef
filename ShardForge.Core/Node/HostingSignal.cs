namespace ShardForge.Node;

/// <summary>Wakes a loop early, such as the replica hosting loop when a split has created a child or a replica has stopped.</summary>
internal sealed class HostingSignal
{
    private TaskCompletionSource _next = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes at the next wake-up. The loop reads this before it inspects any state, so that no wake-up is lost.</summary>
    public Task Next => Volatile.Read(ref _next).Task;

    public void Wake() => Interlocked.Exchange(ref _next, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
}
