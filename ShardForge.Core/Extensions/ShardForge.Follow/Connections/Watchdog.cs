namespace ShardForge.Follow.Connections;

/// <summary>Gives an attempt up when one of its servers is paused, whose kernel still answers TCP keepalives.</summary>
/// <remarks>Statements can have no timeout, because a copy takes hours. So a further session asks each server for a sign of life.</remarks>
internal sealed class Watchdog(CancellationToken cancellationToken)
{
    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(2), s_silenceMax = TimeSpan.FromSeconds(15);
    private readonly TaskCompletionSource<ServerException> _silence = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Cancelled when the attempt has ended or is given up.</summary>
    public CancellationToken CancellationToken => cancellationToken;

    public static async Task<T> RunAsync<T>(Func<Watchdog, Task<T>> attempt, CancellationToken cancellationToken)
    {
        CancellationTokenSource ending = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Watchdog watchdog = new(ending.Token);
        Task<T> work = attempt(watchdog);
        bool hasEnded = await Task.WhenAny(work, watchdog._silence.Task) == work;

        // Cancelling a statement waits for the silent server too. The next attempt need not, because it takes the target over.
        _ = EndAsync(work, ending);
        return hasEnded ? await work : throw await watchdog._silence.Task;
    }

    /// <summary>Opens a session of the attempt, and watches its server from now on.</summary>
    public async Task<Link> OpenAsync(Endpoint endpoint, string label)
    {
        Link link = await Attempt.OpenPlainAsync(endpoint, label, cancellationToken);
        _ = WatchAsync(endpoint);
        return link;
    }

    private static async Task EndAsync(Task work, CancellationTokenSource ending)
    {
        using (ending)
            await Task.WhenAll(ending.CancelAsync(), work).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task WatchAsync(Endpoint endpoint)
    {
        await using ITimer alarm = TimeProvider.System.CreateTimer(_ => _silence.TrySetResult(
            ServerException.Of(endpoint, new TimeoutException($"It has not answered for {s_silenceMax.TotalSeconds} seconds"))),
            state: null, s_silenceMax, Timeout.InfiniteTimeSpan);
        try
        {
            await using Link link = await endpoint.OpenAsync("shardforge follow watchdog", SessionKind.Application, cancellationToken);
            while (alarm.Change(s_interval + s_silenceMax, Timeout.InfiniteTimeSpan))
            {
                await Task.Delay(s_interval, cancellationToken);
                await link.ExecuteAsync("select");
            }
        }
        catch (ServerException failure)
        {
            _silence.TrySetResult(failure);
        }
        catch (OperationCanceledException)
        {
            // The attempt has ended.
        }
    }
}
