using System.Buffers;

namespace ShardForge.Backup.ObjectStores;

/// <summary>Writes one object: in one request if it is small, otherwise as a multipart upload.</summary>
/// <remarks><code>
/// content ─► 8 MiB ─► smaller: Put
///                  └► Begin ─► PutPart … ─► Commit, which creates the object      on an error: Abandon
/// </code>
/// Parts are kept in memory until they are stored, since the content can be read only once and a request may have to be repeated.
/// </remarks>
internal abstract class Upload(StoreRequests requests, string name, bool onlyIfAbsent)
{
    /// <summary>The part size, above S3's minimum of 5 MiB. With S3's limit of 10,000 parts, an object can have 78 GiB.</summary>
    private const int PartBytes = 8 * 1024 * 1024;

    private static readonly TimeSpan s_abandonLimit = TimeSpan.FromSeconds(10);

    /// <summary>A token stored with the object, so that a retry after a lost response recognizes its own write.</summary>
    protected string Id { get; } = Guid.NewGuid().ToString("N");

    protected bool OnlyIfAbsent => onlyIfAbsent;

    /// <exception cref="IOException">The object was not written, or already exists.</exception>
    public async Task RunAsync(Stream content, CancellationToken cancellationToken)
    {
        byte[] part = ArrayPool<byte>.Shared.Rent(PartBytes);
        int bytes = await FillAsync(content, part, cancellationToken).ConfigureAwait(false);
        try
        {
            if (bytes < PartBytes)
                await SendAsync(token => PutAsync(ContentOf(part, bytes), token), cancellationToken).ConfigureAwait(false);
            else
                await PutPartsAsync(content, part, cancellationToken).ConfigureAwait(false);
        }
        catch (StoreException error) when (error.Kind is StoreErrorKind.ConditionFailed or StoreErrorKind.Absent)
        {
            bool isWritten = await IsWrittenAsync(cancellationToken).ConfigureAwait(false);
            if (!isWritten && error.Kind == StoreErrorKind.ConditionFailed)
                throw new IOException($"The store {requests.Store} has an object {name} already. It was left as it is.", error);
            if (!isWritten)
                throw;
        }

        // The buffer is not returned after an error, because an abandoned request may still read it.
        ArrayPool<byte>.Shared.Return(part);
    }

    protected abstract Task PutAsync(Stream content, CancellationToken cancellationToken);

    protected abstract Task BeginAsync(CancellationToken cancellationToken);

    /// <summary>Uploads one part of a multipart upload. <paramref name="number"/> starts at 1.</summary>
    protected abstract Task PutPartAsync(int number, Stream content, CancellationToken cancellationToken);

    protected abstract Task CommitAsync(CancellationToken cancellationToken);

    /// <summary>Removes the parts of an upload that failed.</summary>
    protected abstract Task AbandonAsync(CancellationToken cancellationToken);

    /// <summary>Returns the <see cref="Id"/> that is stored with the existing object, or null if it has none.</summary>
    protected abstract Task<string?> ReadIdAsync(CancellationToken cancellationToken);

    private static MemoryStream ContentOf(byte[] part, int bytes) => new(part, 0, bytes, writable: false);

    private static ValueTask<int> FillAsync(Stream content, byte[] part, CancellationToken cancellationToken) =>
        content.ReadAtLeastAsync(part.AsMemory(0, PartBytes), PartBytes, throwOnEndOfStream: false, cancellationToken);

    private async Task PutPartsAsync(Stream content, byte[] part, CancellationToken cancellationToken)
    {
        await SendAsync(BeginAsync, cancellationToken).ConfigureAwait(false);
        try
        {
            int bytes = PartBytes;
            for (int number = 1; bytes > 0; number++)
            {
                await SendAsync(token => PutPartAsync(number, ContentOf(part, bytes), token), cancellationToken).ConfigureAwait(false);
                bytes = bytes < PartBytes ? 0 : await FillAsync(content, part, cancellationToken).ConfigureAwait(false);
            }

            await SendAsync(CommitAsync, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            await TryAbandonAsync().ConfigureAwait(false);
            throw;
        }
    }

    // Aborts the upload even after a cancellation, and ignores failures so that the original error is reported.
    private async Task TryAbandonAsync()
    {
        try
        {
            using CancellationTokenSource limit = new(s_abandonLimit);
            await SendAsync(AbandonAsync, limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is StoreException or OperationCanceledException)
        {
            // The bucket's lifecycle rules must remove the leftover parts. See the package's readme.
        }
    }

    private async Task<bool> IsWrittenAsync(CancellationToken cancellationToken)
    {
        try
        {
            return await requests.SendAsync("read", name, ReadIdAsync, cancellationToken).ConfigureAwait(false) == Id;
        }
        catch (StoreException)
        {
            return false;
        }
    }

    private Task<bool> SendAsync(Func<CancellationToken, Task> request, CancellationToken cancellationToken) =>
        requests.SendAsync("write", name, async token =>
        {
            await request(token).ConfigureAwait(false);
            return true;
        }, cancellationToken);
}
