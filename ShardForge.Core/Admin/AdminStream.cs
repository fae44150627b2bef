using System.Diagnostics;

namespace ShardForge.Admin;

/// <summary>The client side of one admin connection, which carries one request at a time.</summary>
/// <param name="input">The stream of replies.</param>
/// <param name="output">The stream for requests, which may be the same stream.</param>
/// <param name="owned">The underlying connection, which is disposed with this object.</param>
internal sealed class AdminStream(Stream input, Stream output, IAsyncDisposable owned) : IAsyncDisposable
{
    private long _idleSince = Stopwatch.GetTimestamp();

    public TimeSpan IdleFor => Stopwatch.GetElapsedTime(_idleSince);

    public void NoteIdle() => _idleSince = Stopwatch.GetTimestamp();

    public async Task SendAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        AdminFrame frame = AdminFrame.Of(AdminFrameKind.Request, request, AdminJson.Default.AdminRequest);
        try
        {
            await frame.WriteAsync(output, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or ObjectDisposedException or InvalidOperationException)
        {
            throw new ShardUnavailableException(
                $"The node closed the connection before it had the request: {error.Message} Nothing was done.", error);
        }
    }

    /// <summary>Sends a frame that is not a request.</summary>
    public Task WriteAsync(AdminFrame frame, CancellationToken cancellationToken) => frame.WriteAsync(output, cancellationToken).AsTask();

    /// <summary>Reads the next frame of any kind, or returns null if the node has closed the connection.</summary>
    public ValueTask<AdminFrame?> ReadAsync(CancellationToken cancellationToken) =>
        AdminFrame.ReadAsync(input, began: null, cancellationToken);

    /// <summary>Reads a partial result or the final answer. A failure frame is thrown as its exception.</summary>
    public async Task<AdminFrame> ReceiveAsync(CancellationToken cancellationToken)
    {
        AdminFrame? frame;
        try
        {
            frame = await AdminFrame.ReadAsync(input, began: null, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or ObjectDisposedException or InvalidOperationException)
        {
            throw Lost(error);
        }

        return frame switch
        {
            null => throw Lost(null),
            { Kind: AdminFrameKind.Failure } failure => throw failure.Read(AdminJson.Default.AdminFailure).ToException(),
            { Kind: AdminFrameKind.Part or AdminFrameKind.Answer } answer => answer,
            { Kind: var kind } => throw new InvalidDataException(
                $"The node answered with a message of kind {(byte)kind}, which this build does not know."),
        };
    }

    public ValueTask DisposeAsync() => owned.DisposeAsync();

    private static OutcomeUnknownException Lost(Exception? error) =>
        new("The node closed the connection before its answer was complete: it may have stopped. The change may or may not have "
            + "happened.", error);
}
