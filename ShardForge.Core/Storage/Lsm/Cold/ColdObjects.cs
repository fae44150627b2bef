using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>The part of an object store that cold SSTables need. The public interface belongs to a higher layer.</summary>
internal interface IColdStore
{
    /// <summary>Uploads a whole file, and disposes it.</summary>
    Task PutAsync(string name, IFile content, CancellationToken cancellationToken);

    /// <exception cref="FileNotFoundException">There is no such object.</exception>
    Task<Stream> OpenReadAsync(string name, long offset, long length, CancellationToken cancellationToken);

    /// <summary>Returns the name of any SSTable with a prefix, or null if there is none.</summary>
    Task<string?> FindTableAsync(string prefix, CancellationToken cancellationToken);

    Task DeleteAsync(string name, CancellationToken cancellationToken);
}

/// <summary>Fetches verified chunks from an object store, with timeouts, and tracks whether the store is down. Thread-safe.</summary>
/// <remarks>
/// After a failed fetch, later ones fail at once (a circuit breaker), so that readers do not pile up behind timeouts. Each of them may
/// start a probe in the background, and a successful probe ends the outage. Whatever a store throws, a reader sees either an outage or
/// corruption.
/// </remarks>
/// <param name="store">The store.</param>
/// <param name="stopping">Ends all requests.</param>
internal sealed class ColdObjects(IColdStore store, CancellationToken stopping)
{
    /// <summary>The most chunks in one request.</summary>
    public const int ChunksMax = 64;

    private const int Tries = 2;
    private static readonly TimeSpan s_probePause = TimeSpan.FromMilliseconds(250);

    private readonly Lock _gate = new();
    private volatile Failure? _outage;
    private volatile string? _knownName;
    private Task _probe = Task.CompletedTask;
    private long _probedAt, _fetchedBytes, _errorCount;

    /// <summary>The time limit of a request other than an upload. A read gets it anew for each chunk that has arrived.</summary>
    public static TimeSpan Timeout { get; } = TimeSpan.FromSeconds(10);

    public TimeSpan ReadTimeout { get; init; } = Timeout;

    public IColdStore Store => store;

    /// <summary>Why the store counts as down, or null if it does not.</summary>
    public string? Outage => _outage?.Reason;

    public long FetchedBytes => Interlocked.Read(ref _fetchedBytes);

    /// <summary>The number of requests that have failed.</summary>
    public long ErrorCount => Interlocked.Read(ref _errorCount);

    /// <summary>Calls a store on the thread pool with a time limit, which holds even if the store blocks or ignores its token.</summary>
    /// <exception cref="TimeoutException">The time has passed.</exception>
    public static Task<T> CallAsync<T>(Func<CancellationToken, Task<T>> call, TimeSpan timeout, CancellationToken cancellationToken) =>
        CallAsync((_, token) => call(token), timeout, cancellationToken);

