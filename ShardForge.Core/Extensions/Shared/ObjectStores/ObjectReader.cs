namespace ShardForge.Backup.ObjectStores;

/// <summary>A store's response to a download request.</summary>
/// <param name="Content">The body, which the receiver must dispose.</param>
/// <param name="Bytes">The length of the body.</param>
internal readonly record struct ObjectContent(Stream Content, long Bytes);

/// <summary>A stream over an object that resumes from its current offset when the connection breaks.</summary>
/// <remarks>A restore can take hours, so some connections will break in the middle of an object.</remarks>
internal sealed class ObjectReader : Stream
{
    private readonly StoreRequests _requests;
    private readonly string _name;
    private readonly Func<long, CancellationToken, Task<ObjectContent>> _ask;
    private readonly long _bytes;
    private Stream? _answer;
    private long _at;

    private ObjectReader(StoreRequests requests, string name, Func<long, CancellationToken, Task<ObjectContent>> ask, ObjectContent first)
    {
        (_requests, _name, _ask) = (requests, name, ask);
        (_answer, _bytes) = first;
    }

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    public override long Length => throw new NotSupportedException();

    public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

    /// <param name="requests">Sends the store's requests.</param>
    /// <param name="name">The object's name.</param>
    /// <param name="ask">Requests the object from an offset. Later calls must read the same version as the first.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="FileNotFoundException">There is no such object.</exception>
    public static async Task<Stream> OpenAsync(
        StoreRequests requests, string name, Func<long, CancellationToken, Task<ObjectContent>> ask, CancellationToken cancellationToken)
    {
        try
        {
            ObjectContent first = await requests.SendAsync("read", name, token => ask(0, token), cancellationToken).ConfigureAwait(false);
            return new ObjectReader(requests, name, ask, first);
        }
        catch (StoreException error) when (error.Kind == StoreErrorKind.Absent)
        {
            throw new FileNotFoundException($"The store {requests.Store} has no object {name}.", name, error);
        }
        catch (StoreException error) when (error.Kind == StoreErrorKind.RangeNotSatisfiable)
        {
            return Null;
        }
    }

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        int wanted = (int)Math.Min(buffer.Length, _bytes - _at);
        for (int broken = 0; wanted > 0; broken++)
        {
            _answer ??= await AskAgainAsync(cancellationToken).ConfigureAwait(false);
            int? read = await _requests.ReadAsync(_name, _answer, buffer[..wanted], broken, cancellationToken).ConfigureAwait(false);
            if (read > 0)
            {
                _at += read.Value;
                return read.Value;
            }

            // A response that ends early is treated like a broken connection.
            if (broken >= StoreRequests.BrokenReadsMax)
                throw new IOException($"The store {_requests.Store} sends {_name} only up to byte {_at:N0} of {_bytes:N0}.");
            await _answer.DisposeAsync().ConfigureAwait(false);
            _answer = null;
        }

        return 0;
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    /// <exception cref="NotSupportedException">Always, because a synchronous read would block a thread on the network.</exception>
    public override int Read(byte[] buffer, int offset, int count) =>
        throw new NotSupportedException($"An object of the store {_requests.Store} is read by ReadAsync only.");

    public override void Flush()
    {
    }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        if (disposing)
            _answer?.Dispose();
        base.Dispose(disposing);
    }

    private async Task<Stream> AskAgainAsync(CancellationToken cancellationToken) =>
        (await _requests.SendAsync("read", _name, token => _ask(_at, token), cancellationToken).ConfigureAwait(false)).Content;
}
