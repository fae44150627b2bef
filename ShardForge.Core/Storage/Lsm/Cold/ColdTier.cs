using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>A node's cold storage, as all its engines read it: the object store behind a cache on the local disk. Thread-safe.</summary>
/// <remarks><code>
/// TableReader ─► ColdFile ─┬─► the stub
///                          └─► ColdTier ─► ColdCache, or ColdFetches ─► ColdObjects ─► the store
/// ColdTables moves an engine's SSTables. ColdFileSystem shows cold SSTables with their real bytes, for snapshots and checks.
/// </code></remarks>
/// <param name="objects">The store, or null for a tool that was given none and can read only the stubs.</param>
/// <param name="cache">The cache, which the tier disposes.</param>
/// <param name="time">The clock by which SSTables age.</param>
internal sealed class ColdTier(ColdObjects? objects, ColdCache cache, TimeProvider time) : IColdReader, IDisposable
{
    /// <summary>The most requests that readers have in flight.</summary>
    private const int RequestsMax = 32;

    private const int ChunkBytes = ColdStub.ChunkBytes;
    private const long OfflineCacheBytes = 64 * 1024 * 1024;

    private readonly Lock _gate = new();
    private readonly ColdFetches _fetches = new();
    private readonly Queue<TaskCompletionSource> _waiting = new();
    private int _requestCount;

    public ColdObjects? Objects => objects;

    public TimeProvider Time => time;

    public long CacheBytes => cache.Bytes;

    public bool IsDown => objects?.Outage is not null;

    /// <summary>Creates the tier of a tool that reads a stopped node. Its cache is in memory.</summary>
    public static ColdTier Offline(IColdStore? store) => new(
        store is null ? null : new ColdObjects(store, CancellationToken.None),
        new ColdCache(new InMemoryFileSystem(), Path.GetFullPath("/cold/cache"), OfflineCacheBytes, static () => true),
        TimeProvider.System);

    /// <summary>Fills a buffer if the cache has the bytes in memory.</summary>
    public bool TryReadNow(ColdStub stub, Span<byte> target, long offset)
    {
        for (int bytes; !target.IsEmpty; target = target[bytes..], offset += bytes)
        {
            (int chunk, int at, bytes) = Split(offset, target.Length);
            if (!cache.TryRead((stub.Name, chunk), at, target[..bytes], mayBlock: false))
                return false;
        }

        return true;
    }

    public void Read(ColdStub stub, Span<byte> target, long offset)
    {
        for (int bytes; !target.IsEmpty; target = target[bytes..], offset += bytes)
        {
            (int chunk, int at, bytes) = Split(offset, target.Length);
            if (cache.TryRead((stub.Name, chunk), at, target[..bytes], mayBlock: true))
                continue;
            Task<ReadOnlyMemory<byte>> fetch = FetchAsync(stub, chunk, at + (long)target.Length);
            ColdWaits.Wait(fetch);
            bytes = Copy(fetch.GetAwaiter().GetResult(), at, target);
        }
    }

    /// <inheritdoc cref="Read"/>
    public async Task ReadAsync(ColdStub stub, Memory<byte> target, long offset)
    {
        for (int bytes; !target.IsEmpty; target = target[bytes..], offset += bytes)
        {
            (int chunk, int at, bytes) = Split(offset, target.Length);
            if (!await cache.TryReadAsync((stub.Name, chunk), at, target[..bytes]).ConfigureAwait(false))
                bytes = Copy(await FetchAsync(stub, chunk, at + (long)target.Length).ConfigureAwait(false), at, target.Span);
        }
    }

    /// <summary>Frees the memory of the chunks that no reader has used lately.</summary>
    public void ForgetUnused()
    {
        lock (_gate)
            _fetches.ForgetUnused();
    }

    /// <inheritdoc cref="ColdCache.Clear"/>
    public void ClearCache() => cache.Clear();

    public void Dispose() => cache.Dispose();

    /// <summary>Returns the chunk of an offset, the offset within it, and how many of the wanted bytes it has.</summary>
    private static (int Chunk, int At, int Bytes) Split(long offset, int wanted)
    {
        (long chunk, long at) = Math.DivRem(offset, ChunkBytes);
        return ((int)chunk, (int)at, Math.Min(wanted, ChunkBytes - (int)at));
    }

    private static int Copy(ReadOnlyMemory<byte> fetched, int at, Span<byte> target)
    {
        int bytes = Math.Min(target.Length, fetched.Length - at);
        fetched.Span.Slice(at, bytes).CopyTo(target);
        return bytes;
    }

    /// <summary>Fetches a chunk, with others that are wanted or likely to be. Returns the bytes from that chunk on.</summary>
    private async Task<ReadOnlyMemory<byte>> FetchAsync(ColdStub stub, int chunk, long wantedBytes)
    {
        ColdObjects store = objects ?? throw stub.StoreIsNotSet();
        ColdFetch fetch;
        Task<byte[]> bytes;
        lock (_gate)
        {
            fetch = _fetches.Find(stub.Name, chunk) ?? StartLocked(
                store, stub, _fetches.Plan(stub, chunk, ColdStub.CountChunks(wantedBytes), other => cache.Contains((stub.Name, other))));
            bytes = fetch.Bytes!;
        }

        try
        {
            return (await bytes.ConfigureAwait(false)).AsMemory((chunk - fetch.First) * ChunkBytes);
        }
        catch (CorruptionException) when (fetch.Count > 1)
        {
            // The corrupt chunk may be one that was only read ahead.
            lock (_gate)
                bytes = StartLocked(store, stub, new ColdFetch(stub.Name, chunk, count: 1) { Latency = TimeSpan.MaxValue }).Bytes!;
            return await bytes.ConfigureAwait(false);
        }
    }

    private ColdFetch StartLocked(ColdObjects store, ColdStub stub, ColdFetch fetch)
    {
        TaskCompletionSource turn = new(TaskCreationOptions.RunContinuationsAsynchronously);
        fetch.Bytes = FetchInTurnAsync(turn.Task, store, stub, fetch);
        _fetches.Add(fetch);
        if (_requestCount++ < RequestsMax)
            turn.SetResult();
        else
            _waiting.Enqueue(turn);
        return fetch;
    }

    private async Task<byte[]> FetchInTurnAsync(Task turn, ColdObjects store, ColdStub stub, ColdFetch fetch)
    {
        await turn.ConfigureAwait(false);
        TimeSpan? took = null;
        try
        {
            long begun = Stopwatch.GetTimestamp();
            byte[] fetched = await store.FetchAsync(stub, fetch.First, fetch.Count).ConfigureAwait(false);
            took = Stopwatch.GetElapsedTime(begun);
            for (int at = 0; at < fetched.Length; at += ChunkBytes)
                cache.Add((stub.Name, fetch.First + (at / ChunkBytes)), fetched.AsSpan(at, Math.Min(ChunkBytes, fetched.Length - at)));
            return fetched;
        }
        finally
        {
            bool isCached = Enumerable.Range(fetch.First, fetch.Count).All(chunk => cache.Contains((stub.Name, chunk)));
            lock (_gate)
            {
                _fetches.End(fetch, took, isCached);
                _requestCount--;
                if (_waiting.TryDequeue(out TaskCompletionSource? next))
                    next.SetResult();
            }
        }
    }
}
