using ShardForge.Sql.Session.Clients;

namespace ShardForge.Sql.Wire.Login;

/// <summary>Takes a client's request to cancel its statement to the node that runs it.</summary>
/// <remarks>Requests come without a login and a key has only four bytes. So a wrong one holds its place for a while, and there are few
/// places: that bounds both the guesses and the questions to other nodes.</remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "The semaphore never has a wait handle.")]
internal sealed class CancelRequests(ClusterClients clients, TimeProvider timeProvider)
{
    private const int PlaceCount = 128;

    private static readonly TimeSpan s_failureDelay = TimeSpan.FromMilliseconds(500);

    private readonly SemaphoreSlim _places = new(PlaceCount);

    /// <summary>The client is told nothing, whether it was right or not.</summary>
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
