using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>The client side of a <see cref="LentStore"/>: it executes the node's calls against the real store.</summary>
internal sealed class StoreLender : IAsyncDisposable
{
    private readonly IObjectStore _store;
    private readonly AdminStream _stream;
    private readonly CancellationTokenSource _stop = new();
    private Task _serving = Task.CompletedTask;

    private StoreLender(IObjectStore store, AdminStream stream) => (_store, _stream) = (store, stream);

    /// <summary>The id by which a request names the store.</summary>
    public string Id { get; } = Guid.NewGuid().ToString("N");

    /// <param name="store">The store, which the caller still owns.</param>
    /// <param name="stream">A dedicated connection, which the lender takes over.</param>
    /// <param name="cancellationToken">Cancels the start.</param>
    public static async Task<StoreLender> StartAsync(IObjectStore store, AdminStream stream, CancellationToken cancellationToken)
    {
        StoreLender lender = new(store, stream);
        try
        {
            await stream.WriteAsync(AdminFrame.Of(AdminFrameKind.Store, lender.Id, AdminJson.Default.String), cancellationToken)
                .ConfigureAwait(false);
        }
        catch
        {
            await lender.DisposeAsync().ConfigureAwait(false);
            throw;
        }

        lender._serving = lender.ServeAsync(lender._stop.Token);
        return lender;
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _stream.DisposeAsync().ConfigureAwait(false);
        await _serving.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    // The loop ends with the connection. Errors are reported through the request that uses the store.
    private async Task ServeAsync(CancellationToken cancellationToken)
    {
        while (await _stream.ReadAsync(cancellationToken).ConfigureAwait(false) is { } frame)
        {
            StoreCall call = frame.Read(AdminJson.Default.StoreCall);
            using MemoryStream? content =
                call.Kind == StoreCallKind.Put ? await ReadContentAsync(cancellationToken).ConfigureAwait(false) : null;
            StoreReply reply;
            try
            {
                reply = await CarryOutAsync(call, content, cancellationToken).ConfigureAwait(false);
            }
            catch (Exception error) when (!cancellationToken.IsCancellationRequested)
            {
                reply = new StoreReply { Error = error.Message, IsMissing = error is FileNotFoundException };
            }

            await _stream.WriteAsync(AdminFrame.Of(AdminFrameKind.StoreReply, reply, AdminJson.Default.StoreReply), cancellationToken)
                .ConfigureAwait(false);
        }
    }

    private async Task<StoreReply> CarryOutAsync(StoreCall call, MemoryStream? content, CancellationToken cancellationToken)
    {
        switch (call.Kind)
        {
            case StoreCallKind.Put:
                await _store.PutAsync(call.Name, content!, call.OnlyIfAbsent, cancellationToken).ConfigureAwait(false);
                break;
            case StoreCallKind.Delete:
                await _store.DeleteAsync(call.Name, cancellationToken).ConfigureAwait(false);
                break;
            case StoreCallKind.List:
                return new StoreReply
                {
                    Objects = await _store.ListAsync(call.Name, cancellationToken).ToListAsync(cancellationToken).ConfigureAwait(false),
                };
            case StoreCallKind.Read:
                byte[] part = new byte[Math.Clamp(call.Bytes, 0, LentStore.PartBytes)];
                Stream stream = await _store.OpenReadAsync(call.Name, call.Offset, part.Length, cancellationToken).ConfigureAwait(false);
                await using (stream.ConfigureAwait(false))
                {
                    int read = await stream.ReadAtLeastAsync(part, part.Length, throwOnEndOfStream: false, cancellationToken)
                        .ConfigureAwait(false);
                    await _stream.WriteAsync(new AdminFrame(AdminFrameKind.StoreBytes, part.AsMemory(0, read)), cancellationToken)
                        .ConfigureAwait(false);
                }

                break;
            default:
                throw new IOException($"A store is asked for {call.Kind}, which this build does not know.");
        }

        return new StoreReply();
    }

    // The object is buffered whole, since some stores read their input more than once or synchronously. An SSTable is 64 MiB.
    private async Task<MemoryStream> ReadContentAsync(CancellationToken cancellationToken)
    {
        MemoryStream content = new();
        while (true)
        {
            AdminFrame part = await _stream.ReadAsync(cancellationToken).ConfigureAwait(false)
                ?? throw new IOException("The node has gone in the middle of an object.");
            if (part.Body.IsEmpty)
                break;
            content.Write(part.Body.Span);
        }

        content.Position = 0;
        return content;
    }
}