    /// <summary>Does the same for a call that reports progress, which restarts its time.</summary>
    private static async Task<T> CallAsync<T>(
        Func<Action, CancellationToken, Task<T>> call, TimeSpan timeout, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(timeout);
        CancellationToken token = limit.Token;
        Task<T> running = Task.Run(() => Start(() => call(() => limit.CancelAfter(timeout), token)), token);
        try
        {
            return await running.WaitAsync(token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            // A late failure must not raise UnobservedTaskException in the host.
            running.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(() => _ = running.Exception);
            cancellationToken.ThrowIfCancellationRequested();
            throw new TimeoutException($"The store did not answer within {timeout.TotalSeconds:N0} seconds.", error);
        }
    }

    /// <summary>Does the same for a call without a result.</summary>
    public static Task CallAsync(Func<CancellationToken, Task> call, TimeSpan timeout, CancellationToken cancellationToken) =>
        CallAsync(async token =>
        {
            await call(token).ConfigureAwait(false);
            return true;
        }, timeout, cancellationToken);

    public void CountError() => Interlocked.Increment(ref _errorCount);

    /// <summary>Names an object that probes can read, so that they need not list the store.</summary>
    public void NoteObject(string name) => _knownName = name;

    /// <summary>Records that a store has none of a node's objects, which is taken for a wrong or unmounted store, not for a loss.</summary>
    public void NoteEmpty(string prefix) => _outage = new(prefix, DescribeEmpty(prefix), IsEmpty: true);

    /// <summary>Fetches chunks and verifies them.</summary>
    /// <exception cref="ObjectStoreUnavailableException">The store is down.</exception>
    /// <exception cref="CorruptionException">The object is missing, too short, or fails its checksum.</exception>
    public async Task<byte[]> FetchAsync(ColdStub stub, int first, int count, CancellationToken cancellationToken = default)
    {
        long offset = (long)first * ColdStub.ChunkBytes;
        int bytes = (int)Math.Min((long)count * ColdStub.ChunkBytes, stub.TableBytes - offset);
        for (int tries = 1; ; tries++)
        {
            byte[] fetched = await ReadAsync(stub, offset, bytes, cancellationToken).ConfigureAwait(false);
            if (stub.FindCorruptChunk(first, fetched) is not { } chunk)
                return fetched;
            CountError();
            if (tries == Tries)
                throw new CorruptionException(stub.Path, (long)chunk * ColdStub.ChunkBytes, $"its object {stub.Name} fails a checksum.");
        }
    }

    /// <summary>Checks that an object exists and is long enough.</summary>
    public Task CheckAsync(ColdStub stub, CancellationToken cancellationToken) =>
        ReadAsync(stub, stub.TableBytes - 1, bytes: 1, cancellationToken);

    /// <summary>Finds out whether the store answers, unless that is under way or was done just now. The task never fails.</summary>
    public Task ProbeAsync(string prefix)
    {
        lock (_gate)
        {
            if (_probe.IsCompleted && (_probedAt == 0 || Stopwatch.GetElapsedTime(_probedAt) >= s_probePause))
                (_probedAt, _probe) = (Stopwatch.GetTimestamp(), RunProbeAsync(prefix));
            return _probe;
        }
    }

    // A store may block before it returns its task, as a folder on a network share that hangs does.
    private static Task<T> Start<T>(Func<Task<T>> call)
    {
        bool isReplaced = PoolMinimum.TryAddThread();
        try
        {
            return call();
        }
        finally
        {
            if (isReplaced)
                PoolMinimum.RemoveThread();
        }
    }

    private static string DescribeEmpty(string prefix) => $"It has none of the objects below {prefix}.";

    private async Task<byte[]> ReadAsync(ColdStub stub, long offset, int bytes, CancellationToken cancellationToken)
    {
        string prefix = stub.Name[..(stub.Name.LastIndexOf('/') + 1)];
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(stopping, cancellationToken);
        for (int tries = 1; ; tries++)
        {
            if (_outage is { } outage)
            {
                _ = ProbeAsync(outage.Prefix);
                throw new ObjectStoreUnavailableException(outage.Reason);
            }

            (byte[]? Bytes, bool IsEmpty) answer;
            try
            {
                answer = await CallAsync(async (progress, token) =>
                    await AskAsync(stub.Name, offset, bytes, progress, token).ConfigureAwait(false) is { } whole ? (whole, false)
                        : ((byte[]?)null, await store.FindTableAsync(prefix, token).ConfigureAwait(false) is null),
                    ReadTimeout, either.Token).ConfigureAwait(false);
            }
            catch (Exception error) when (!cancellationToken.IsCancellationRequested)
            {
                if (stopping.IsCancellationRequested)
                    throw new ObjectStoreUnavailableException("The node is stopping.");
                CountError();
                if (tries >= Tries || error is TimeoutException)
                    _outage = new(prefix, error.Message, IsEmpty: false);
                continue;
            }

            if (answer.Bytes is { } fetched)
                return fetched;
            CountError();
            if (answer.IsEmpty)
                NoteEmpty(prefix);
            else if (tries >= Tries)
                throw new CorruptionException(stub.Path, offset, $"its object {stub.Name} is missing from the store, or is too short.");
        }
    }

    /// <returns>Null if the object is missing or too short.</returns>
    private async Task<byte[]?> AskAsync(string name, long offset, int bytes, Action? progress, CancellationToken token)
    {
        try
        {
            Stream content = await store.OpenReadAsync(name, offset, bytes, token).ConfigureAwait(false);
            await using (content.ConfigureAwait(false))
            {
                byte[] buffer = GC.AllocateUninitializedArray<byte>(bytes);
                for (int at = 0; at < bytes; at += ColdStub.ChunkBytes)
                {
                    progress?.Invoke();
                    Memory<byte> chunk = buffer.AsMemory(at, Math.Min(ColdStub.ChunkBytes, bytes - at));
                    int read = await content.ReadAtLeastAsync(chunk, chunk.Length, throwOnEndOfStream: false, token).ConfigureAwait(false);
                    Interlocked.Add(ref _fetchedBytes, read);
                    if (read < chunk.Length)
                        return null;
                }

                _knownName = name;
                return buffer;
            }
        }
        catch (FileNotFoundException)
        {
            return null;
        }
    }

    private async Task RunProbeAsync(string prefix)
    {
        bool needsObject = _outage is { IsEmpty: true };
        try
        {
            bool hasObject = await CallAsync(async token =>
            {
                if (_knownName is { } known && known.StartsWith(prefix, StringComparison.Ordinal)
                    && await AskAsync(known, offset: 0, bytes: 1, progress: null, token).ConfigureAwait(false) is not null)
                    return true;
                if ((_knownName = await store.FindTableAsync(prefix, token).ConfigureAwait(false)) is not { } name)
                    return false;
                await AskAsync(name, offset: 0, bytes: 1, progress: null, token).ConfigureAwait(false);
                return true;
            }, Timeout, stopping).ConfigureAwait(false);
            if (hasObject || !needsObject)
                _outage = null;
            else
                NoteEmpty(prefix);
        }
        catch (Exception error)
        {
            CountError();
            _outage = new(prefix, error.Message, needsObject);
        }
    }

    private sealed record Failure(string Prefix, string Reason, bool IsEmpty);
}
