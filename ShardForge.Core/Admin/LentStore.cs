using ShardForge.Backup;
using ShardForge.Backup.Sealing;

namespace ShardForge.Admin;

/// <summary>
/// The node's proxy for an object store that an admin client lends to it. Only the client has the credentials and network access.
/// </summary>
/// <remarks><code>
/// client: store id ─→           node: call ─→      client: bytes ... bytes, then reply       (read)
///                               node: call, bytes ... bytes, no bytes ─→   client: reply     (put)
///                               node: call ─→      client: reply                             (list, delete)
/// </code>
/// The connection carries one call at a time. An object is read in parts, one call each, so that a restore can interleave many objects.
/// <para>Thread-safe.</para>
/// </remarks>
internal sealed class LentStore(Stream input, Stream output) : IObjectStore, IDisposable
{
    public const int PartBytes = 4 * 1024 * 1024;

    private readonly SemaphoreSlim _turn = new(1);
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes when the store is disposed.</summary>
    public Task Ended => _ended.Task;

    public async Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default) =>
        await CallAsync(new() { Kind = StoreCallKind.Put, Name = name, OnlyIfAbsent = onlyIfAbsent }, content, cancellationToken)
            .ConfigureAwait(false);

    public async Task<Stream> OpenReadAsync(
        string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        byte[] first = await ReadPartAsync(name, offset, length, cancellationToken).ConfigureAwait(false);
        return new PartStream(this, name, offset, length, first);
    }

    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        StoreReply reply = (await CallAsync(new() { Kind = StoreCallKind.List, Name = prefix }, content: null, cancellationToken)
            .ConfigureAwait(false)).Reply;
        foreach (StoredObject found in reply.Objects)
            yield return found;
    }

    public async Task DeleteAsync(string name, CancellationToken cancellationToken = default) =>
        await CallAsync(new() { Kind = StoreCallKind.Delete, Name = name }, content: null, cancellationToken).ConfigureAwait(false);

    public void Dispose() => _ended.TrySetResult();

    private async Task<byte[]> ReadPartAsync(string name, long offset, long? length, CancellationToken cancellationToken)
    {
        StoreCall call = new()
        {
            Kind = StoreCallKind.Read,
            Name = name,
            Offset = offset,
            Bytes = (int)Math.Min(length ?? PartBytes, PartBytes),
        };
        return (await CallAsync(call, content: null, cancellationToken).ConfigureAwait(false)).Bytes;
    }

    private async Task<(StoreReply Reply, byte[] Bytes)> CallAsync(StoreCall call, Stream? content, CancellationToken cancellationToken)
    {
        ObjectDisposedException.ThrowIf(Ended.IsCompleted, this);
        await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        bool isComplete = false;
        try
        {
            await AdminFrame.Of(AdminFrameKind.StoreCall, call, AdminJson.Default.StoreCall).WriteAsync(output, cancellationToken)
                .ConfigureAwait(false);
            if (content is not null)
                await SendAsync(content, cancellationToken).ConfigureAwait(false);
            byte[] bytes = [];
            while (true)
            {
                AdminFrame frame = await AdminFrame.ReadAsync(input, began: null, cancellationToken).ConfigureAwait(false)
                    ?? throw new IOException("The program that lent its store has gone.");
                if (frame.Kind == AdminFrameKind.StoreBytes)
                {
                    bytes = frame.Body.ToArray();
                    continue;
                }

                StoreReply reply = frame.Read(AdminJson.Default.StoreReply);
                isComplete = true;
                reply.ThrowIfFailed();
                return (reply, bytes);
            }
        }
        finally
        {
            // The rest of an abandoned call would be read as the reply to the next one, so the connection is closed.
            if (!isComplete)
                Dispose();
            _turn.Release();
        }
    }

    private async Task SendAsync(Stream content, CancellationToken cancellationToken)
    {
        byte[] part = new byte[256 * 1024];
        int read;
        do
        {
            read = await content.ReadAsync(part, cancellationToken).ConfigureAwait(false);
            await new AdminFrame(AdminFrameKind.StoreBytes, part.AsMemory(0, read)).WriteAsync(output, cancellationToken)
                .ConfigureAwait(false);
        }
        while (read > 0);
    }

    /// <summary>Reads an object by fetching one part at a time.</summary>
    private sealed class PartStream(LentStore store, string name, long offset, long? length, byte[] first) : ReadOnlyStream
    {
        private byte[] _part = first;
        private long _partOffset;       // relative to the requested offset
        private int _read;

        public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
        {
            // A part that is not full is the last one.
            if (_read == _part.Length && _part.Length == PartBytes)
            {
                _partOffset += _part.Length;
                _part = length - _partOffset <= 0 ? [] : await store.ReadPartAsync(
                    name, offset + _partOffset, length - _partOffset, cancellationToken).ConfigureAwait(false);
                _read = 0;
            }

            int count = Math.Min(buffer.Length, _part.Length - _read);
            _part.AsMemory(_read, count).CopyTo(buffer);
            _read += count;
            return count;
        }
    }
}

internal enum StoreCallKind
{
    None = 0,
    Put,
    Read,
    List,
    Delete,
}

/// <summary>A request from the node to a lent store.</summary>
internal sealed record StoreCall
{
    public required StoreCallKind Kind { get; init; }

    /// <summary>The object's name, or the prefix to list.</summary>
    public required string Name { get; init; }

    public bool OnlyIfAbsent { get; init; }

    public long Offset { get; init; }

    public int Bytes { get; init; }
}

/// <summary>A lent store's reply to a call.</summary>
internal sealed record StoreReply
{
    public IReadOnlyList<StoredObject> Objects { get; init; } = [];

    /// <summary>The error message, or null on success.</summary>
    public string? Error { get; init; }

    /// <summary>Whether the error is that the object does not exist.</summary>
    public bool IsMissing { get; init; }

    public void ThrowIfFailed()
    {
        if (Error is not null)
            throw IsMissing ? new FileNotFoundException(Error) : new IOException(Error);
    }
}
