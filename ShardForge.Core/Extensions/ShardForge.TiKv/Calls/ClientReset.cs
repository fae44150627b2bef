using Grpc.AspNetCore.Server;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http;

namespace ShardForge.TiKv.Calls;

/// <summary>Turns the errors that follow from a client's reset of its request into a cancellation, which gRPC logs as no error.</summary>
/// <remarks>
/// The Java client resets every request that takes 200 ms. gRPC takes an exception for a cancellation only once the call's token is
/// cancelled, and the web server fails the request's body before it cancels that token.
/// </remarks>
internal static class ClientReset
{
    private static readonly TimeSpan s_tokenWait = TimeSpan.FromSeconds(5);

    public static bool MayCause(Exception error) =>
        error is (IOException and not BadHttpRequestException) or ConnectionAbortedException
            or TaskCanceledException { InnerException: ConnectionAbortedException };

    /// <summary>Throws a cancellation if the call has ended, or ends in a moment.</summary>
    public static async Task ThrowIfCauseAsync(Exception error, HttpContext context)
    {
        CancellationToken ended =
            context.Features.Get<IServerCallContextFeature>()?.ServerCallContext.CancellationToken ?? context.RequestAborted;
        await Task.Delay(s_tokenWait, ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (ended.IsCancellationRequested)
            throw new OperationCanceledException("The client has reset the request.", error, ended);
    }
}
