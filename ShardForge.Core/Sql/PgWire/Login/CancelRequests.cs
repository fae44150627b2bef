using ShardForge.Sql.Session.Clients;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>Forwards a client's CancelRequest to the node that runs its statement.</summary>
/// <remarks>
/// These requests are unauthenticated, and the secret key has only four bytes. So only a limited number are handled at once, and a wrong
/// key occupies its slot for a while. This limits both the guessing rate and the messages to other nodes.
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "The semaphore never has a wait handle.")]
internal sealed class CancelRequests(ClusterClients clients, TimeProvider timeProvider)
{
    private const int PlaceCount = 128;

    private static readonly TimeSpan s_failureDelay = TimeSpan.FromMilliseconds(500);

    private readonly SemaphoreSlim _places = new(PlaceCount);

    /// <summary>Cancels the matching session's statement. The client gets no response, whether or not the key was right.</summary>
    public async Task CancelAsync(int processId, int key, CancellationToken cancellationToken)
    {
        await _places.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            ClientRequest request = new(processId, key, Signal: ClientSignal.Cancel);
            if (await clients.RunAsync(request, cancellationToken).ConfigureAwait(false) is [])
                await Task.Delay(s_failureDelay, timeProvider, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _places.Release();
        }
    }
}
