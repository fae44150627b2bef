namespace ShardForge.Common;

/// <summary>Exponential backoff: the pause before a retry doubles with each consecutive failure, up to a limit.</summary>
/// <remarks>
/// <code>
/// Backoff of 10 ms to 250 ms, failures in a row:   1: 10 ms   2: 20 ms   3: 40 ms   4: 80 ms   5: 160 ms   6 and more: 250 ms
/// </code>
/// The caller counts its failures and resets the count after a success. Competing callers add jitter by multiplying the pause by a number
/// from the node's seeded random source.
/// </remarks>
/// <param name="First">The pause after the first failure.</param>
/// <param name="Longest">The maximum pause.</param>
internal readonly record struct Backoff(TimeSpan First, TimeSpan Longest)
{
    /// <summary>Returns the pause after a number of consecutive failures, which must be at least one.</summary>
    public TimeSpan After(int failures)
    {
        Invariant.Check(failures > 0);
        return new((long)Math.Min(Math.ScaleB(First.Ticks, failures - 1), Longest.Ticks));
    }

    /// <summary>Waits for the pause after a number of consecutive failures.</summary>
    /// <param name="failures">The number of failures; at least one.</param>
    /// <param name="timeProvider">The clock. Pass <see cref="TimeProvider.System"/> if a test's frozen clock must not stop the
    /// retries.</param>
    /// <param name="cancellationToken">Ends the wait with <see cref="OperationCanceledException"/>.</param>
    public Task WaitAsync(int failures, TimeProvider timeProvider, CancellationToken cancellationToken) =>
        Task.Delay(After(failures), timeProvider, cancellationToken);
}
